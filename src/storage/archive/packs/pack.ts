/** Builds packs and tail objects from entries. */
import { createHash } from "node:crypto";
import type { Hash } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32 } from "node:zlib";
import {
  assert,
  concatBytes,
  ENTRY_TYPE,
  originalBatchBytes,
  getU32,
  isEmptiedBatch,
  ProglogError,
} from "#base";
import type { Entry } from "#base";
import { memoryPlan } from "#memory";
import {
  cursorAfter,
  cursorOfMarker,
  decodeLogStart,
  decodeRemovals,
  decodeSkip,
  Erasures,
  erasuresIn,
  forgottenIndexIn,
  Indexes,
  logWire,
  offsetsOf,
  partsIn,
} from "#storage/log";
import type { Cursor, EntriesInFiles, Frames, KnownErasure, PrefixMarker } from "#storage/log";
import * as logLimits from "../../log/limits.ts";
import type { ObjectBody, ObjectStore, StoreThreads } from "../stores/object-store.ts";
import { CopiedRanges } from "./copied-ranges.ts";
import { type ChunkRange, PackSorter, sortedAgain } from "./pack-sorter.ts";
import { encodeRow, isSamePlace, isSorted, keyOf, objectBytes, SHA256_BYTES } from "./row.ts";
import type { Row, RowFacts, RowName } from "./row.ts";
import type { PackSpool, SpoolOptions } from "./spool.ts";

/** A pack or tail object that has been built but has no object key yet. `named` assigns the key for the upload. */
export interface Pack {
  readonly facts: RowFacts;
  /** The erasures appended within the pack's index range, even if skip entries have since replaced their entries. */
  readonly erasures: readonly KnownErasure[];
  /**
   * The erasures in the log state before the pack. If the archive has a gap before this pack, the writer uses them to
   * recover erasures whose entries were in the gap.
   */
  readonly earlierErasures: readonly KnownErasure[];
  /**
   * The entry index of the newest erasure whose offset ranges the log has discarded from its state, or 0 if none. If
   * that erasure's entry was never archived, the writer can no longer tell which records to erase from the archive. A
   * normal pack takes this value from its initial log state, and a sparse pack from its final log state.
   */
  readonly forgottenIndex: number;
  /** See `PackSorter.unprovenChunks`. `Catalog.upload` raises the alert, because a worker thread has no observer. */
  readonly unprovenChunks: number;
  /**
   * The epoch and serial number, if a worker thread has already written them into the pack's footer. The upload must
   * then pass this value to `named`.
   */
  readonly name?: RowName;
  readonly named: (name: RowName) => NamedPack;
  /** Closes the pack's temporary file, which makes the body unreadable. Called by `Catalog.upload`. */
  readonly release?: (() => Promise<void>) | undefined;
}

export interface NamedPack {
  readonly key: string;
  readonly row: Row;
  /**
   * For a pack built from the local log, reading the body rereads the log. If the entries have changed, that throws a
   * non-retryable `UNAVAILABLE`, and the pack must be rebuilt.
   */
  readonly body: ObjectBody;
  /** Set if a worker thread can upload the object straight from the log's files. */
  readonly inFiles?: BodyInFiles;
  /**
   * Uploads the object from the worker thread that holds its body, and resolves with true on success. An object that
   * has this function has no `inFiles`.
   */
  readonly putInThread?: (signal: AbortSignal | undefined) => Promise<boolean | undefined>;
  /** Frees the memory that holds a tail object's frames. Must not be called while the object is being uploaded. */
  readonly free?: () => void;
}

/**
 * Describes an object's body without loading its entries: the bytes `before`, then the frames to read from the log's
 * files, then the bytes `after`.
 */
export interface BodyInFiles {
  readonly before: Uint8Array;
  readonly entries: EntriesInFiles;
  /** The checksum of the frames when the object was built (see `checksumOf`). */
  readonly checksum: number;
  readonly sortedChunks: readonly ChunkRange[];
  readonly after: Uint8Array;
}

/**
 * What a worker thread needs to build an object. The name must be chosen up front, because it is stored in the footer,
 * and the thread computes an MD5 that includes the footer.
 */
export interface InThread {
  readonly threads: StoreThreads;
  readonly newName: () => RowName;
  readonly needsMd5: boolean;
}

/** Returns the options for building objects in a worker thread, or undefined if the store does not support threads. */
export function inThreadFor(store: ObjectStore, newName: () => RowName): InThread | undefined {
  const { threads, needsMd5 = false } = store;
  return threads && { threads, newName, needsMd5 };
}

