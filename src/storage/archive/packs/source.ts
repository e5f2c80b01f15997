import { setImmediate as nextTurn } from "node:timers/promises";
import {
  ENTRY_TYPE,
  hasCode,
  invalid,
  misconfigured,
  NOT_RETRYABLE,
  ProglogError,
  throwIfAborted,
} from "#base";
import type { Entry, Job } from "#base";
import { memoryPlan } from "#memory";
import {
  clipped,
  copyEntries,
  cursorAfter,
  cursorOfMarker,
  decodeRemovals,
  erasuresIn,
  forgottenIndexIn,
  framesInSteps,
  ReplayedState,
} from "#storage/log";
import type {
  Cursor,
  Erasures,
  Frames,
  KnownCursor,
  Log,
  PrefixMarker,
  SideState,
} from "#storage/log";
import * as logLimits from "../../log/limits.ts";
import * as limits from "../limits.ts";
import type { CallOptions } from "../stores/object-store.ts";
import { isForThread } from "../stores/threads.ts";
import { erasureTable } from "./cleanup.ts";
import { archivedStart, checksumOf, EntryFacts, PackBuilder, tailObject } from "./pack.ts";
import type { InThread, Pack, PackOptions } from "./pack.ts";
import { isSamePlace } from "./row.ts";
import { streamEnd, streamFrames, streamNoState, streamState } from "./stream.ts";
import { type BuildInput, type Built, packJob, packOf, tailJob, tailOf } from "./upload-jobs.ts";

/** The identity and index range of the log being archived, captured after a read barrier. */
export interface SourceState {
  readonly clusterId: string;
  readonly featureLevel: number;
  /** The first entry that the log still has. */
  readonly firstIndex: number;
  /** The commit index. It covers every entry that was acknowledged before the read barrier began. */
  readonly commitIndex: number;
}

/**
 * The interface through which a backup reads a log. A read throws `OFFSET_OUT_OF_RANGE` if retention has already
 * deleted the requested entries, and `DATA_LOSS` if the entries are damaged.
 */
export interface BackupSource {
  barrier(signal?: AbortSignal): Promise<SourceState>;
  /**
   * Returns the log position just before entry `index`, which includes the term and timestamp of entry `index - 1`.
   * Returns undefined if `index` is below the log's first index or above the commit index + 1.
   */
  cursorAt(index: number, signal?: AbortSignal): Promise<KnownCursor | undefined>;
  /**
   * Builds a pack from `fromIndex` to the end of its segment, or to `lastIndex` if that comes first. Throws
   * `INVALID_ARGUMENT` unless both indexes are committed. The pack ends earlier in a very large segment, and can end
   * later in a sparse segment.
   */
  pack(fromIndex: number, lastIndex: number, options?: CallOptions & PackOptions): Promise<Pack>;
  /** Creates an empty producer table (the log's `SideState`), into which entries can be replayed. */
  newState(): SideState;
}

/**
 * Called with the entries that were read starting at `index`. If they come from a sparse segment, the pack must be
 * sparse too, and this returns the log state at the position where the pack must end. Otherwise it returns undefined.
 */
type EndOf = (index: number, entries: readonly Entry[]) => Promise<PrefixMarker | undefined>;

interface Read extends CallOptions {
  readonly fromIndex: number;
  readonly toIndex: number;
  readonly bytesMax: number;
  /** The position before entry `fromIndex`. If set, a skip entry that begins earlier is trimmed to begin here. */
  readonly start: Cursor | undefined;
  readonly endOf: EndOf;
  readonly erased?: Erasures | undefined;
}

export interface LogPackOptions extends CallOptions, PackOptions {
  /** Erasures to apply to the pack in addition to those in the log's current state (see `erasuresFrom`). */
  readonly erased?: Erasures | undefined;
}

export interface LogSourceOptions {
  readonly clusterId: () => string;
  /** Resolves when the log's commit index includes all acknowledged entries of the cluster. */
  readonly barrier: (signal?: AbortSignal) => Promise<void>;
  /** Creates an empty producer table. It must be the same `SideState` type that the log was opened with. */
  readonly newState: () => SideState;
  /** The size limit for the entries of one pack. Defaults to `limits.packBytesMax`. */
  readonly packBytesMax?: number | undefined;
  /** The size limit for the entries of one tail object. Defaults to `memoryPlan().archiveTailBytes`. */
  readonly tailBytesMax?: number | undefined;
}

export function logSource(log: Log, options: LogSourceOptions): PackSource {
  return new PackSource(log, options);
}

