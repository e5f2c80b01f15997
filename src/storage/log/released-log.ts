/**
 * The released public API of `Log`. Users' programs get it from `Log.open` and `engine` of `proglog/log`, and from
 * `openDataLog` of `proglog/agent`. No member is added or removed here, so the real `Log` can change freely.
 */
import type { Entry, ReclaimStatus, ProglogError } from "#base";
import type { ColdPacks } from "./cold/source.ts";
import type { CommittedEntries } from "./copy/committed-entries.ts";
import type { ConfigurationAt } from "./copy/log-entries.ts";
import type { Control } from "./format/control-entries.ts";
import type { TermRun } from "./format/cursor.ts";
import type { DamagedRange } from "./format/entry.ts";
import type { LogStart } from "./format/log-start.ts";
import type { PrefixMarker } from "./format/side-file.ts";
import { indexAfter, isSkip } from "./format/skip-entry.ts";
import type { HardState } from "./format/state-file.ts";
import type { Removal } from "./format/topic-entry.ts";
import { Log } from "./log.ts";
import type { LogOptions } from "./options.ts";
import type { CommittedPartition } from "./read/committed-partition.ts";
import type { ReadBatchesOptions, ReadEntriesOptions } from "./read/reader.ts";
import type { RecoveryReport } from "./recovery/recovery.ts";
import type { EntrySource } from "./repair/rebuild.ts";
import type { TimeRange } from "./retention/segment-ages.ts";
import type { TotalCut, TotalRule } from "./retention/total-retention.ts";
import type { Tiering } from "./tiering/tiering.ts";
import type { CommittedTopics } from "./topics/committed-topics.ts";
import type { Partition, TopicTable } from "./topics/topic-table.ts";

/** Runs `work` once all earlier operations on the active segment have finished, and blocks appends until it ends. */
export type InTurn = (work: () => Promise<void>) => Promise<void>;

type ReleasedTiering = Pick<
  Tiering,
  | "awaitsOthers"
  | "close"
  | "copyLostFrom"
  | "doubt"
  | "finder"
  | "hasArchive"
  | "isCold"
  | "isMoving"
  | "localFrom"
  | "pendingErasures"
  | "reader"
  | "reset"
  | "start"
  | "status"
  | "step"
  | "takeDoubted"
>;

type ReleasedEntries = Pick<
  CommittedEntries,
  | "bytesFrom"
  | "cursorAt"
  | "hold"
  | "lastIndex"
  | "read"
  | "removedBatches"
  | "segmentEnds"
  | "stateAt"
>;

/**
 * These functions convert between `Log` and `ReleasedLog`. They are assigned inside the `ReleasedLog` class, because
 * they need its private constructor and its `#log` field.
 */
let wrap: (log: Log) => ReleasedLog;
let unwrap: (released: ReleasedLog) => Log;

/** Wraps a log in the released API. Call this only for a log that is returned to a user's program. */
export function releasedLogOf(log: Log): ReleasedLog {
  return wrap(log);
}

/** Unwraps a `ReleasedLog` that a user's program has passed in. */
export function realLogOf(released: ReleasedLog): Log {
  return unwrap(released);
}

/** One log on one disk. Raft reads entries by index; clients read records by offset. */
export class ReleasedLog implements AsyncDisposable {
  readonly #log: Log;
  readonly recovery: RecoveryReport;
  /** For backups and archives. */
  readonly committedEntries: ReleasedEntries;
  readonly tiering: ReleasedTiering;

  static {
    wrap = (log) => new ReleasedLog(log);
    unwrap = (released) => released.#log;
    // Programs import the class under this name, and see it in what `console.log` prints.
    Object.defineProperty(this, "name", { value: "Log" });
  }

  private constructor(log: Log) {
    this.#log = log;
    this.recovery = log.repairs.recovery;
    this.committedEntries = log.entries.committed;
    this.tiering = log.tiering;
  }

  /**
   * Opens the log in a directory, or creates it. Throws `UNSUPPORTED_FORMAT` for a newer format,
   * `DATA_LOSS` if a segment is missing, and `STORAGE_FAILED` or `CONFIGURATION` if the disk fails.
   */
  static async open(options: LogOptions): Promise<ReleasedLog> {
    return new ReleasedLog(await Log.open(options));
  }

  /** The first index in the log. */
  get firstIndex(): number {
    return this.#log.entries.firstIndex;
  }

  /** The last appended index, durable or not; `firstIndex − 1` for an empty log. */
  get lastIndex(): number {
    return this.#log.lastIndex;
  }

