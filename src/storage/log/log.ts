import type { Entry, ProglogError } from "#base";
import { Appender } from "./appender.ts";
import { CommittedEntries } from "./copy/committed-entries.ts";
import { LogEntries } from "./copy/log-entries.ts";
import { directoryError, durably, isDiskError, isDiskFull } from "./disk/disk-errors.ts";
import { FilePool } from "./disk/file-pool.ts";
import type { Control } from "./format/control-entries.ts";
import { type DamagedRange, ENTRY_HEADER_BYTES } from "./format/entry.ts";
import type { HardState, StateFile } from "./format/state-file.ts";
import { partsIn, type TopicPart } from "./format/topic-entry.ts";
import { SpaceGuard } from "./free-space.ts";
import * as limits from "./limits.ts";
import { resolveLogOptions } from "./options.ts";
import type { LogOptions, ResolvedLogOptions } from "./options.ts";
import { BatchFinder } from "./read/batch-finder.ts";
import { LogRecords } from "./read/log-records.ts";
import { Reader } from "./read/reader.ts";
import { SharedWindows } from "./read/shared-windows.ts";
import { TailCache } from "./read/tail-cache.ts";
import { VisibleStart } from "./read/visible-start.ts";
import { Reclaim } from "./reclaim/reclaim.ts";
import { AppendedState } from "./recovery/appended-state.ts";
import { CommittedState } from "./recovery/committed-state.ts";
import { LogTruncation } from "./recovery/log-truncation.ts";
import { recover, type Recovered, reportRecovery } from "./recovery/recovery.ts";
import { LogRepair } from "./repair/repair.ts";
import { Scrub } from "./repair/scrub.ts";
import { SelfRepair } from "./repair/self-repair.ts";
import { LogRetention } from "./retention/log-retention.ts";
import { TopicRetention } from "./retention/topic-retention.ts";
import { Hold } from "./segment/hold.ts";
import { SegmentOwners } from "./segment/owners.ts";
import { SegmentEditor } from "./segment/segment-editor.ts";
import { SegmentList } from "./segment/segment-list.ts";
import { writeClosingSide } from "./segment/closing-side.ts";
import { ChunkCache } from "./sorted/chunk-cache.ts";
import { Tiering } from "./tiering/tiering.ts";
import { CommittedTopics } from "./topics/committed-topics.ts";
import { LogState } from "./topics/log-state.ts";
import type { TopicTable } from "./topics/topic-table.ts";

/**
 * One log on one disk. This class opens, appends, commits and closes. For everything else, callers use its components
 * (`entries`, `records` and so on) directly. No component depends on this class.
 *
 * Invariants:
 *
 * - Indexes and offsets have no gaps.
 * - Everything confirmed by `sync` survives a crash.
 * - Recovery truncates durable data only if it is unreadable and other replicas have it (`loseTail`).
 * - Readers never see records at or above their `limitOffset`.
 */
export class Log implements AsyncDisposable {
  /** Reads entries by their index. Used by Raft, and by the code that copies the log. */
  readonly entries: LogEntries;
  /** Reads by offset, for clients. */
  readonly records: LogRecords;
  readonly retention: LogRetention;
  readonly truncation: LogTruncation;
  readonly repairs: LogRepair;
  readonly tiering: Tiering;
  readonly space: SpaceGuard;
  /** The topic table as of the last appended entry, committed or not. New entries are validated against this table. */
  readonly topics: TopicTable;
  /** The topic table as of the last committed entry. Readers use this table. */
  readonly committedTopics: CommittedTopics;

  readonly #options: ResolvedLogOptions;
  readonly #stateFile: StateFile;
  readonly #segments: SegmentList;
  readonly #editor: SegmentEditor;
  readonly #start: VisibleStart;
  readonly #appended: AppendedState;
  readonly #appender: Appender;
  readonly #committedState: CommittedState;
  readonly #windows: SharedWindows;
  readonly #scrub: Scrub;
  readonly #reclaim: Reclaim;
  #closing: Promise<void> | undefined;

