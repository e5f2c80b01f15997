import { assert, ENTRY_TYPE, isEmptiedBatch, ProglogError, TOPICS_LEVEL } from "#base";
import type { Entry, ReclaimStatus } from "#base";
import { Appender } from "./appender.ts";
import { BatchRetention, expiredEnd } from "./cleanup/batch-retention.ts";
import { ErasedSegments } from "./cleanup/erased-segments.ts";
import { Reclaim } from "./cleanup/reclaim.ts";
import { dropCountMax, factsOf, planRetention } from "./cleanup/retention.ts";
import { SegmentAges, type TimeRange } from "./cleanup/segment-ages.ts";
import { TopicRetention } from "./cleanup/topic-retention.ts";
import { planTotalCut } from "./cleanup/total-retention.ts";
import type { TotalCut, TotalRule } from "./cleanup/total-retention.ts";
import { stageCold } from "./cold/files.ts";
import type { ColdPacks } from "./cold/source.ts";
import { Tiering } from "./cold/tiering.ts";
import { CommittedEntries } from "./copy/committed-entries.ts";
import { Hold } from "./copy/hold.ts";
import { directoryError, durably, isDiskError, isDiskFull } from "./disk/disk-errors.ts";
import { FilePool } from "./disk/file-pool.ts";
import type { ColdRow } from "./format/cold-list.ts";
import type { Control } from "./format/control-entries.ts";
import { ENTRY_HEADER_BYTES } from "./format/entry.ts";
import type { LogStart } from "./format/log-start.ts";
import { markerOf, type PrefixMarker } from "./format/side-file.ts";
import { type HardState, type StateFile, syncedMarkAt } from "./format/state-file.ts";
import { DEFAULT_PARTITION, type Removal } from "./format/topic-entry.ts";
import { SpaceGuard } from "./free-space.ts";
import * as limits from "./limits.ts";
import { resolveLogOptions } from "./options.ts";
import type { LogOptions, ResolvedLogOptions } from "./options.ts";
import type { LogParts } from "./parts.ts";
import { CommittedPartition } from "./read/committed-partition.ts";
import { Reader, readTwice } from "./read/reader.ts";
import type { ReadBatchesOptions, ReadEntriesOptions } from "./read/reader.ts";
import { TailCache } from "./read/tail-cache.ts";
import { BatchFinder } from "./read/batch-finder.ts";
import { lastConfiguration, lastLogStart, replay, termRunsOf } from "./recovery/history.ts";
import { type ConfigurationAt, topicsBefore } from "./recovery/history.ts";
import { recover, reportRecovery } from "./recovery/recovery.ts";
import type { Recovered, RecoveryReport } from "./recovery/recovery.ts";
import {
  atOnce,
  changedMeanwhile,
  isShared,
  lossesBefore,
  lossesIn,
  needsRestart,
  RepairLock,
  Rebuild,
  refusalOf,
} from "./recovery/repair.ts";
import type { EntrySource, InTurn, RebuildOptions } from "./recovery/repair.ts";
import { Scrub } from "./recovery/scrub.ts";
import { forgetFront, installMarker } from "./recovery/truncation.ts";
import { readDeletions, removeDeletions, writeDeletions } from "./recovery/truncation.ts";
import type { TermRun } from "./segment/indexes.ts";
import type { Cursor, DamagedRange } from "./segment/scan.ts";
import { SegmentList } from "./segment/segment-list.ts";
import { closingSide, type Segment, writeClosingSide } from "./segment/segment.ts";
import { CommittedTopics } from "./topics/committed-topics.ts";
import { withoutErased } from "./topics/erasures.ts";
import { LogState } from "./topics/log-state.ts";
import type { Partition, TopicTable } from "./topics/topic-table.ts";

/**
 * One log on one disk. Raft reads entries by index; clients read records by offset.
 *
 * Invariants: indexes and offsets have no gaps; everything confirmed by `sync` survives a crash;
 * recovery never truncates durable data; readers never see records at or above their limit.
 */