  get lastTerm(): number {
    return this.#log.lastTerm;
  }

  get lastAppendedAt(): number {
    return this.#log.lastAppendedAt;
  }

  /** The offset of the next record. */
  get nextOffset(): number {
    return this.#log.nextOffset;
  }

  /** The first readable offset. */
  get lowestOffset(): number {
    return this.#log.records.lowestOffset;
  }

  /** The last index that `sync` has confirmed. */
  get syncedIndex(): number {
    return this.#log.entries.syncedIndex;
  }

  /** The offset after the last record that `sync` has confirmed. */
  get syncedOffset(): number {
    return this.#log.entries.syncedOffset;
  }

  /** The last commit index set by `setCommitIndex`. After startup, this is the last stored commit index. */
  get commitIndex(): number {
    return this.#log.commitIndex;
  }

  get control(): Control {
    return this.#log.control;
  }

  get hardState(): HardState {
    return this.#log.hardState;
  }

  /** The size of all segments, including cold ones. */
  get sizeBytes(): number {
    return this.#log.entries.sizeBytes;
  }

  get segmentCount(): number {
    return this.#log.entries.segmentCount;
  }

  get failure(): ProglogError | undefined {
    return this.#log.failure;
  }

  /** Resolves when term, vote and configuration are durable. */
  saveHardState(state: Omit<HardState, "installing">): Promise<void> {
    return this.#log.saveHardState(state);
  }

  /**
   * Appends the next entry without waiting. Its index and base offset must be the next ones. It is
   * durable only when a later `sync` resolves.
   */
  append(entry: Entry): void {
    this.#log.append(entry);
  }

  /**
   * Resolves when everything appended before the call is durable. Rejects with `RESOURCE_EXHAUSTED` if the disk was
   * full and all unsynced entries were truncated, and with `STORAGE_FAILED` if a write or fsync failed and the log
   * accepts no more entries.
   */
  sync(): Promise<void> {
    return this.#log.sync();
  }

  /** Sets the commit index. It is persisted later, in the fence that begins the next write. */
  setCommitIndex(index: number): void {
    this.#log.setCommitIndex(index);
  }

  /**
   * Whether a truncation is in progress. Until it ends, `topics` and all other state derived from entries are
   * incomplete.
   */
  get isTruncating(): boolean {
    return this.#log.truncation.isRunning;
  }

  /** The topic table as of the last appended entry, committed or not. New entries are validated against this table. */
  get topics(): TopicTable {
    return this.#log.topics;
  }

  /** The topic table as of the last committed entry. Readers use this table. */
  get committedTopics(): CommittedTopics {
    return this.#log.committedTopics;
  }

  /** The committed records of a partition. */
  partition(partition: Partition): CommittedPartition {
    return this.#log.records.partition(partition);
  }

  /**
   * Describes how an entry from another replica conflicts with the local partitions, or returns undefined if it does
   * not. The topic `default` is checked separately, through the entry's base offset.
   */
  conflictWith(entry: Entry): string | undefined {
    return this.#log.entries.conflictWith(entry);
  }

  /** The most recent measurement of the free disk space, and the amount of disk space that is kept in reserve. */
  get space(): { readonly freeBytes: number; readonly reserveBytes: number } {
    return this.#log.space;
  }

  /** Returns a `RESOURCE_EXHAUSTED` error if new data must be rejected for lack of disk space, otherwise undefined. */
  admission(): ProglogError | undefined {
    return this.#log.space.admission();
  }

  /** Returns batches from memory, or undefined if a disk read is needed. */
  readCached(offset: number, options: ReadBatchesOptions): Uint8Array[] | undefined {
    return this.#log.records.readCached(offset, options);
  }

  /**
   * Returns the whole batches that contain records in `[offset, limitOffset)`, so the first batch may start before
   * `offset`. Throws `OFFSET_OUT_OF_RANGE` if `offset` is below the lowest offset, and `DATA_LOSS` if the data is
   * damaged. Like every record read, it throws `ColdRead` if the records must first be downloaded from the archive.
   */
  readBatches(offset: number, options: ReadBatchesOptions): Promise<Uint8Array[]> {
    return this.#log.records.readBatches(offset, options);
  }

  /** The entry with the record at `offset`; undefined after the end of the log. */
  entryAt(offset: number): Promise<Entry | undefined> {
    return this.#log.records.entryAt(offset);
  }