export interface PackOptions extends SpoolOptions {
  /** Whether to compute the body's MD5 digest while building the pack. Set this if the store requires the digest. */
  readonly needsMd5?: boolean | undefined;
  readonly inThread?: InThread | undefined;
  /** If set, the pack is sorted by partition, in chunks of this size. Requires the feature level `SORTED_LEVEL`. */
  readonly sortedChunkBytes?: number | undefined;
  /**
   * Fetches the log state before entry `index` from the archive, if it is stored there. The local log cannot compute
   * its state inside a sparse segment, so this callback is required for a pack to begin or end inside one.
   */
  readonly archivedStateAt?: ((index: number) => Promise<PrefixMarker | undefined>) | undefined;
}

/** Returns `sortedChunkBytes` for a pack that replaces `rows`. The new pack is sorted if any of the old ones is. */
export function chunkBytesLike(rows: readonly RowFacts[]): number | undefined {
  return rows.some(isSorted) ? memoryPlan().sortedChunkBytes : undefined;
}

/**
 * Fetches the log state before entry `fromIndex` from the archive. This is needed when a new pack starts inside a
 * sparse segment, where the local log cannot compute its state. `nextIndex` is the first index after that segment. If
 * the archive does not have the state either, the `DATA_LOSS` error includes that index (see `nextStateIndex`).
 */
export async function archivedStart(
  { archivedStateAt }: PackOptions,
  fromIndex: number,
  nextIndex: number,
): Promise<PrefixMarker> {
  const start = await archivedStateAt?.(fromIndex);
  if (start !== undefined) return start;
  const message = `the log state before entry ${fromIndex} is unknown: that entry's segment has been merged, and the archive has no readable object that ends just before the entry. Restore the missing object from a copy, or use another location`;
  throw new ProglogError("DATA_LOSS", message, { details: { state_index: String(nextIndex) } });
}

/**
 * Given an error from `archivedStart`, returns the next index at which the local log can supply the initial state for a
 * pack. Returns undefined for other errors.
 */
export function nextStateIndex({ details }: ProglogError): number | undefined {
  return details["state_index"] === undefined ? undefined : Number(details["state_index"]);
}

type Chunks = ObjectBody["chunks"];

/** Accumulates statistics over the entries of a pack or tail object. They are written to the object's footer. */
export class EntryFacts {
  readonly erasures: Erasures = new Erasures();
  readonly copied: CopiedRanges = new CopiedRanges();
  after: Cursor;
  logStart = 0;
  featureLevel = 0;
  hasEmptied = false;
  hasSkips = false;
  hasLost = false;
  /** The highest `requiredCommitIndex` stored in any skip entry added so far. */
  skipsCommitIndex = 0;
  logBytes = 0;
  batchBytes = 0;
  defaultBytes = 0;

  constructor(before: Cursor) {
    this.after = before;
  }

  add({ bytes, entries }: Frames): void {
    assert(entries[0]?.index === this.after.index, "the entries of an object have no gaps");
    for (const entry of entries) this.#note(entry);
    this.after = cursorAfter(entries[entries.length - 1] as Entry);
    this.logBytes += bytes.length;
  }

  /**
   * Copies erasures from `end`, the log state after a sparse pack, if they were appended at or after `firstIndex`.
   * Scanning the pack's entries could miss these erasures, because skip entries may have replaced their removal
   * entries.
   */
  addErasuresOf(end: PrefixMarker, firstIndex: number): void {
    for (const erasure of erasuresIn(end.state)) {
      if (erasure.index >= firstIndex) this.erasures.add(erasure);
    }
  }

  #note(entry: Entry): void {
    const { type, payload, index } = entry;
    for (const { batch, origin } of partsIn(entry)) {
      this.#noteBatch(batch);
      if (origin !== undefined) this.copied.add(origin, offsetsOf(batch));
    }
    if (type === ENTRY_TYPE.records) {
      this.defaultBytes += originalBatchBytes(payload);
      this.#noteBatch(payload);
    } else if (type === ENTRY_TYPE.removal) {
      for (const each of decodeRemovals(payload).erasures) this.erasures.add({ ...each, index });
    } else if (type === ENTRY_TYPE.logStart) {
      this.logStart = decodeLogStart(payload).index;
    } else if (type === ENTRY_TYPE.featureLevel) {
      this.featureLevel = getU32(payload, 0);
    } else if (type === ENTRY_TYPE.skip) {
      const { requiredCommitIndex, isLost } = decodeSkip(entry);
      this.hasSkips = true;
      this.hasLost ||= isLost;
      this.skipsCommitIndex = Math.max(this.skipsCommitIndex, requiredCommitIndex);
    }
  }

  #noteBatch(batch: Uint8Array): void {
    if (isEmptiedBatch(batch)) this.hasEmptied = true;
    else this.batchBytes += batch.length;
  }
}