/** Reads a server's own log, to archive it and to serve backup requests. */
export class PackSource implements BackupSource {
  readonly #log: Log;
  readonly #entries: Log["entries"]["committed"];
  readonly #options: LogSourceOptions;
  /**
   * Caches the log state after the most recently built pack, if that pack ended in the middle of a segment. The next
   * pack can then start without replaying the segment. The cache never becomes stale: it depends only on committed
   * entries, and a later erasure does not change the state at earlier indexes.
   */
  #stateAfter: PrefixMarker | undefined;

  constructor(log: Log, options: LogSourceOptions) {
    this.#log = log;
    this.#entries = log.entries.committed;
    this.#options = options;
  }

  get clusterId(): string {
    return this.#options.clusterId();
  }

  get firstIndex(): number {
    return this.#log.entries.firstIndex;
  }

  /** The log start index: restoring the latest state needs no earlier entry, although some may still be on disk. */
  get logStartIndex(): number {
    return this.#log.control.logStart.index;
  }

  /** The index of the last committed entry on this server's disk. It can be stale, because there is no read barrier. */
  get commitIndex(): number {
    return Math.max(this.#entries.lastIndex, this.firstIndex - 1);
  }

  /**
   * Keeps entry `index` and all later entries on disk so that they can still be archived, even if clients can no longer
   * read their records. This protection lasts only while the disk has free space. Pass `Infinity` to lift it.
   */
  hold(index: number): void {
    this.#entries.hold(index);
  }

  newState(): SideState {
    return this.#options.newState();
  }

  /** Returns the last index of each closed, committed segment from `fromIndex` on. A pack can end at any of them. */
  segmentEnds(fromIndex: number): readonly number[] {
    return this.#entries.segmentEnds(fromIndex);
  }

  /** The approximate size of the entries from `fromIndex` to the one before `nextIndex`. */
  bytesBetween(fromIndex: number, nextIndex: number): number {
    return this.#entries.bytesFrom(fromIndex) - this.#entries.bytesFrom(nextIndex);
  }

  async barrier(signal?: AbortSignal): Promise<SourceState> {
    const log = this.#log;
    await this.#options.barrier(signal);
    // Other servers can commit an entry before this one has written it.
    if (log.entries.syncedIndex < log.commitIndex) await log.sync();
    const { clusterId, firstIndex, commitIndex } = this;
    const { featureLevel } = log.control;
    return { clusterId, featureLevel, firstIndex, commitIndex };
  }

  async cursorAt(index: number): Promise<KnownCursor | undefined> {
    if (!Number.isSafeInteger(index) || index > this.commitIndex + 1) return undefined;
    return this.#entries.cursorAt(index).catch((error: unknown) => {
      if (hasCode(error, "OFFSET_OUT_OF_RANGE")) return undefined;
      throw error;
    });
  }

  /**
   * Collects the erasures that apply to the entries from `fromIndex` on. The log's current state is not sufficient: below
   * `KEPT_ERASURES_LEVEL`, it drops an erasure once the log start passes the erasure's entry, even if a segment with the
   * erased records is still on disk. Such erasures are recovered by scanning the entries below the log start.
   */
  async erasuresFrom(fromIndex: number, signal?: AbortSignal): Promise<Erasures> {
    const erasures = erasureTable(this.#log.committedTopics.table.erasures.all);
    const toIndex = Math.min(this.logStartIndex - 1, this.commitIndex);
    for (let next = fromIndex; next <= toIndex;) {
      throwIfAborted(signal);
      const entries = await this.#entries.read(next, toIndex);
      for (const { type, payload, index } of entries) {
        if (type !== ENTRY_TYPE.removal) continue;
        for (const each of decodeRemovals(payload).erasures) erasures.add({ ...each, index });
      }
      const end = await this.#entries.stateAfterSparse(next, entries);
      for (const each of end === undefined ? [] : erasuresIn(end.state)) erasures.add(each);
      next = end?.firstIndex ?? next + entries.length;
    }
    return erasures;
  }

  /**
   * Builds a pack without keeping its entries in memory. They are read from the log once here, to compute the footer
   * and digests, and again for each upload attempt.
   */
  async pack(fromIndex: number, lastIndex: number, options: LogPackOptions = {}): Promise<Pack> {
    const { signal, erased, archivedStateAt } = options;
    const range = this.#rangeOf(fromIndex, lastIndex);
    const start =
      (await this.#stateAt(fromIndex, signal)) ??
      (await archivedStart(options, fromIndex, this.#segmentEnd(fromIndex)));
    const endsEarly = lastIndex < (this.segmentEnds(fromIndex)[0] ?? Infinity);
    const deciding = this.#entries.sortedChunkBytesAt(fromIndex);
    const sortedChunkBytes = deciding && (await deciding);
    if (options.inThread !== undefined && erased === undefined) {
      const input = { start, needsStateAfter: endsEarly, sortedChunkBytes };
      const job = packJob(this.#options.newState);
      const built = await this.#build(job, input, range, options.inThread, signal);
      if (built !== undefined) {
        this.#stateAfter = built.stateAfter;
        return this.#packOf(built, start, signal);
      }
    }
    const builder = await PackBuilder.after(start, { ...options, sortedChunkBytes });
    let state = endsEarly ? new ReplayedState(start, this.newState()) : undefined;
    let sparse: { readonly fromIndex: number; readonly end: PrefixMarker } | undefined;
    const endOf: EndOf = async (index, entries) => {
      const own = await this.#entries.stateAfterSparse(index, entries);
      if (own === undefined) return undefined;
      const end = own.firstIndex > lastIndex + 1 ? await archivedStateAt?.(lastIndex + 1) : own;
      [sparse, state] = [{ fromIndex: index, end: end ?? own }, undefined];
      return sparse.end;
    };
    const read = { ...range, start: cursorOfMarker(start), erased };
    let checksum = 0;
    for await (const steps of this.#reads({ ...read, endOf, signal })) {
      for (const [at, step] of steps.entries()) {
        if (at > 0) await nextTurn();
        builder.add(step);
        for (const entry of step.entries) state?.apply(entry);
        checksum = checksumOf(step, checksum);
      }
    }
    this.#stateAfter = state?.marker();
    const { after, logBytes, hasEmptied, hasSkips } = builder.entries;
    if (sparse !== undefined && !isSamePlace(after, cursorOfMarker(sparse.end))) {
      throw otherEntries(after.index - 1);
    }
    // The upload reads the entries again, and must get the same bytes. So reuse the end position that the first read
    // found, instead of checking again whether the segment is sparse.
    const sameEnd: EndOf = (index) =>
      Promise.resolve(index === sparse?.fromIndex ? sparse.end : undefined);
    const again = () =>
      this.#readAgain({ ...read, endOf: sameEnd }, { logBytes, checksum, hasSkips });
    return builder.finish(await this.#requiredIndexOf(hasEmptied, signal), again, sparse?.end);
  }

  /** Streams a pack's content to a remote `receivePack` (see `stream.ts`), in chunks of at most `copyStepBytes`. */
  async *stream(
    fromIndex: number,
    lastIndex: number,
    signal?: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const range = this.#rangeOf(fromIndex, lastIndex);
    const state = await this.#stateAt(fromIndex, signal);
    yield* state === undefined ? [streamNoState(this.#segmentEnd(fromIndex))] : streamState(state);
    const start = state && cursorOfMarker(state);
    let end: PrefixMarker | undefined;
    const endOf: EndOf = async (index, entries) =>
      (end = await this.#entries.stateAfterSparse(index, entries));
    let facts: EntryFacts | undefined;
    for await (const steps of this.#reads({ ...range, start, endOf, signal })) {
      for (const step of steps) {
        const { index, baseOffset: offset, term, appendedAt } = step.entries[0] as Entry;
        (facts ??= new EntryFacts({ index, offset, term, appendedAt })).add(step);
      }
      yield* streamFrames(steps);
    }
    const { after, hasEmptied } = facts as EntryFacts;
    yield streamEnd(after.index, await this.#requiredIndexOf(hasEmptied, signal));
    if (end !== undefined) yield* streamState(end);
  }

  /**
   * Builds a tail object from the entries `fromIndex` to `lastIndex`, stopping early at `archiveTailBytes`. It also
   * stops before a sparse segment, because readers replay tail objects and cannot replay skip entries. Throws
   * `UNAVAILABLE` if `fromIndex` is in a sparse segment: such entries must be archived in a pack.
   */
  async tail(
    fromIndex: number,
    lastIndex: number,
    signal?: AbortSignal,
    inThread?: InThread,
  ): Promise<Pack> {
    this.#checkRange(fromIndex, lastIndex);
    const { tailBytesMax: bytesMax = memoryPlan().archiveTailBytes } = this.#options;
    const before = await this.#entries.cursorAt(fromIndex);
    const merged = (): ProglogError =>
      new ProglogError(
        "UNAVAILABLE",
        `the segment containing entry ${fromIndex} has been merged, so uploads of the newest entries are paused until the merged data has been archived`,
      );
    if (before.offsetMin !== undefined) throw merged();
    if (inThread !== undefined) {
      const input = { before, featureLevel: this.#log.control.featureLevel };
      const range = { fromIndex, toIndex: lastIndex, bytesMax };
      const built = await this.#build(tailJob, input, range, inThread, signal);
      if (built !== undefined) return tailOf(built);
    }
    const entries = new EntryFacts(before);
    const chunks: Uint8Array[] = [];
    let end: PrefixMarker | undefined;
    const endOf: EndOf = async (index, read) =>
      (end = await this.#entries.stateAfterSparse(index, read));
    const read = { fromIndex, toIndex: lastIndex, bytesMax, start: before, endOf, signal };
    for await (const steps of this.#reads(read)) {
      if (end !== undefined) break;
      for (const step of steps) {
        entries.add(step);
        chunks.push(step.bytes);
      }
    }
    if (chunks.length === 0) throw merged();
    const requiredCommitIndex = await this.#requiredIndexOf(entries.hasEmptied, signal);
    const { featureLevel } = this.#log.control;
    return tailObject(entries, chunks, { before, requiredCommitIndex, featureLevel });
  }

  /**
   * Whether the local log can compute its state before entry `index`. If not, a pack can begin or end there only by
   * fetching that state from the archive.
   */
  async hasStateAt(index: number, signal?: AbortSignal): Promise<boolean> {
    return (await this.#stateAt(index, signal)) !== undefined;
  }

  /** Returns the first index of the segment that contains entry `index`. */
  segmentStart(index: number): number {
    return this.#entries.segmentStart(index);
  }

  /**
   * Builds a pack or tail object in a worker thread. Returns undefined if there is too little data to justify a thread,
   * or if the thread fails. The caller then builds the object on the main thread.
   */
  async #build<Input, Output>(
    job: Job<Input & BuildInput, Output>,
    input: Input,
    { fromIndex, toIndex, bytesMax }: Pick<Read, "fromIndex" | "toIndex" | "bytesMax">,
    { threads, newName, needsMd5 }: InThread,
    signal: AbortSignal | undefined,
  ): Promise<Output | undefined> {
    if (!isForThread(threads, this.bytesBetween(fromIndex, toIndex + 1))) return undefined;
    try {
      return await this.#entries.inFiles(fromIndex, toIndex, (inFiles) => {
        const entries = { ...inFiles, disk: threads.simulated?.disk };
        const whole = { ...input, entries, bytesMax, name: newName(), needsMd5 };
        return threads.jobs.run(job, whole, { signal });
      });
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      throwIfAborted(signal);
      return undefined;
    }
  }

  #packOf(built: Built, start: PrefixMarker, signal: AbortSignal | undefined): Pack {
    const { row, inFiles } = built;
    const { fromIndex, toIndex } = inFiles.entries;
    const endOf: EndOf = () => Promise.resolve(undefined);
    const read = { fromIndex, toIndex, bytesMax: Infinity, start: row.before, endOf, signal };
    const first = { logBytes: row.sectionBytes.log, checksum: inFiles.checksum, hasSkips: false };
    return packOf(built, () => this.#readAgain(read, first), {
      earlierErasures: erasuresIn(start.state),
      forgottenIndex: forgottenIndexIn(start.state),
    });
  }

  #segmentEnd(index: number): number {
    return (this.segmentEnds(index)[0] ?? this.commitIndex) + 1;
  }

  async #stateAt(index: number, signal?: AbortSignal): Promise<PrefixMarker | undefined> {
    if (this.#stateAfter?.firstIndex === index) return this.#stateAfter;
    return this.#entries.knownStateAt(index, this.newState(), signal);
  }

  #rangeOf(fromIndex: number, lastIndex: number): Pick<Read, "fromIndex" | "toIndex" | "bytesMax"> {
    this.#checkRange(fromIndex, lastIndex);
    const { packBytesMax: bytesMax = limits.packBytesMax } = this.#options;
    return { fromIndex, toIndex: Math.min(lastIndex, this.#segmentEnd(fromIndex) - 1), bytesMax };
  }

  #checkRange(fromIndex: number, lastIndex: number): void {
    const { commitIndex } = this;
    const areIndexes = Number.isSafeInteger(fromIndex) && Number.isSafeInteger(lastIndex);
    if (areIndexes && fromIndex >= 1 && fromIndex <= lastIndex && lastIndex <= commitIndex) return;
    throw invalid(
      `the indexes ${fromIndex} to ${lastIndex} are not a range of committed entries: this server has committed up to index ${commitIndex}`,
    );
  }

  /**
   * Returns the `requiredCommitIndex` for entries that have just been read. A batch is emptied only after the entry
   * that removes its records is committed. This also holds for a batch that another server emptied and sent here. So
   * the commit index after a read barrier is at least the index of that removal entry.
   */
  async #requiredIndexOf(hasEmptied: boolean, signal: AbortSignal | undefined): Promise<number> {
    return hasEmptied ? (await this.barrier(signal)).commitIndex : 0;
  }

  /**
   * Reads the entries for one pack or tail object from the log, and yields their frames.
   *
   * A concurrent merge can make the segment sparse at any time, so `endOf` checks the result of each read. For a sparse
   * segment, `endOf` returns a log state. Reading then ends exactly at that state's position, regardless of `toIndex`
   * and `bytesMax`, because a sparse pack must store the log state after its last entry.
   */
  async *#reads(read: Read): AsyncGenerator<readonly Frames[]> {
    const { endOf, signal, erased } = read;
    let { fromIndex: next, toIndex, bytesMax, start: cursor } = read;
    let end: Cursor | undefined;
    let readBytes = logLimits.copyStepBytes;
    let rangesLeft = limits.listedErasuresMax;
    for (let bytes = 0; next <= toIndex && bytes < bytesMax;) {
      throwIfAborted(signal);
      let entries = await this.#entries.read(next, toIndex, readBytes);
      const state = end === undefined ? await endOf(next, entries) : undefined;
      if (state !== undefined) {
        end = cursorOfMarker(state);
        [toIndex, bytesMax] = [end.index - 1, Infinity];
      }
      if (end !== undefined) fitBetween(entries, cursor, end);
      // End the pack early once it contains `listedErasuresMax` erasure ranges. All erasures of a pack are added to
      // `head` in a single write, and a whole segment can contain more than fit into `head`.
      const fullAt =
        bytesMax === Infinity
          ? -1
          : entries.findIndex((each) => (rangesLeft -= erasedRangesIn(each)) <= 0);
      if (fullAt >= 0) [entries.length, bytesMax] = [fullAt + 1, 0];
      if (erased !== undefined && erased.count > 0) {
        entries = await copyEntries(entries, { erasures: erased, requiredErasures: erased });
      }
      const last = entries.at(-1) as Entry;
      const wantedBytes = limits.readEntriesMin * last.payload.length;
      readBytes = Math.max(logLimits.copyStepBytes, Math.min(wantedBytes, limits.readBytesMax));
      cursor = cursorAfter(last);
      next = cursor.index;
      const steps = framesInSteps(entries);
      for (const step of steps) bytes += step.bytes.length;
      yield steps;
    }
  }

  async *#readAgain(
    read: Read,
    first: { readonly logBytes: number; readonly checksum: number; readonly hasSkips: boolean },
  ): AsyncGenerator<Uint8Array> {
    let logBytes = 0;
    let checksum = 0;
    const changed = (): ProglogError => {
      const message = `records at or after log index ${read.fromIndex} were removed or erased while they were being uploaded`;
      return new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE });
    };
    for await (const steps of this.#reads(read)) {
      for (const step of steps) {
        logBytes += step.bytes.length;
        if (logBytes > first.logBytes) throw changed();
        // A new skip entry means that the segment was merged since the first read. Fail now instead of at the final
        // checksum, because a backup replays entries as they arrive and cannot replay a skip entry.
        if (!first.hasSkips && step.entries.some(({ type }) => type === ENTRY_TYPE.skip)) {
          throw changed();
        }
        checksum = checksumOf(step, checksum);
        yield step.bytes;
      }
    }
    if (logBytes !== first.logBytes || checksum !== first.checksum) throw changed();
  }
}

/**
 * Restricts `entries` in place to the range from `start` to `end`, trimming skip entries that cross either bound. A
 * bound may come from the archive, so this throws if the entries do not line up with `start`.
 */
function fitBetween(entries: Entry[], start: Cursor | undefined, end: Cursor): void {
  entries.length = entries.findLastIndex(({ index }) => index < end.index) + 1;
  for (const at of new Set([0, entries.length - 1])) {
    const entry = entries[at] as Entry;
    entries[at] = clipped(entry, start ?? { index: entry.index, offset: entry.baseOffset }, end);
  }
  const { index, baseOffset } = entries[0] as Entry;
  if (start !== undefined && (index !== start.index || baseOffset !== start.offset)) {
    throw otherEntries(start.index - 1);
  }
}

function otherEntries(index: number): ProglogError {
  return misconfigured(
    `this log and the archive have different entries at index ${index}: use another location`,
  );
}

function erasedRangesIn({ type, payload }: Entry): number {
  return type === ENTRY_TYPE.removal ? decodeRemovals(payload).erasures.length : 0;
}
