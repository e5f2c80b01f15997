import { encodeConsumeBatchResponse } from "#api/codecs";
import {
  assert,
  batchBaseOffset,
  batchEndOffset,
  batchHasGaps,
  firstIndexWhere,
  readBatchHeader,
  RecordCursor,
} from "#base";
import { memoryPlan } from "#memory";
import type { PartitionReader } from "../topics.ts";
import type { RecordEncoding } from "./large-read.ts";

/**
 * The encoding of committed records for one protocol. Streams share encoded chunks only if they use
 * the same format object.
 */
export type TailFormat = RecordFormat | BatchFormat;

/** One chunk per record. All readers get the same bytes. */
export interface RecordFormat extends RecordEncoding<Buffer> {
  readonly kind: "records";
}

/** Whole batches, as `ConsumeBatchResponse`s. */
export interface BatchFormat {
  readonly kind: "batches";
}

export const BATCHES: BatchFormat = Object.freeze({ kind: "batches" });

/** Consecutive batches as they were read, and the decompressed contents of the compressed ones. */
export interface Run {
  readonly batches: readonly Uint8Array[];
  readonly inflated: ReadonlyMap<Uint8Array, Uint8Array> | undefined;
  /**
   * Set if `batches` contains a single batch that is too large for a page. That batch has not been decompressed, and
   * must be read through `LargeBatches`.
   */
  readonly isLarge?: boolean;
  /** Set if the batches have passed through `cutRun`, which splits the first batch at the stream's read offset. */
  readonly isCut?: boolean;
}

/**
 * The encoded chunks of a range of offsets. A chunk is created for the first stream that needs it,
 * and kept for the others.
 */
export interface Page {
  readonly startOffset: number;
  readonly endOffset: number;
  /** The approximate memory use of the page. It increases as encoded chunks are cached. */
  readonly bytes: number;
  /**
   * The first chunk at or after an offset within the page; undefined if the rest of the page has no records. With
   * `keep`, the chunk is cached for other streams.
   */
  chunkAt(offset: number, keep: boolean): Buffer | undefined;
  /** The offset after the chunk that `chunkAt(offset)` returns, or the end of the page if there is no such chunk. */
  after(offset: number): number;
}

/** The memory of a Buffer object without its bytes, approximately. */
const CHUNK_OVERHEAD_BYTES = 128;

export function firstOffset(run: Run): number {
  const first = run.batches[0];
  assert(first !== undefined, "a read below the stable offset returns a batch");
  return readBatchHeader(first).baseOffset;
}

export class RecordPage implements Page {
  readonly startOffset: number;
  readonly endOffset: number;
  bytes = 0;
  readonly #format: RecordFormat;
  readonly #run: Run;
  readonly #ends: number[];
  readonly #hasGaps: boolean;
  /** For each batch with offset gaps, the offsets that do have a record. Indexed like `#run.batches`. */
  readonly #offsets: (readonly number[] | undefined)[] = [];
  readonly #cursor: RecordCursor;
  /** `#batch` is the index of the batch that the cursor is in. `#position` is the next offset that it will read. */
  #batch = 0;
  #position = -1;
  #term = 0;
  /** The cached chunks by offset. This is a map, because a page with gaps can have far more offsets than records. */
  #chunks: Map<number, Buffer> | undefined;

  constructor(format: RecordFormat, run: Run) {
    this.#format = format;
    this.#run = run;
    this.#ends = run.batches.map((batch) => batchEndOffset(batch));
    this.startOffset = firstOffset(run);
    this.endOffset = this.#ends[this.#ends.length - 1] as number;
    for (const batch of run.batches) this.bytes += batch.length;
    for (const inflated of run.inflated?.values() ?? []) this.bytes += inflated.length;
    this.#hasGaps = run.batches.some(batchHasGaps);
    this.#cursor = new RecordCursor({ inflate: () => this.#inflated(this.#batch) });
  }