/** Computes a pack's footer and indexes as entries are added. The builder does not keep the entries in memory. */
export class PackBuilder {
  readonly entries: EntryFacts;
  readonly #start: PrefixMarker;
  readonly #side: Uint8Array;
  readonly #indexes: Indexes;
  readonly #sha256 = createHash("sha256");
  readonly #md5: Hash | undefined;
  readonly #sorter: PackSorter | undefined;

  private constructor(start: PrefixMarker, { needsMd5, sortedChunkBytes }: PackOptions) {
    if (sortedChunkBytes !== undefined) {
      this.#sorter = new PackSorter(sortedChunkBytes, (bytes) => this.#hash(bytes));
    }
    this.#md5 = needsMd5 === true ? createHash("md5") : undefined;
    this.entries = new EntryFacts(cursorOfMarker(start));
    this.#start = start;
    this.#side = logWire.encodeMarker(start);
    this.#indexes = new Indexes(start.previousTerm);
  }

  static async after(start: PrefixMarker, options: PackOptions = {}): Promise<PackBuilder> {
    const builder = new PackBuilder(start, options);
    await builder.#hashInSteps(builder.#side);
    return builder;
  }

  add(frames: Frames): void {
    const { entries, positions, bytes } = frames;
    const { logBytes } = this.entries;
    for (let at = 0; at < entries.length; at++) {
      this.#indexes.note(entries[at] as Entry, logBytes + (positions[at] as number));
    }
    this.entries.add(frames);
    if (this.#sorter === undefined) this.#hash(bytes);
    else this.#sorter.add(frames);
  }

  /** The list is complete only after `finish`. */
  get sortedChunks(): readonly ChunkRange[] {
    return this.#sorter?.chunks ?? [];
  }

  /**
   * Completes the pack. `frames` is called for each upload, and must yield the same bytes that were passed to `add`.
   *
   * Passing `end`, the log state after the last entry, makes the pack sparse. It is required if the pack contains skip
   * entries. `requiredCommitIndex` is then raised to at least the highest value stored in those entries.
   */
  async finish(requiredCommitIndex: number, frames: Chunks, end?: PrefixMarker): Promise<Pack> {
    const { entries } = this;
    const after = end === undefined ? entries.after : cursorOfMarker(end);
    assert(end !== undefined || !entries.hasSkips, "a pack with skips has the state after them");
    assert(isSamePlace(after, entries.after), "the state after a pack is that after its entries");
    const start = this.#start;
    if (end !== undefined) entries.addErasuresOf(end, start.firstIndex);
    const side = this.#side;
    const { logBytes } = entries;
    const index = this.#indexes.offsets.encode(logBytes);
    const time = this.#indexes.times.encode(logBytes);
    const parts = await this.#encodeParts(logBytes);
    const copies = entries.copied.encode();
    const sideAfter = end === undefined ? new Uint8Array(0) : logWire.encodeMarker(end);
    const runs = this.#sorter?.end() ?? new Uint8Array(0);
    const { sortedChunks } = this;
    const lastSections = [index, time, parts, copies, sideAfter, runs];
    for (const section of lastSections) await this.#hashInSteps(section);
    const facts: RowFacts = {
      ...countsOf(entries),
      kind: "pack",
      before: cursorOfMarker(start),
      after,
      logStartBefore: start.logStart.index,
      logStartAfter: end?.logStart.index ?? (entries.logStart || start.logStart.index),
      // The log state cannot be computed in the middle of a sparse pack, so a restore must not stop before the pack's
      // last entry.
      requiredCommitIndex:
        end === undefined
          ? requiredCommitIndex
          : Math.max(requiredCommitIndex, entries.skipsCommitIndex, after.index - 1),
      featureLevel: end?.featureLevel ?? (entries.featureLevel || start.featureLevel),
      sectionBytes: {
        side: side.length,
        log: logBytes,
        index: index.length,
        time: time.length,
        parts: parts.length,
        copies: copies.length,
        after: sideAfter.length,
        runs: runs.length,
      },
      sha256: new Uint8Array(this.#sha256.digest()),
    };
    const erased = {
      erasures: entries.erasures.all,
      earlierErasures: erasuresIn(start.state),
      forgottenIndex: forgottenIndexIn((end ?? start).state),
    };
    async function* sections(): AsyncGenerator<Uint8Array> {
      yield* inSteps(side);
      yield* storedFrames(frames(), sortedChunks);
      for (const section of lastSections) yield* inSteps(section);
    }
    const unprovenChunks = this.#sorter?.unprovenChunks ?? 0;
    return { ...prepared(facts, erased, sections, this.#md5), unprovenChunks };
  }

  /** Like `finish`, but reads the frames from `spool`. The returned pack owns the spool, and closes it in `release`. */
  async finishSpooled(
    requiredCommitIndex: number,
    spool: PackSpool,
    end?: PrefixMarker,
  ): Promise<Pack> {
    const pack = await this.finish(requiredCommitIndex, () => spool.chunks(), end);
    return { ...pack, release: () => spool.close() };
  }

  async #encodeParts(logBytes: number): Promise<Uint8Array> {
    const chunks: Uint8Array[] = [];
    const write = (bytes: Uint8Array): Promise<void> => {
      chunks.push(bytes);
      return chunks.length > 2 ? nextTurn() : Promise.resolve();
    };
    await this.#indexes.parts?.write({ write }, logBytes);
    return concatBytes(chunks);
  }

  #hash(bytes: Uint8Array): void {
    this.#sha256.update(bytes);
    this.#md5?.update(bytes);
  }

  async #hashInSteps(bytes: Uint8Array): Promise<void> {
    for (const step of inSteps(bytes)) {
      this.#hash(step);
      if (step.length < bytes.length) await nextTurn();
    }
  }
}

/** Builds a tail object. `chunks` holds its encoded entries, and `entries` holds the statistics about them. */
export function tailObject(
  entries: EntryFacts,
  chunks: readonly Uint8Array[],
  {
    before,
    requiredCommitIndex,
    featureLevel,
  }: Pick<RowFacts, "before" | "requiredCommitIndex" | "featureLevel">,
): Pack {
  assert(!entries.hasSkips, "a tail object has no skips");
  const facts: RowFacts = {
    ...countsOf(entries),
    kind: "tail",
    before,
    logStartBefore: 0,
    logStartAfter: entries.logStart,
    requiredCommitIndex,
    featureLevel,
    sectionBytes: {
      side: 0,
      log: entries.logBytes,
      index: 0,
      time: 0,
      parts: 0,
      copies: 0,
      after: 0,
      runs: 0,
    },
    sha256: new Uint8Array(SHA256_BYTES),
  };
  return prepared(
    facts,
    { erasures: entries.erasures.all, earlierErasures: [], forgottenIndex: 0 },
    () => chunks,
  );
}

function countsOf({ after, erasures, hasLost, batchBytes, defaultBytes }: EntryFacts) {
  return { after, hasLost, erasureCount: erasures.count, batchBytes, defaultBytes };
}

function prepared(
  facts: RowFacts,
  erased: Pick<Pack, "erasures" | "earlierErasures" | "forgottenIndex">,
  sections: Chunks,
  sectionsMd5?: Hash,
): Pack {
  assert(facts.after.index > facts.before.index, "an object has at least one entry");
  const named = ({ epoch, serial }: RowName): NamedPack => {
    const row = { ...facts, epoch, serial };
    const end = encodeRow(row);
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield* sections();
      yield end;
    }
    const md5 = sectionsMd5?.copy().update(end).digest();
    return { key: keyOf(row), row, body: { sizeBytes: objectBytes(row), md5, chunks } };
  };
  return { ...erased, facts, named, unprovenChunks: 0 };
}

