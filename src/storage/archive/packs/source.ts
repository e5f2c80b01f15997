import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32 } from "node:zlib";
import {
  ENTRY_TYPE,
  getU32,
  hasCode,
  invalid,
  NOT_RETRYABLE,
  ProglogError,
  throwIfAborted,
} from "#base";
import {
  decodeRemovals,
  entryWithoutErased,
  type Erasures,
  framesInSteps,
  ReplayedState,
} from "#storage/log";
import type { Entry } from "#base";
import type { Cursor, Frames, Log, PrefixMarker, SideState } from "#storage/log";
import * as logLimits from "../../log/limits.ts";
import * as limits from "../limits.ts";
import type { CallOptions } from "../stores/object-store.ts";
import { erasureTable } from "./cleanup.ts";
import { EntryFacts, PackBuilder, tailObject } from "./pack.ts";
import type { Pack, PackOptions } from "./pack.ts";
import { streamEnd, streamFrames, streamStart } from "./stream.ts";

/** A log after a read barrier. */
export interface SourceState {
  readonly clusterId: string;
  readonly featureLevel: number;
  /** The first entry that the log still has. */
  readonly firstIndex: number;
  /** It includes everything that was acknowledged before the barrier began. */
  readonly commitIndex: number;
}

/**
 * What a backup run needs of a log. Reads throw `OFFSET_OUT_OF_RANGE` if retention has deleted
 * their entries meanwhile, and `DATA_LOSS` if those are damaged.
 */
export interface BackupSource {
  barrier(signal?: AbortSignal): Promise<SourceState>;
  /**
   * The position before the entry `index`, with the term and the time of the entry before it.
   * Undefined unless `index` is between the first index and the commit index + 1.
   */
  cursorAt(index: number, signal?: AbortSignal): Promise<Cursor | undefined>;
  /**
   * The entries from `fromIndex` to the end of their segment, and at most to `lastIndex`. Both are
   * committed indexes, or this throws `INVALID_ARGUMENT`. In a very large segment, it ends earlier.
   */
  pack(fromIndex: number, lastIndex: number, options?: CallOptions & PackOptions): Promise<Pack>;
}

export interface LogPackOptions extends CallOptions, PackOptions {
  /** Left out too, besides what the log knows to be erased. */
  readonly erased?: Erasures | undefined;
}

export interface LogSourceOptions {
  readonly clusterId: () => string;
  /** Resolves when the log's commit index includes all acknowledged entries of the cluster. */
  readonly barrier: (signal?: AbortSignal) => Promise<void>;
  /** Creates an empty state of the kind that the log was opened with: the producer table. */
  readonly newState: () => SideState;
  /** Default: `packBytesMax` and `tailObjectBytesMax`. */
  readonly packBytesMax?: number | undefined;
  readonly tailBytesMax?: number | undefined;
}

export function logSource(log: Log, options: LogSourceOptions): PackSource {
  return new PackSource(log, options);
}

/** What a server needs of its own log, to archive it and to answer backups. */
export class PackSource implements BackupSource {
  readonly #log: Log;
  readonly #entries: Log["entries"]["committed"];
  readonly #options: LogSourceOptions;
  /**
   * The state after the last pack, if that ended inside a segment. The next one then needs no replay. It is never
   * stale: it depends only on committed entries, and an erasure changes the state only from its own entry on.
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

  /** The first entry that a restore to the present needs. The disk can have earlier ones. */
  get logStartIndex(): number {
    return this.#log.control.logStart.index;
  }