export class Log implements AsyncDisposable {
  readonly #options: ResolvedLogOptions;
  readonly #stateFile: StateFile;
  readonly #segments: SegmentList;
  readonly #ages: SegmentAges;
  readonly #tail: TailCache;
  readonly #appender: Appender;
  readonly #reader: Reader;
  readonly #space: SpaceGuard;
  readonly #scrub: Scrub;
  readonly #reclaim: Reclaim;
  readonly #repairLock = new RepairLock();
  readonly #state: LogState;
  readonly #committed: CommittedTopics;
  readonly #topicRetention: TopicRetention;
  readonly #batchRetention: BatchRetention;
  readonly #hold: Hold;
  #start: LogStart;
  #repaired: Segment | undefined;
  /**
   * The end of the last entry of `default` without records. Another replica has removed them, and
   * this one may not have the log start yet that says so.
   */
  #emptiedTo = 0;
  #closing: Promise<void> | undefined;
  readonly recovery: RecoveryReport;
  /** For backups and archives. */
  readonly committedEntries: CommittedEntries;
  readonly tiering: Tiering;

  private constructor(options: ResolvedLogOptions, state: LogState, found: Recovered) {
    this.#options = options;
    this.#state = state;
    this.#stateFile = found.stateFile;
    this.#segments = new SegmentList(found.segments);
    this.#segments.markIndexesUsed(this.#segments.active);
    this.#ages = new SegmentAges(options, this.#segments.active.end.appendedAt);
    this.#tail = new TailCache(options.tailCacheBytesMax);
    this.#committed = new CommittedTopics(this.#tail);
    const reader = new Reader(this.#segments, this.#tail);
    const finder = new BatchFinder(this.#segments, () => this.#appender.isBusy);
    this.#topicRetention = new TopicRetention(this.#segments, this.#committed);
    this.#batchRetention = new BatchRetention(this.#segments, this.#committed, finder);
    this.#committed.restore(state.topics.encode(), found.end.index - 1);
    this.#space = new SpaceGuard(options);
    this.#scrub = new Scrub(options, this.#segments, this.#repairLock);
    this.#start = found.control.logStart;
    this.recovery = found;
    this.#appender = new Appender({
      ...found,
      options,
      segments: this.#segments,
      tail: this.#tail,
      space: this.#space,
      replay: () => this.#replay(),
    });
    const hold = (this.#hold = new Hold(this.#segments, this.#space, options.observer));
    const stored = { segments: this.#segments, committed: this.#committed };
    const parts: LogParts = { ...stored, log: this, reader, hold };
    const rewriting = {
      ...parts,
      options,
      repairLock: this.#repairLock,
      space: this.#space,
      sync: () => durably(this.#appender.file.sync()),
      onFailed: (error: ProglogError) => this.#appender.fail("rewriting a segment failed", error),
    };
    this.#reclaim = new Reclaim({
      ...rewriting,
      erased: new ErasedSegments({ ...parts, batchFinder: finder }),
      awaitsRepair: () => this.#awaitsRepair,
      endSegment: () => this.#appender.endSegment(),
    });
    this.tiering = new Tiering({ ...rewriting, finder, reclaim: this.#reclaim });
    this.#reader = this.tiering.reader;
    this.committedEntries = new CommittedEntries(parts, this.#reader);
  }

  /**
   * Opens the log in a directory, or creates it. Throws `UNSUPPORTED_FORMAT` for a newer format,
   * `DATA_LOSS` if a segment is missing, and `STORAGE_FAILED` or `CONFIGURATION` if the disk fails.
   */
  static async open(options: LogOptions): Promise<Log> {
    const given = resolveLogOptions(options);
    const state = new LogState(given.state);
    const files = new FilePool(given.disk, limits.openSegmentsMax);
    const resolved = { ...given, state, files };
    const found = await recover(resolved).catch(async (error: unknown) => {
      await files.close();
      throw isDiskError(error) ? directoryError(options.directory, error) : error;
    });
    const log = new Log(resolved, state, found);
    reportRecovery(resolved.observer, found);
    await log.#space.refresh();
    log.#scrub.start();
    return log;
  }

  /** The first index in the log. */
  get firstIndex(): number {
    return this.#segments.first.firstIndex;
  }
  /** The last appended index, durable or not; `firstIndex − 1` for an empty log. */
  get lastIndex(): number {
    return this.#appender.appended.index - 1;
  }
  get lastTerm(): number {
    return this.#appender.appended.term;
  }
  get lastAppendedAt(): number {
    return this.#appender.appended.appendedAt;
  }
  /** The offset of the next record. */
  get nextOffset(): number {
    return this.#appender.appended.offset;
  }
  /** The first readable offset. */
  get lowestOffset(): number {
    return Math.max(this.#start.offset, this.#segments.first.head.nextOffset, this.#emptiedTo);
  }
  /** The last index that `sync` has confirmed. */
  get syncedIndex(): number {
    return this.#appender.written.index - 1;
  }
  /** The offset after the last record that `sync` has confirmed. */
  get syncedOffset(): number {
    return this.#appender.written.offset;
  }
  /** The last commit index set by `setCommitIndex`, or after a start, the last one stored. */
  get commitIndex(): number {
    return this.#appender.commitIndex;
  }
  get control(): Control {
    return this.#appender.control;
  }
  get hardState(): HardState {
    return this.#stateFile.hard;
  }
  /** The size of all segments, also of cold ones. */
  get sizeBytes(): number {
    return this.#segments.all.reduce((sum, segment) => sum + segment.sizeBytes, 0);
  }
  get segmentCount(): number {
    return this.#segments.all.length;
  }
  get failure(): ProglogError | undefined {
    return this.#appender.failure;
  }

  /** Resolves when term, vote and configuration are durable. */
  async saveHardState(state: Omit<HardState, "installing">): Promise<void> {
    try {
      await durably(this.#stateFile.saveHard({ ...state, installing: 0 }));
    } catch (error) {
      throw this.#appender.fail("writing raft.state failed", error);
    }
  }

  /**
   * Appends the next entry without waiting. Its index and base offset must be the next ones. It is
   * durable only when a later `sync` resolves.
   */
  append(entry: Entry): void {
    this.#appender.append(entry);
    if (entry.type === ENTRY_TYPE.records && isEmptiedBatch(entry.payload))
      this.#emptiedTo = entry.baseOffset + entry.recordCount;
    this.#committed.appended(entry);
    this.#space.take(ENTRY_HEADER_BYTES + entry.payload.length);
  }

  /**
   * Resolves when everything appended before the call is durable. Rejects with `RESOURCE_EXHAUSTED`
   * if the disk was full and all undurable entries were truncated, and with `STORAGE_FAILED` if a
   * write or fsync failed and the log accepts no more entries.
   */
  sync(): Promise<void> {
    return this.#appender.sync();
  }

  /** Sets the commit index. The next fence stores it. */
  setCommitIndex(index: number): void {
    this.#appender.setCommitIndex(index);
    const skipped = this.#committed.commit(index);
    if (skipped !== undefined && skipped.offset > this.#start.offset) this.#start = skipped;
  }

  /** Whether entries are being truncated. `topics` and the state above the log are incomplete then. */
  get isTruncating(): boolean {
    return this.#appender.isTruncating;
  }

  /** The topics after the last appended entry, committed or not. Decisions depend on them. */
  get topics(): TopicTable {
    return this.#state.topics;
  }

  /** The topics after the last committed entry, for readers. */
  get committedTopics(): CommittedTopics {
    return this.#committed;
  }

  /** The committed records of a partition. */
  partition(partition: Partition): CommittedPartition {
    return new CommittedPartition(partition, this.#committed, this.#tail, this.tiering.finder);
  }

  /**
   * Why an entry from another replica does not continue the partitions of topics here; undefined if
   * it does. `default` is checked by the entry's own offset.
   */
  conflictWith(entry: Entry): string | undefined {
    // After a full disk, the topics are incomplete for a moment, and `append` rejects every entry.
    return this.isTruncating ? undefined : this.topics.conflictWith(entry);
  }

  /** The free space when it was last read, and the space that is reserved. */
  get space(): { readonly freeBytes: number; readonly reserveBytes: number } {
    return this.#space;
  }

  /** The error for new data while space is short (`RESOURCE_EXHAUSTED`); undefined otherwise. */
  admission(): ProglogError | undefined {
    return this.#space.admission();
  }

  /** Returns batches from memory, or undefined if a disk read is needed. */
  readCached(offset: number, options: ReadBatchesOptions): Uint8Array[] | undefined {
    return this.#reader.cached(offset, options);
  }

  /**
   * Returns whole batches with records in `[offset, limitOffset)`; the first may start before
   * `offset`. Rejects with `OFFSET_OUT_OF_RANGE` below the lowest offset, and with `DATA_LOSS` for
   * damaged data. Like all reads of records, it throws `ColdRead` if they must be fetched first.
   */
  async readBatches(offset: number, options: ReadBatchesOptions): Promise<Uint8Array[]> {
    const batches = await this.#retried(offset, () => this.#reader.batches(offset, options));
    return withoutErased(DEFAULT_PARTITION, batches, this.#committed.table.erasures);
  }

  /** The entry with the record at `offset`; undefined after the end of the log. */
  async entryAt(offset: number): Promise<Entry | undefined> {
    return this.#retried(offset, () => this.#reader.entryAt(offset));
  }

  /** Written entries from `fromIndex`. Waits for those of cold segments. */
  async readEntries(fromIndex: number, options: ReadEntriesOptions): Promise<Entry[]> {
    return this.#retried(this.lowestOffset, () => this.#reader.entries(fromIndex, options));
  }

  /**
   * The first offset of the first batch appended at or after a time; undefined if there is none.
   */
  async offsetAtTime(timestampMs: number): Promise<number | undefined> {
    const found = await this.#reader.offsetAtTime(timestampMs, this.lowestOffset);
    return found === undefined ? undefined : Math.max(found, this.lowestOffset);
  }

  /** The term of an entry; undefined if it is not in the log. */
  termAt(index: number): Promise<number | undefined> {
    return this.#reader.termAt(index);
  }

  /**
   * The terms of the whole log, oldest first, starting with the term of the entry before the first
   * one.
   */
  termRuns(): Promise<TermRun[]> {
    return termRunsOf(this.#segments);
  }

  /** The last configuration set by an entry in (`afterIndex`, `upToIndex`]. */
  lastConfiguration(afterIndex: number, upToIndex: number): Promise<ConfigurationAt | undefined> {
    return lastConfiguration(this.#segments, afterIndex, upToIndex);
  }

  /**
   * Sets the log start and the topics to those of the committed entries. Opening the log has also applied
   * uncommitted ones, which may be truncated. Returns the first damaged range that was skipped.
   */
  async startAsOf(commitIndex: number): Promise<DamagedRange | undefined> {
    this.#start = await this.#logStartAsOf(commitIndex);
    const areTopicsExact = commitIndex >= this.lastIndex && !this.#awaitsRepair;
    const lacked = areTopicsExact ? undefined : await this.#topicsAsOf(commitIndex);
    this.startReclaiming();
    return lacked;
  }

  /** Call this when the committed topics are known. */
  startReclaiming(): void {
    this.#reclaim.start();
  }

  /**
   * Gives back the space of removed records now, at full speed. It also happens in the background,
   * after `startReclaiming`.
   */
  reclaim(): Promise<void> {
    return this.#reclaim.run();
  }

  /** The removed records that are still on the disk, and the space that rewriting has given back. */
  get reclaimStatus(): ReclaimStatus {
    const { status } = this.#reclaim;
    return {
      ...status,
      pendingErasures: Math.max(status.pendingErasures, this.tiering.pendingErasures),
    };
  }

  /**
   * Separates the committed topics from the entries that may still be truncated. Nothing may be appended
   * meanwhile. A log without topics needs this too, because a skipped entry can be a deletion in `default`.
   */
  async #topicsAsOf(commitIndex: number): Promise<DamagedRange | undefined> {
    const { lastIndex } = this;
    if (commitIndex >= lastIndex) {
      const lacked = this.#awaitsRepair ? this.tailDamage[0] : undefined;
      this.#committed.restore(this.topics.encode(), lastIndex, lacked);
      return undefined;
    }
    const past = await topicsBefore(this.#segments, commitIndex);
    if (past === undefined) return undefined;
    this.#committed.restorePast(past);
    if (past.lacked) this.#committed.completeFrom(this.#wholeTopics, lastIndex, this.control);
    // More may have been committed meanwhile.
    this.#committed.commit(this.commitIndex);
    return past.lacked;
  }

  async #logStartAsOf(commitIndex: number): Promise<LogStart> {
    if (commitIndex >= this.lastIndex) return this.control.logStart;
    return (await lastLogStart(this.#segments, commitIndex)) ?? this.#start;
  }

  /** The state before the first entry; undefined if its file is damaged. */
  async prefixMarker(): Promise<PrefixMarker | undefined> {
    const side = await this.#segments.first.readSide();
    return side && markerOf(side);
  }

  /** Known damage that is not repaired yet, oldest first. */
  get damage(): readonly DamagedRange[] {
    const { all, active } = this.#segments;
    return all.flatMap((each) => lossesIn(each, each === active ? 0 : this.#start.index));
  }

  /** Damage in the active segment. The side state lacks the lost entries. */
  get tailDamage(): readonly DamagedRange[] {
    return lossesIn(this.#segments.active);
  }

  /**
   * Whether the side state lacks entries that other replicas have. It must not be stored then, because a
   * repair computes it again only from the `.side` file of the active segment.
   */
  get #awaitsRepair(): boolean {
    return this.#wholeTopics === undefined && isShared(this.hardState.configuration, this.#options);
  }

  /** The appended topics, unless they lack entries of the active segment. */
  get #wholeTopics(): TopicTable | undefined {
    return this.topics.isIncomplete && this.tailDamage.length > 0 ? undefined : this.topics;
  }

  /**
   * Damage before the log start. Only new servers are affected, because they copy whole segments.
   */
  get hiddenDamage(): readonly DamagedRange[] {
    return this.#segments.sealed.flatMap((each) => lossesBefore(each, this.#start.index));
  }

  /**
   * Repairs the oldest damaged segment with entries from another replica, segments with hidden
   * damage last. Returns false if there is no damage. In the active segment, everything from the
   * first damaged entry above `keepIndex` is truncated, and the repaired copy replaces the file
   * `inTurn`, while nothing is appended.
   *
   * Throws `DATA_LOSS` if the received entries do not fit, `UNAVAILABLE` if the log was truncated
   * or a new segment was started meanwhile, and errors of the source. The log is then unchanged.
   */
  async repair(source: EntrySource, keepIndex: number, inTurn: InTurn = atOnce): Promise<boolean> {
    const [first = this.hiddenDamage[0]] = this.damage;
    const segment = first && this.#segments.all.find(({ damage }) => damage.includes(first));
    if (segment === undefined) return false;
    await this.#reclaim.release((each) => each === segment);
    this.#repaired = segment;
    const sealed = segment !== this.#segments.active;
    const options = { sealed, source, keepIndex: sealed ? Number.MAX_SAFE_INTEGER : keepIndex };
    await this.#repair(segment, options, inTurn).finally(() => (this.#repaired = undefined));
    return true;
  }

  async #repair(segment: Segment, options: RebuildOptions, inTurn: InTurn): Promise<void> {
    const { cuts } = this.#repairLock;
    const { life } = segment;
    const repaired: Entry[] = [];
    const kept = this.#committed.awaitsEntries ? repaired : undefined;
    const rebuild = await Rebuild.prepare(this.#options.disk, segment, { ...options, kept });
    try {
      if (options.sealed) {
        await this.#repairLock.place(cuts, async () => {
          if (segment.life !== life) throw changedMeanwhile();
          // This comes first, because the entries are committed as soon as they can be read.
          await this.#repairTopics(repaired);
          await rebuild.place();
        });
        this.#reclaim.lookAgain();
      } else {
        const isLast = (): boolean => segment === this.#segments.active;
        await inTurn(() => this.#repairLock.place(isLast() && cuts, () => this.#putLast(rebuild)));
      }
      await this.#startAfterRepair();
    } catch (error) {
      await rebuild.drop();
      throw error;
    }
  }

  /** A start reads the committed topics from the segments, and skips their damaged entries. */
  async #repairTopics(repaired: readonly Entry[]): Promise<void> {
    if (!this.#committed.awaitsEntries) return;
    const past = await topicsBefore(this.#segments, this.#committed.index, repaired);
    if (past !== undefined) this.#committed.repaired(past);
  }

  async #putLast(rebuild: Rebuild): Promise<void> {
    const { active } = this.#segments;
    const refused = await this.#appender.exclusively(async () => {
      if (rebuild.cut !== undefined) await this.#lowerMark(active, rebuild.cut);
      const result = await rebuild.place().catch(refusalOf);
      if ("refusal" in result) return result;
      active.shrink(result.endPosition, result.cursor);
      this.#tail.clear();
      await this.#appender.restart(await this.#options.disk.open(active.path("log"), "write"));
      // Entries about topics may have been among the repaired ones.
      await this.#topicsAsOf(this.commitIndex);
      return undefined;
    });
    if (refused !== undefined) throw refused.refusal;
  }

  /** The entry that moved the log start may have been among the repaired ones. */
  async #startAfterRepair(): Promise<void> {
    const { cuts } = this.#repairLock;
    const start = await this.#logStartAsOf(this.commitIndex);
    if (cuts !== this.#repairLock.cuts) return;
    if (start.offset > this.#start.offset) this.#start = start;
  }

  /** The log start required by the retention rule; undefined if nothing needs to be deleted. */
  planRetention(nowMs: number, commitIndex: number = this.commitIndex): LogStart | undefined {
    const { logStart, topicBytes = 0 } = this.control;
    const { all } = this.#segments;
    const agesMs = this.#ages.of(all, nowMs, logStart.retentionMs);
    const facts = factsOf(all, topicBytes);
    return planRetention(facts, logStart, { agesMs, commitIndex, topicFront: this.#topicFront });
  }

  /** The times of entries that are certainly older than a limit, even if a clock was wrong. */
  olderThan(limitMs: number, nowMs: number): TimeRange {
    return this.#ages.olderThan(this.lastAppendedAt, nowMs, limitMs);
  }

  /** The first index that a topic needs. */
  get #topicFront(): number {
    const hasTopics = this.control.featureLevel >= TOPICS_LEVEL;
    return hasTopics ? this.#topicRetention.front : Number.MAX_SAFE_INTEGER;
  }

  /**
   * The records of topics to remove by their settings. Also finds out which segments topics still
   * need, for the next `planRetention`.
   */
  async planTopicRemovals(nowMs: number): Promise<Removal[]> {
    await this.#topicRetention.findFront();
    return this.#topicRetention.planRemovals({
      term: this.lastTerm,
      agesMs: (limitMs) => this.#ages.of(this.#segments.all, nowMs, limitMs),
      olderThan: (limitMs) => this.olderThan(limitMs, nowMs),
    });
  }

  /**
   * The same inside segments. It reads records, so call it only to carry it out, and after the removals
   * of `planTopicRemovals` are committed.
   */
  planBatchRemovals(nowMs: number, mayContinue: () => boolean = () => true): Promise<Removal[]> {
    const olderThan = (limitMs: number): TimeRange => this.olderThan(limitMs, nowMs);
    return this.#batchRetention.planRemovals({ olderThan, mayContinue });
  }

  /**
   * The lowest offset of `default` by its retention time, within the segment of the present one, so
   * that a pass deletes no more than `planRetention` allows. Undefined if it stays.
   */
  async planExpiry(
    nowMs: number,
    commitIndex: number = this.commitIndex,
  ): Promise<number | undefined> {
    const { retentionMs } = this.control.logStart;
    if (retentionMs === 0) return undefined;
    const old = this.olderThan(retentionMs, nowMs);
    const limitOffset = this.#segments.forOffset(this.lowestOffset)?.end.offset ?? 0;
    return expiredEnd(this, old, { retentionMs, limitOffset, commitIndex });
  }

  /** What to remove from all topics, so that the segments count at most `rule.bytesMax`. */
  planTotalCut(rule: TotalRule): Promise<TotalCut | undefined> {
    return planTotalCut(this.#segments.all, this.#committed, this, rule);
  }

  /** Finds out which segments topics still need, for the next `logStartAt`. */
  findTopicFront(): Promise<void> {
    return this.#topicRetention.findFront();
  }

  /** The removal of all records of a partition below an offset. */
  removalBefore(partition: Partition, offset: number): Promise<Removal> {
    return this.#topicRetention.removalBefore(partition, offset);
  }

  /** The log start that makes `offset` the lowest one, for a `logStart` entry. */
  logStartAt(offset: number): LogStart {
    const segment = this.#segments.forOffset(offset) ?? this.#segments.first;
    const { logStart } = this.control;
    const needed = Math.min(segment.firstIndex, this.#topicFront);
    // Another leader may have had other segment boundaries, and its log start may be higher.
    return { ...logStart, index: Math.max(needed, logStart.index), offset };
  }

  /**
   * Applies a committed, durable log start: hides the records below it and deletes segments that
   * are completely below it, at most a tenth of all per call. Resolves with the number of segments
   * left to delete, which includes those under a hold.
   */
  async startAt(start: LogStart): Promise<number> {
    this.#start = start.offset >= this.#start.offset ? start : this.#start;
    const isBelow = ({ end }: Segment): boolean => end.index <= this.#start.index;
    await this.#reclaim.release(isBelow);
    const all = this.#segments.sealed;
    const below = all.filter(isBelow).length;
    // Deletion is final, so the entry that caused it must be durable first.
    if (below > 0 && !this.#options.fsync) await durably(this.#appender.file.sync());
    // A segment that is held, moved or under repair is deleted in a later pass.
    const held = below > 0 ? this.#hold.firstHeld() : 0;
    const isUsed = (each: Segment): boolean =>
      each === this.#repaired || this.tiering.isMoving(each);
    const busy = all.findIndex((each) => isUsed(each) || (each.end.index > held && !each.isCold));
    const free = busy < 0 ? below : Math.min(below, busy);
    const gone = this.#segments.takeFront(Math.min(free, dropCountMax(all.length + 1)));
    for (const segment of gone) await this.#removeSegment(segment);
    return below - gone.length;
  }

  /** Removes all entries from `fromIndex`. None of them may be committed. */
  async truncateBack(fromIndex: number): Promise<void> {
    assert(fromIndex > this.commitIndex, "committed entries are never truncated");
    assert(fromIndex >= this.firstIndex, "a truncation starts inside the log");
    await this.#appender.exclusively(() =>
      this.#repairLock.cut(async () => {
        if (fromIndex <= this.lastIndex) await this.#cut(fromIndex);
      }),
    );
  }

  /**
   * Stores what is deleted, for `formerState`. Call this before a truncation that can remove the
   * entries of deletions. Throws `RESOURCE_EXHAUSTED` if the disk is full.
   */
  async saveDeletions(): Promise<void> {
    await writeDeletions(this.#options, closingSide(this.#options, this.#segments.active, this));
  }

  /** The log start and the topics before a truncation whose deletions were not repeated yet. */
  formerState(): Promise<Pick<PrefixMarker, "logStart" | "state"> | undefined> {
    return readDeletions(this.#options);
  }

  /** Call this when the deletions are repeated and durable, and before anything else is appended. */
  forgetDeletions(): Promise<void> {
    return removeDeletions(this.#options);
  }

  /** Replaces the whole log by a prefix marker; the log continues after it. */
  async reset(marker: PrefixMarker): Promise<void> {
    await this.#appender.exclusively(() => this.#repairLock.cut(() => this.#replaceAll(marker)));
  }

  /** The same for an empty log, with a cold segment for each of the consecutive packs before the marker. */
  async resetCold(packs: ColdPacks, marker: PrefixMarker): Promise<void> {
    assert(this.lastIndex === 0, "only an empty log gets cold segments");
    const { salt } = this.#segments.active.head;
    const cold = await stageCold(this.#options, packs, { installIndex: marker.firstIndex, salt });
    const replace = (): Promise<void> => this.#replaceAll(marker, cold);
    await this.#appender.exclusively(() => this.#repairLock.cut(replace));
    this.setCommitIndex(this.lastIndex);
  }

  async #replaceAll(marker: PrefixMarker, cold: readonly ColdRow[] = []): Promise<void> {
    const { disk } = this.#options;
    const segments = await installMarker(this.#options, this.#stateFile, marker, cold);
    for (const old of this.#segments.replaceAll(segments)) await old.forgetFiles();
    const segment = this.#segments.active;
    this.tiering.reset();
    this.#segments.markIndexesUsed(segment);
    this.#tail.clear();
    this.#emptiedTo = 0;
    // Deleted records stay deleted, unless offsets start at 0 again.
    const isRaised = marker.logStart.offset > this.#start.offset;
    if (isRaised || marker.nextOffset === 0) this.#start = marker.logStart;
    this.#topicRetention.forgetFront();
    await this.#appender.restart(await disk.open(segment.path("log"), "write"));
    this.#committed.restore(this.topics.encode(), this.lastIndex);
  }

  /** Reads all frames on the disk and returns the damaged ranges by file. */
  verify(signal?: AbortSignal): Promise<Map<string, readonly DamagedRange[]>> {
    return this.#scrub.verify(signal);
  }

  /**
   * Writes all pending entries and the state that lets the next start skip reading the log.
   * Idempotent.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    await this.tiering.close();
    await this.#scrub.close();
    await this.#reclaim.close();
    await this.#appender.close();
    try {
      if (this.#appender.failure?.code === "CLOSED") await this.#writeClosingState();
    } finally {
      await this.#options.files.close();
      await this.#stateFile.close();
    }
  }

  async #writeClosingState(): Promise<void> {
    if (this.#stateFile.mark?.clean === true || this.#awaitsRepair) return;
    const { active } = this.#segments;
    try {
      await active.writeIndexes(this.control.featureLevel);
      await writeClosingSide(this.#options, active, this);
      await durably(this.#stateFile.saveMark({ ...this.#appender.mark, clean: true }));
    } catch (error) {
      // Without this state, the next start reads the last segment. No data is lost.
      if (!isDiskFull(error)) throw error;
      this.#options.observer.log("warn", "log.disk-full");
    }
  }

  async #cut(fromIndex: number): Promise<void> {
    const { disk, directory } = this.#options;
    // Done first, because it is the only step that needs disk space.
    await forgetFront(this.#options, this.#segments.first);
    const segment = this.#segments.forIndex(fromIndex) as Segment;
    const { position, before } = await segment.placeBefore(fromIndex);
    if (!this.#options.fsync) await durably(this.#appender.file.sync());
    await this.#lowerMark(segment, before, position, true);
    const gone = this.#segments.takeAfter(segment).reverse();
    for (const later of gone) await this.#removeSegment(later);
    const file =
      gone.length === 0 ? this.#appender.file : await disk.open(segment.path("log"), "write");
    await segment.loadIndexes(this.control.featureLevel);
    // Before the file shrinks: a scan that expected the former length would report damage.
    segment.shrink(position, before);
    await file.truncate(position);
    await durably(file.sync());
    await segment.removeIndexes();
    await durably(disk.syncDirectory(directory));
    // Before the next append: at a start, everything after an unfinished truncation is deleted.
    await this.#lowerMark(segment, before, position);
    this.#tail.cut(fromIndex);
    await this.#appender.restart(file);
    const { logStart } = this.control;
    // The log start that applied when the log was opened may be among the truncated entries.
    if (logStart.offset < this.#start.offset) this.#start = logStart;
  }

  /**
   * Lowers the synced mark before a truncation, because a mark above the end of the log means
   * damage.
   */
  #lowerMark(segment: Segment, end: Cursor, segmentBytes = 0, cutting = false): Promise<void> {
    const mark = syncedMarkAt(end, segment.firstIndex, segmentBytes);
    return durably(this.#stateFile.lowerMark({ ...mark, cutting }));
  }

  /**
   * Makes each deletion durable before the next one. Otherwise a power failure could leave a gap.
   */
  #removeSegment(segment: Segment): Promise<void> {
    const { disk, directory } = this.#options;
    return segment.remove(() => durably(disk.syncDirectory(directory)));
  }

  /** The state at the end of the active segment, after a truncation. */
  async #replay(): Promise<Control> {
    const { active } = this.#segments;
    const control = await replay(active, this.#options.state);
    if (control === undefined) {
      throw new ProglogError("DATA_LOSS", `${active.path("side")} is damaged`);
    }
    if (this.#awaitsRepair) throw needsRestart(active);
    this.#topicRetention.forgetFront();
    const last = active.end.index - 1;
    // In a log without replicas, everything counts as committed, and can be truncated.
    if (this.#committed.index > last) {
      this.#committed.restore(this.topics.encode(), last);
    } else {
      this.#committed.cut(last + 1);
      if (this.#committed.awaitsEntries)
        this.#committed.completeFrom(this.#wholeTopics, last, control);
    }
    return control;
  }

  #retried<T>(offset: number, read: () => Promise<T>): Promise<T> {
    return readTwice(offset, () => this.lowestOffset, read);
  }
}