/**
 * Updates a running checksum with these frames. Hashing only each frame's length and checksum fields is sufficient,
 * because the frame's own checksum covers the rest.
 */
export function checksumOf({ bytes, positions }: Frames, checksum: number): number {
  const heads = new Uint32Array(2 * positions.length);
  for (const [at, position] of positions.entries()) {
    heads[2 * at] = getU32(bytes, position);
    heads[2 * at + 1] = getU32(bytes, position + 4);
  }
  // Deno's `crc32` takes only bytes.
  return crc32(new Uint8Array(heads.buffer), checksum);
}

/** Returns the bytes of the `log` section as they are stored: `frames`, with each range in `sortedChunks` sorted. */
export function storedFrames(
  frames: ReturnType<Chunks>,
  sortedChunks: readonly ChunkRange[],
): ReturnType<Chunks> {
  async function* sortedInSteps(): AsyncGenerator<Uint8Array> {
    for await (const bytes of sortedAgain(frames, sortedChunks)) yield* inSteps(bytes);
  }
  return sortedChunks.length === 0 ? frames : sortedInSteps();
}

/** Splits `bytes` into subarrays of at most `copyStepBytes`, without copying. */
export function* inSteps(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  for (let at = 0; at < bytes.length; at += logLimits.copyStepBytes) {
    yield bytes.subarray(at, at + logLimits.copyStepBytes);
  }
}