  /**
   * Constructs the log's components in dependency order. The only exception is segment merging, which uses `Tiering`
   * although `Tiering` is constructed later.
   */
  private constructor(options: ResolvedLogOptions, topics: TopicTable, found: Recovered) {
    // The state that the parts share.
    const { stateFile } = found;
    const segments = new SegmentList(found.segments);
    segments.markIndexesUsed(segments.active);
    const start = new VisibleStart(segments, found.control.logStart);
    const tail = new TailCache(options.tailCacheBytesMax);
    const committed = new CommittedTopics(tail);
    committed.restore(topics.encode(), found.end.index - 1);
    const space = new SpaceGuard(options);
    const hold = new Hold(segments, space, options.observer);
    const owners = new SegmentOwners(segments, options.clock);
    const editor = new SegmentEditor({
      disk: options.disk,
      segments,
      owners,
      failure: () => this.failure,
      fail: (what, cause) => this.#appender.fail(what, cause),
    });
    const topicRetention = new TopicRetention(segments, committed);
    const state = { options, stateFile, segments, editor, start, tail, committed, space, hold };

    // The writer.
    const appended = new AppendedState({ ...state, topics, topicRetention });
    const { control, end, commitIndex, file } = found;
    const replay: typeof appended.replay = (onReplayed) => appended.replay(onReplayed);
    const appender = new Appender({ ...state, control, end, commitIndex, file, replay });
    const committedState = new CommittedState({ ...state, appender, appended });

    // Background tasks.
    const reader = new Reader(segments);
    this.#windows = new SharedWindows(segments, options);
    const finder = new BatchFinder(segments, this.#windows);
    const parts = { ...state, owners, appender, appended, reader, finder };
    const lazy = { tiering: () => this.tiering, committedEntries: () => this.entries.committed };
    const background = { ...parts, ...lazy };
    const reclaim = new Reclaim(background, (merger) => new SelfRepair(background, merger));
    const tiering = new Tiering({ ...parts, reclaim });
    this.#scrub = new Scrub({ ...parts, tiering });

    // The public parts.
    const all = { ...parts, appendedTopics: topics, topicRetention, reclaim, tiering };
    const copied = new CommittedEntries(parts, tiering.reader, reclaim.sortPolicy);
    this.entries = new LogEntries({ ...all, reader: tiering.reader, committed: copied });
    this.records = new LogRecords({ ...state, reader: tiering.reader, finder: tiering.finder });
    this.repairs = new LogRepair({ ...all, recovery: found, committedState });
    this.retention = new LogRetention({ ...all, records: this.records });
    this.truncation = new LogTruncation(all);
    this.tiering = tiering;
    this.space = space;
    this.topics = topics;
    this.committedTopics = committed;

    this.#options = options;
    this.#stateFile = stateFile;
    this.#segments = segments;
    this.#editor = editor;
    this.#start = start;
    this.#appended = appended;
    this.#appender = appender;
    this.#committedState = committedState;
    this.#reclaim = reclaim;
  }

  /**
   * Opens the log in a directory, or creates it. Throws `UNSUPPORTED_FORMAT` for a newer format,
   * `DATA_LOSS` if a segment is missing, and `STORAGE_FAILED` or `CONFIGURATION` if the disk fails.
   */
  static async open(options: LogOptions): Promise<Log> {
    const given = resolveLogOptions(options);
    const state = new LogState(given.state);
    const files = new FilePool(given.disk, limits.openSegmentsMax);
    const resolved = { ...given, state, files, chunkCache: new ChunkCache(given.clock) };
    const found = await recover(resolved).catch(async (error: unknown) => {
      await files.close();
      resolved.chunkCache.clear();
      throw isDiskError(error) ? directoryError(options.directory, error) : error;
    });
    const log = new Log(resolved, state.topics, found);
    reportRecovery(resolved.observer, found);
    await log.space.refresh();
    if (found.hasScrubPosition) await log.#scrub.loadPosition();
    log.#scrub.start();
    return log;
  }

  /**
   * Completes a replica's startup after `open`, by resetting the log start and `committedTopics` to their state at
   * `commitIndex`. This is needed because `open` also applies uncommitted entries, which may later be truncated.
   *
   * Background segment rewrites start only after this reset, because dropping records from the disk cannot be undone.
   * If the replay had to skip damaged entries, returns the first such range.
   */
  async startAsOf(commitIndex: number): Promise<DamagedRange | undefined> {
    const lacked = await this.#committedState.restore(commitIndex);
    this.#reclaim.start();
    return lacked;
  }

  /** The last appended index, durable or not; `entries.firstIndex − 1` for an empty log. */
  get lastIndex(): number {
    return this.#appender.lastIndex;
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
  /** The last commit index set by `setCommitIndex`. After startup, this is the last stored commit index. */
  get commitIndex(): number {
    return this.#appender.commitIndex;
  }
  get control(): Control {
    return this.#appender.control;
  }
  get hardState(): HardState {
    return this.#stateFile.hard;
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
  append(entry: Entry, parts: readonly TopicPart[] = partsIn(entry)): void {
    this.#appender.append(entry, parts);
    this.#start.appended(entry);
    this.committedTopics.appended(entry, parts);
    this.space.take(ENTRY_HEADER_BYTES + entry.payload.length);
  }

  /**
   * Resolves when everything appended before the call is durable. Rejects with `RESOURCE_EXHAUSTED` if the disk was
   * full and all unsynced entries were truncated, and with `STORAGE_FAILED` if a write or fsync failed and the log
   * accepts no more entries. With `mayBlock`, a small write to a fast disk runs on this thread (`write-speed.ts`).
   */
  sync(mayBlock?: boolean): Promise<void> {
    return this.#appender.sync(mayBlock);
  }

  /** Sets the commit index. It is persisted later: in the next fence, or else in the synced mark. */
  setCommitIndex(index: number): void {
    this.#appender.setCommitIndex(index);
    const skipped = this.committedTopics.commit(index);
    if (skipped !== undefined) this.#start.raiseTo(skipped);
    this.#reclaim.sorter.noteCommit();
  }

  /**
   * Writes all pending entries, and closes the log. Also saves the log's state, so that the next startup does not have
   * to scan the active segment. Idempotent.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close().catch((error: unknown) => {
      throw isDiskError(error) ? directoryError(this.#options.directory, error) : error;
    });
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    await this.tiering.close();
    await this.#scrub.close();
    await this.#reclaim.close();
    this.#windows.close();
    try {
      await this.#appender.close().finally(() => this.#editor.settled());
      if (this.#appender.failure?.code === "CLOSED") await this.#writeClosingState();
    } finally {
      await this.#options.files.close();
      this.#options.chunkCache.clear();
      for (const segment of this.#segments.all) await segment.cachesWritten;
      await this.#stateFile.close();
    }
  }

  async #writeClosingState(): Promise<void> {
    if (this.#stateFile.mark?.clean === true || this.#appended.awaitsRepair) return;
    const { active } = this.#segments;
    try {
      await active.writeIndexes(this.control.featureLevel);
      await writeClosingSide(this.#options, active, this.#appender);
      await durably(this.#stateFile.saveMark({ ...this.#appender.mark, clean: true }));
    } catch (error) {
      // Tolerate a full disk, because no data is lost: if the state is not saved, the next startup rebuilds it by
      // scanning the active segment.
      if (!isDiskFull(error)) throw error;
      this.#options.observer.log("warn", "log.disk-full");
    }
  }
}