  /** The last committed entry on this disk, without a barrier. */
  get commitIndex(): number {
    return Math.max(this.#entries.lastIndex, this.firstIndex - 1);
  }

  /** Keeps deleted records from this index on, while the disk has room. `Infinity` keeps none. */
  hold(index: number): void {
    this.#entries.hold(index);
  }

  /** An empty state of the kind that the log was opened with. */
  newState(): SideState {
    return this.#options.newState();
  }

  /** The last index of each closed, committed segment from `fromIndex` on: where packs can end. */
  segmentEnds(fromIndex: number): readonly number[] {
    return this.#entries.segmentEnds(fromIndex);
  }

  /** About the size of the entries from `fromIndex` to the one before `nextIndex`. */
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

  async cursorAt(index: number): Promise<Cursor | undefined> {
    if (!Number.isSafeInteger(index) || index > this.commitIndex + 1) return undefined;
    return this.#entries.cursorAt(index).catch((error: unknown) => {
      if (hasCode(error, "OFFSET_OUT_OF_RANGE")) return undefined;
      throw error;
    });
  }

  /**
   * What is erased of the entries from `fromIndex` on. The log itself forgets an erasure when its start
   * passes that entry, although a segment with the content can still be on the disk.
   */
  async erasuresFrom(fromIndex: number, signal?: AbortSignal): Promise<Erasures> {
    const erasures = erasureTable(this.#log.committedTopics.table.erasures.all);
    const toIndex = Math.min(this.logStartIndex - 1, this.commitIndex);
    for await (const steps of this.#reads(fromIndex, toIndex, Infinity, { signal })) {
      for (const { type, payload, index } of steps.flatMap(({ entries }) => entries)) {
        if (type !== ENTRY_TYPE.removal) continue;
        for (const each of decodeRemovals(payload).erasures) erasures.add({ ...each, index });
      }
    }
    return erasures;
  }

  /** Reads the entries once for the row and the digests, and again for each upload, so that they need no memory. */
  async pack(fromIndex: number, lastIndex: number, options: LogPackOptions = {}): Promise<Pack> {
    const { signal, erased } = options;
    const { start, reads } = await this.#begin(fromIndex, lastIndex, options);
    const builder = await PackBuilder.after(start, options);
    const endsEarly = lastIndex < (this.segmentEnds(fromIndex)[0] ?? Infinity);
    const state = endsEarly ? new ReplayedState(start, this.newState()) : undefined;
    let checksum = 0;
    for await (const steps of reads) {
      for (const [at, step] of steps.entries()) {
        if (at > 0) await nextTurn();
        builder.add(step);
        for (const entry of step.entries) state?.apply(entry);
        checksum = checksumOf(step, checksum);
      }
    }
    this.#stateAfter = state?.marker();
    const { after, logBytes } = builder.entries;
    const again = () => this.#readAgain(fromIndex, after.index - 1, { logBytes, checksum }, erased);
    return builder.finish(await this.#needsOf(builder.entries, signal), again);
  }

  /** The content of `pack` for `receivePack`, in chunks of at most `copyStepBytes`. */
  async *stream(
    fromIndex: number,
    lastIndex: number,
    signal?: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { start, reads } = await this.#begin(fromIndex, lastIndex, { signal });
    const entries = new EntryFacts(await this.#entries.cursorAt(fromIndex));
    yield* streamStart(start);
    for await (const steps of reads) {
      for (const step of steps) entries.add(step);
      yield* streamFrames(steps);
    }
    yield streamEnd(entries.after.index, await this.#needsOf(entries, signal));
  }

  /** The entries from `fromIndex` to `lastIndex`, or the first `tailObjectBytesMax` of them. */
  async tail(fromIndex: number, lastIndex: number, signal?: AbortSignal): Promise<Pack> {
    this.#checkRange(fromIndex, lastIndex);
    const { tailBytesMax = limits.tailObjectBytesMax } = this.#options;
    const before = await this.#entries.cursorAt(fromIndex);
    const entries = new EntryFacts(before);
    const chunks: Uint8Array[] = [];
    for await (const steps of this.#reads(fromIndex, lastIndex, tailBytesMax, { signal })) {
      for (const step of steps) {
        entries.add(step);
        chunks.push(step.bytes);
      }
    }
    const needs = await this.#needsOf(entries, signal);
    const { featureLevel } = this.#log.control;
    return tailObject(entries, chunks, { before, needs, featureLevel });
  }

  async #begin(fromIndex: number, lastIndex: number, options: LogPackOptions) {
    this.#checkRange(fromIndex, lastIndex);
    const { packBytesMax = limits.packBytesMax } = this.#options;
    const toIndex = Math.min(lastIndex, this.segmentEnds(fromIndex)[0] ?? lastIndex);
    const start =
      this.#stateAfter?.firstIndex === fromIndex
        ? this.#stateAfter
        : await this.#entries.stateAt(fromIndex, this.newState(), options.signal);
    return { start, reads: this.#reads(fromIndex, toIndex, packBytesMax, options) };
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
   * Records are emptied only after their removal is committed, here or on the server that sent them.
   * A barrier after the read therefore includes it.
   */
  async #needsOf({ hasEmptied }: EntryFacts, signal: AbortSignal | undefined): Promise<number> {
    return hasEmptied ? (await this.barrier(signal)).commitIndex : 0;
  }

  async *#reads(
    fromIndex: number,
    toIndex: number,
    bytesMax: number,
    { signal, erased }: LogPackOptions,
  ): AsyncGenerator<readonly Frames[]> {
    let readBytes = logLimits.copyStepBytes;
    for (let next = fromIndex, bytes = 0; next <= toIndex && bytes < bytesMax;) {
      throwIfAborted(signal);
      const entries = await this.#entries.read(next, toIndex, readBytes);
      if (erased !== undefined && erased.count > 0) await eraseIn(entries, erased);
      const wantedBytes = limits.readEntriesMin * (entries.at(-1)?.payload.length ?? 0);
      readBytes = Math.max(logLimits.copyStepBytes, Math.min(wantedBytes, limits.readBytesMax));
      next += entries.length;
      const steps = framesInSteps(entries);
      for (const step of steps) bytes += step.bytes.length;
      yield steps;
    }
  }

  async *#readAgain(
    fromIndex: number,
    toIndex: number,
    first: { readonly logBytes: number; readonly checksum: number },
    erased: Erasures | undefined,
  ): AsyncGenerator<Uint8Array> {
    let logBytes = 0;
    let checksum = 0;
    const changed = (): ProglogError => {
      const message = `records in the entries ${fromIndex} to ${toIndex} were removed or erased during their upload`;
      return new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE });
    };
    for await (const steps of this.#reads(fromIndex, toIndex, Infinity, { erased })) {
      for (const step of steps) {
        logBytes += step.bytes.length;
        if (logBytes > first.logBytes) throw changed();
        checksum = checksumOf(step, checksum);
        yield step.bytes;
      }
    }
    if (logBytes !== first.logBytes || checksum !== first.checksum) throw changed();
  }
}

/** Continues a checksum with the length and the checksum of each frame, which cover all its bytes. */
function checksumOf({ bytes, positions }: Frames, checksum: number): number {
  const heads = new Uint32Array(2 * positions.length);
  for (const [at, position] of positions.entries()) {
    heads[2 * at] = getU32(bytes, position);
    heads[2 * at + 1] = getU32(bytes, position + 4);
  }
  return crc32(heads, checksum);
}

/** Throws for a batch that cannot be stored without some of its records. */
async function eraseIn(entries: Entry[], erased: Erasures): Promise<void> {
  for (const [at, entry] of entries.entries())
    entries[at] = (await entryWithoutErased(entry, erased)) ?? entry;
}