  /**
   * Reads written entries from `fromIndex`, except entries that a segment merge has dropped. Waits for the download if
   * the entries are in a cold segment.
   */
  async readEntries(fromIndex: number, options: ReadEntriesOptions): Promise<Entry[]> {
    // Do not return skip entries. Callers typically continue at the last entry's index plus one. A skip entry can cover
    // many indexes, so such a caller would get the same skip entry forever.
    for (let index = fromIndex; ;) {
      const entries = await this.#log.entries.read(index, options);
      const kept = entries.filter((entry) => !isSkip(entry));
      const last = entries.at(-1);
      if (kept.length > 0 || last === undefined) return kept;
      index = indexAfter(last);
      if (index > (options.toIndex ?? Infinity)) return [];
    }
  }

  /**
   * The first offset of the first batch appended at or after a time; undefined if there is none.
   */
  offsetAtTime(timestampMs: number): Promise<number | undefined> {
    return this.#log.records.offsetAtTime(timestampMs);
  }

  /** The term of an entry; undefined if it is not in the log. */
  termAt(index: number): Promise<number | undefined> {
    return this.#log.entries.termAt(index);
  }

  /** Returns the log's Raft terms, oldest first. The list starts with the term of the entry at `firstIndex - 1`. */
  termRuns(): Promise<TermRun[]> {
    return this.#log.entries.termRuns();
  }

  /** The last configuration set by an entry in (`afterIndex`, `upToIndex`]. */
  lastConfiguration(afterIndex: number, upToIndex: number): Promise<ConfigurationAt | undefined> {
    return this.#log.entries.lastConfiguration(afterIndex, upToIndex);
  }

  /**
   * Resets the log start and the topic table that readers see to their state at `commitIndex`. This is needed because
   * opening the log also applies uncommitted entries, which may later be truncated. Returns the first damaged range
   * that could not be replayed.
   */
  startAsOf(commitIndex: number): Promise<DamagedRange | undefined> {
    return this.#log.startAsOf(commitIndex);
  }

  /**
   * Starts reclaiming disk space in the background. Call this only after the committed topic table has been restored.
   */
  startReclaiming(): void {
    this.#log.retention.reclaim.start();
  }

  /**
   * Frees the disk space of removed records now, without rate limiting. Once `startReclaiming` has been called, the log
   * also does this in the background.
   */
  reclaim(): Promise<void> {
    return this.#log.retention.reclaim.run();
  }

  /** The removed records that are still on the disk, and the space that rewriting has given back. */
  get reclaimStatus(): ReclaimStatus {
    return this.#log.retention.reclaimStatus;
  }

  /** A snapshot of the log's state before its first entry; undefined if the first segment's `.side` file is damaged. */
  prefixMarker(): Promise<PrefixMarker | undefined> {
    return this.#log.entries.prefixMarker();
  }

  /** Known damage that is not repaired yet, oldest first. */
  get damage(): readonly DamagedRange[] {
    return this.#log.repairs.damage;
  }

  /**
   * The damaged ranges of the active segment. If recovery or a replay had to skip them, the state that is derived from
   * the log (`SideState`) does not reflect their entries.
   */
  get tailDamage(): readonly DamagedRange[] {
    return this.#log.repairs.tailDamage;
  }

  /**
   * The damaged ranges below the log start. Clients never read these entries, but the damage affects a server that
   * joins the cluster, because that server copies whole segments.
   */
  get hiddenDamage(): readonly DamagedRange[] {
    return this.#log.repairs.hiddenDamage;
  }

  /**
   * Repairs the oldest damaged segment with entries from another replica. Segments that are damaged only before the log
   * start come last. Returns false if there is no damage.
   *
   * The active segment is truncated at its first damaged entry above `keepIndex`. Its file is replaced inside `inTurn`,
   * which must block appends.
   *
   * Throws `DATA_LOSS` if the received entries do not match the damaged range, and `UNAVAILABLE` if the log was
   * truncated or rolled meanwhile. Errors from `source` are rethrown. In all these cases the log is unchanged.
   */
  repair(source: EntrySource, keepIndex: number, inTurn?: InTurn): Promise<boolean> {
    return this.#log.repairs.run(source, keepIndex, inTurn);
  }

  /**
   * Computes the new log start that the retention settings require. Returns undefined if there is nothing to delete.
   */
  planRetention(nowMs: number, commitIndex?: number): LogStart | undefined {
    return this.#log.retention.planLogStart(nowMs, commitIndex);
  }

  /**
   * Returns the range of append timestamps whose entries are certainly more than `limitMs` old, even if a clock was
   * wrong.
   */
  olderThan(limitMs: number, nowMs: number): TimeRange {
    return this.#log.retention.olderThan(limitMs, nowMs);
  }