  chunkAt(from: number, keep: boolean): Buffer | undefined {
    const offset = this.#recordFrom(from);
    if (offset >= this.endOffset) return undefined;
    const known = this.#chunks?.get(offset);
    if (known !== undefined) return known;
    this.#seek(offset);
    assert(this.#cursor.next(), "a batch has as many records as its header says");
    this.#position = this.#recordFrom(offset + 1);
    const chunk = this.#format.encode(this.#cursor, this.#term);
    if (keep) {
      (this.#chunks ??= new Map()).set(offset, chunk);
      this.bytes += chunk.length + CHUNK_OVERHEAD_BYTES;
    }
    return chunk;
  }

  after(offset: number): number {
    return Math.min(this.#recordFrom(offset) + 1, this.endOffset);
  }

  /** The offset of the first record at or after `offset`; the end of the page if there is none. */
  #recordFrom(offset: number): number {
    if (!this.#hasGaps) return offset;
    for (let index = countBelow(this.#ends, offset + 1); index < this.#ends.length; index++) {
      const batch = this.#run.batches[index] as Uint8Array;
      if (!batchHasGaps(batch)) return Math.max(offset, batchBaseOffset(batch));
      const offsets = (this.#offsets[index] ??= this.#offsetsIn(index));
      const found = offsets[countBelow(offsets, offset)];
      if (found !== undefined) return found;
    }
    return this.endOffset;
  }

  #offsetsIn(index: number): number[] {
    const offsets: number[] = [];
    const cursor = new RecordCursor({ inflate: () => this.#inflated(index) });
    cursor.open(this.#run.batches[index] as Uint8Array);
    while (cursor.next()) offsets.push(cursor.offset);
    return offsets;
  }

  #inflated(index: number): Uint8Array {
    const inflated = this.#run.inflated?.get(this.#run.batches[index] as Uint8Array);
    assert(inflated !== undefined, "compressed batches are decompressed before the page is made");
    return inflated;
  }

  #seek(offset: number): void {
    if (offset === this.#position && offset < (this.#ends[this.#batch] as number)) return;
    let index = offset === this.#position ? this.#batch + 1 : 0;
    while (offset >= (this.#ends[index] as number)) index += 1;
    this.#batch = index;
    const batch = this.#run.batches[index];
    assert(batch !== undefined, "the offset is within the page");
    this.#term = this.#cursor.open(batch).leaderEpoch;
    this.#cursor.skipTo(offset);
  }
}

/** How many of the ascending numbers are below `limit`. */
function countBelow(numbers: readonly number[], limit: number): number {
  return firstIndexWhere(numbers.length, (at) => (numbers[at] as number) >= limit);
}

/** One chunk with all batches of a run. */
export class BatchPage implements Page {
  readonly startOffset: number;
  readonly endOffset: number;
  readonly bytes: number;
  readonly #chunk: Buffer;

  constructor(
    batches: readonly Uint8Array[],
    offset: number,
    {
      highWatermark,
      topicId,
      partition,
    }: Pick<PartitionReader, "highWatermark" | "topicId" | "partition">,
  ) {
    const last = batches[batches.length - 1];
    assert(last !== undefined, "a read below the stable offset returns a batch");
    this.startOffset = offset;
    this.endOffset = batchEndOffset(last);
    this.#chunk = encodeConsumeBatchResponse(batches, highWatermark, topicId, partition);
    this.bytes = this.#chunk.length + CHUNK_OVERHEAD_BYTES;
  }

  chunkAt(): Buffer {
    return this.#chunk;
  }

  after(): number {
    return this.endOffset;
  }
}

/** Returns the leading batches, up to and including the one that reaches the `records` or `bytes` limit. */
export function trimBatches(
  batches: readonly Uint8Array[],
  offset: number,
  records: number,
  bytes: number,
): readonly Uint8Array[] {
  let total = 0;
  for (const [index, batch] of batches.entries()) {
    total += batch.length;
    if (total >= bytes || batchEndOffset(batch) - offset >= records) {
      return batches.slice(0, index + 1);
    }
  }
  return batches;
}

interface KeptPage {
  readonly cache: PageCache;
  readonly page: Page;
  readonly bytes: number;
}

/** The pages of all caches, least recently used first. */
export class KeptPages {
  readonly all: Set<KeptPage> = new Set();
  bytes: number = 0;
}

/**
 * An LRU cache of one partition's pages, keyed by their first offset. All caches share a total limit of
 * `pageCacheBytes`. The limit is exceeded only if a single page is larger than that.
 */
export class PageCache {
  readonly #pages = new Map<number, KeptPage>();
  readonly #kept: KeptPages;
  readonly #version: () => unknown;
  #seen: unknown;

  /** `version` must return a new value whenever the log replaces stored batches. The cache then drops all its pages. */
  constructor(kept: KeptPages, version: () => unknown = () => undefined) {
    this.#kept = kept;
    this.#version = version;
    this.#seen = version();
  }

  /** Returns the cached page that starts at the offset `key`, but only if that page contains `offset`. */
  find(key: number, offset: number): Page | undefined {
    this.#dropOld();
    const page = this.#pages.get(key)?.page;
    return page !== undefined && offset >= page.startOffset && offset < page.endOffset
      ? page
      : undefined;
  }

  /** Marks the page as the most recently used, and updates its size. */
  keep(page: Page): void {
    this.#dropOld();
    this.#remove(page.startOffset);
    const kept = { cache: this, page, bytes: page.bytes };
    this.#pages.set(page.startOffset, kept);
    this.#kept.all.add(kept);
    this.#kept.bytes += kept.bytes;
    for (const oldest of this.#kept.all) {
      if (this.#kept.bytes <= memoryPlan().pageCacheBytes || this.#kept.all.size === 1) return;
      oldest.cache.#remove(oldest.page.startOffset);
    }
  }

  clear(): void {
    for (const key of [...this.#pages.keys()]) this.#remove(key);
  }

  #dropOld(): void {
    const version = this.#version();
    if (version === this.#seen) return;
    this.#seen = version;
    this.clear();
  }

  #remove(key: number): void {
    const kept = this.#pages.get(key);
    if (kept === undefined) return;
    this.#pages.delete(key);
    this.#kept.all.delete(kept);
    this.#kept.bytes -= kept.bytes;
  }
}