  /**
   * Plans the removals that each topic's retention settings require. Also determines which segments still contain live
   * topic records, so that the next `planRetention` keeps them.
   */
  planTopicRemovals(nowMs: number): Promise<Removal[]> {
    return this.#log.retention.planTopicRemovals(nowMs);
  }

  /**
   * Like `planTopicRemovals`, but applies retention to individual batches instead of whole segments. This requires
   * reading records, so call it only if you will apply the result. The removals from `planTopicRemovals` must be
   * committed first.
   */
  planBatchRemovals(nowMs: number, mayContinue?: () => boolean): Promise<Removal[]> {
    return this.#log.retention.planBatchRemovals(nowMs, mayContinue);
  }

  /**
   * Returns the offset below which the `default` topic's records have exceeded the retention period, or undefined if
   * there are none to remove. The result never goes beyond the segment that holds the current lowest offset, because
   * `planRetention` limits how many segments a retention pass deletes.
   */
  planExpiry(nowMs: number, commitIndex?: number): Promise<number | undefined> {
    return this.#log.retention.planExpiry(nowMs, commitIndex);
  }

  /** Plans the removals across all topics that bring the total size of the segments down to `rule.bytesMax`. */
  planTotalCut(rule: TotalRule): Promise<TotalCut | undefined> {
    return this.#log.retention.planTotalCut(rule);
  }

  /** Finds the oldest segment that still contains live topic records, so that the next `logStartAt` keeps it. */
  findTopicFront(): Promise<void> {
    return this.#log.retention.topics.findFirstNeededIndex();
  }

  /** Builds a `Removal` for all of the partition's records below `offset`, without applying it. */
  removalBefore(partition: Partition, offset: number): Promise<Removal> {
    return this.#log.retention.topics.removalBefore(partition, offset);
  }

  /** Computes the content of a `logStart` entry that would delete the `default` topic's records below `offset`. */
  logStartAt(offset: number): LogStart {
    return this.#log.retention.logStartAt(offset);
  }

  /**
   * Applies a committed, durable log start. Records below it become unreadable, and segments entirely below it are
   * deleted, at most a tenth of all segments per call. Resolves with the number of segments left to delete, including
   * those that are kept until the archive or a backup has copied them.
   */
  startAt(start: LogStart): Promise<number> {
    return this.#log.retention.startAt(start);
  }

  /** Removes the entries at and after `fromIndex`, which must all be uncommitted. */
  truncateBack(fromIndex: number): Promise<void> {
    return this.#log.truncation.removeFrom(fromIndex);
  }

  /**
   * Saves to a file which records are currently deleted. Truncating an entry that deleted records would undo the
   * deletion. Call this before such a truncation, and afterwards use `formerState` to reapply the deletions. Throws
   * `RESOURCE_EXHAUSTED` if the disk is full.
   */
  async saveDeletions(): Promise<void> {
    await this.#log.truncation.saveDeletions();
  }

  /**
   * Returns the log start and topic state that `saveDeletions` stored before a truncation, so that the caller can
   * reapply the deletions that the truncation undid. Returns undefined if no deletions are waiting to be reapplied.
   */
  formerState(): Promise<Pick<PrefixMarker, "logStart" | "state"> | undefined> {
    return this.#log.truncation.formerState();
  }

  /** Call this once the saved deletions have been appended again and are durable, before appending anything else. */
  forgetDeletions(): Promise<void> {
    return this.#log.truncation.forgetDeletions();
  }

  /**
   * Replaces the whole log with a Raft snapshot (`PrefixMarker`). The next entry gets the index `marker.firstIndex`.
   */
  reset(marker: PrefixMarker): Promise<void> {
    return this.#log.truncation.reset(marker);
  }

  /**
   * Like `reset`, but the entries before the snapshot stay readable from the archive: each of the consecutive `packs`
   * becomes a cold segment. The log must be empty.
   */
  resetCold(packs: ColdPacks, marker: PrefixMarker): Promise<void> {
    return this.#log.truncation.resetCold(packs, marker);
  }

  /** Reads all frames on the disk and returns the damaged ranges by file. */
  verify(signal?: AbortSignal): Promise<Map<string, readonly DamagedRange[]>> {
    return this.#log.repairs.verify(signal);
  }

  /**
   * Writes all pending entries, and closes the log. Also saves the log's state, so that the next startup does not have
   * to scan the active segment. Idempotent.
   */
  close(): Promise<void> {
    return this.#log.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#log.close();
  }
}
