/**
 * Reads a partition from a sorted segment. Such a segment consists of *chunks*, within which each partition's batches
 * are stored together as checksummed *runs*. A read loads and verifies only the runs of its own partition.
 */
import { batchEndOffset, handOver, hasErasedRecords } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { DiskFile } from "../disk/disk.ts";
import { FENCE_BYTES } from "../format/entry.ts";
import { type PartitionId, withoutTrailer } from "../format/topic-entry.ts";
import { clientFlow } from "../segment/flows.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { Segment } from "../segment/segment.ts";
import { isIntactRun, type Run, RunCursor, type SortedChunk } from "../sorted/chunk-format.ts";
import { endOf } from "../sorted/restored-frames.ts";
import { type SortedFile, storedBytesOf } from "../sorted/sorted-file.ts";
import { type FoundBatches, foundBatch } from "./found-batches.ts";
import { INDEX_ROWS_MAX, readRows } from "./indexed-reads.ts";

/** The maximum number of sorted chunks from which one read loads a partition's batches concurrently. */
const sortedReadsMax = 16;
/** A read may fall short of the requested size by this fraction, in order to stop at a chunk boundary. */
const sortedPostponedFraction = 1 / 8;

/**
 * How many of a partition's index rows a read loads in order to skip chunks that have no batches of that partition.
 * Loading more would not help: a partition with more index rows than this has batches in most chunks.
 */
const FIRST_ROWS_MAX = 16;

/** Adjacent runs in a chunk, which are loaded with one disk read. */
interface Load {
  readonly chunk: SortedChunk;
  readonly runs: readonly Run[];
  readonly sizeBytes: number;
}

/** The disk reads that are needed to fetch a partition's batches from a sequence of adjacent chunks. */
interface Plan {
  readonly loads: Load[];
  /** The position after the last chunk that the plan has considered. */
  endPosition: number;
  /** Whether these loads reach the read's size or offset limit, so that no later chunk is needed. */
  isLast: boolean;
  /** Set if planning stopped at a chunk whose directory is damaged. That chunk follows the ones in `loads`. */
  damaged?: SortedChunk;
}

/** The bytes of a plan's runs, in the order of the plan. */
interface Loaded {
  readonly bytes: Buffer;
  readonly damagedRuns: ReadonlySet<Run>;
}

/** Adds the batches of an intact run. Returns false if no further batch is wanted. */
export function takeRun(found: FoundBatches, run: Run, bytes: Uint8Array): boolean {
  const { topicId, partition, from, to, batchBytes } = run;
  const { buffer, byteOffset } = bytes;
  const cursor = new RunCursor(run, bytes);
  const fits = from >= found.next && to <= found.limitOffset && batchBytes <= found.remainingBytes;
  if (found.joinsBatches && run.isPlain && fits && cursor.next()) {
    return found.takeJoined(new Uint8Array(buffer, byteOffset, batchBytes), run, cursor);
  }
  while (cursor.next()) {
    const { start, end } = cursor;
    if (batchEndOffset(bytes, start) <= found.next) continue;
    const batch = new Uint8Array(buffer, byteOffset + start, end - start);
    const part = { topicId, partition, batch };
    if (!found.take(foundBatch(hasErasedRecords(batch) ? withoutTrailer(part) : part, cursor))) {
      return false;
    }
  }
  return true;
}

/**
 * One read of a partition from one sorted segment. Each chunk has a directory that lists its runs. The segment's index
 * is used to decide which directories to load, and to find batches in unsorted or damaged parts of the file. Once the
 * directories are cached, reading intact chunks needs no index, and loads only the partition's runs.
 */
export class RunReads {
  readonly #segment: Segment;
  readonly #sorted: SortedFile;
  readonly #id: PartitionId;
  readonly #found: FoundBatches;
  /** The partition's next index rows, loaded on first use. */
  #rows: readonly PartRow[] | undefined;

  constructor(segment: Segment, sorted: SortedFile, id: PartitionId, found: FoundBatches) {
    this.#segment = segment;
    this.#sorted = sorted;
    this.#id = id;
    this.#found = found;
  }

  async read(): Promise<void> {
    const { frames } = this.#sorted;
    const { sizeBytes } = this.#segment;
    const found = this.#found;
    for (let position = 0; position < sizeBytes;) {
      const number = frames.numberAt(position);
      const plainEnd = frames.chunks[number]?.position ?? sizeBytes;
      if (plainEnd - position > FENCE_BYTES) await this.#readEntries(position, plainEnd);
      if (!found.wantsMore || plainEnd === sizeBytes) return;
      position = await this.#readChunks(number);
      if (!(found.wantsMore as boolean)) return;
    }
  }

  #nextRows(countMax: number): Promise<PartRow[]> {
    const { next, expectedBytes } = this.#found;
    const flow = clientFlow(this.#id, expectedBytes);
    return this.#segment.partRows(this.#id, next, countMax, flow);
  }

  /** Whether this byte range of the file may contain wanted batches. Returns false only if the index rules that out. */
  async #mayHaveBatches(position: number, endPosition: number): Promise<boolean> {
    const rows = (this.#rows ??= await this.#nextRows(FIRST_ROWS_MAX));
    if (rows.length === FIRST_ROWS_MAX && (rows.at(-1) as PartRow).position < endPosition) {
      return true;
    }
    return rows.some((row) => reaches(row, position, endPosition));
  }

  async #readEntries(position: number, endPosition: number): Promise<void> {
    if (!(await this.#mayHaveBatches(position, endPosition))) return;
    const found = this.#found;
    for (let before = -1; found.wantsMore && found.next > before;) {
      before = found.next;
      const rows = (await this.#nextRows(INDEX_ROWS_MAX)).filter((row) =>
        reaches(row, position, endPosition),
      );
      await readRows(this.#segment, this.#id, found, rows);
      if (rows.length < INDEX_ROWS_MAX - 1) return;
    }
  }

  /**
   * Reads from adjacent sorted chunks, starting with chunk number `first`. Returns the file position to continue at.
   */
  async #readChunks(first: number): Promise<number> {
    const found = this.#found;
    const load = async (file: DiskFile): Promise<[Plan, Loaded]> => {
      const plan = await this.#plan(file, first);
      return [plan, await this.#load(file, plan.loads)];
    };
    const flow = clientFlow(this.#id, found.expectedBytes);
    const [plan, loaded] = await this.#segment.withStoredFile(load, flow);
    const damaged = this.#take(plan, loaded);
    if (damaged !== undefined) {
      this.#sorted.noteDamage();
      // Fall back to reading entry by entry, which shows which batches of the damaged run are intact.
      await this.#readEntries(damaged.position, endOf(damaged));
      return endOf(damaged);
    }
    if (plan.isLast && found.batches.length > 0) found.end();
    return plan.endPosition;
  }

  /**
   * Chooses the runs to load, starting with chunk number `first`. If possible, it includes only runs that fit into the
   * result completely. Otherwise the next read would have to load and verify the same run again.
   */
  async #plan(file: DiskFile, first: number): Promise<Plan> {
    const { chunks } = this.#sorted.frames;
    const { next, limitOffset, batches, expectedBytes } = this.#found;
    const { position } = chunks[first] as SortedChunk;
    const plan: Plan = { loads: [], endPosition: position, isLast: false };
    let { remainingBytes } = this.#found;
    let isEmpty = batches.length === 0;
    for (const chunk of chunks.slice(first)) {
      const follows = chunk.position - plan.endPosition <= FENCE_BYTES;
      if (!follows || plan.isLast || plan.loads.length === sortedReadsMax) break;
      plan.endPosition = endOf(chunk);
      const all = this.#sorted.cachedRunsOf(chunk, this.#id) ?? (await this.#findRuns(file, chunk));
      if (all === undefined) return { ...plan, damaged: chunk };
      const wanted = all.filter(({ to }) => to > next);
      const runs: Run[] = [];
      const wasEmpty = isEmpty;
      for (const run of wanted) {
        if (!isEmpty && (run.batchBytes > remainingBytes || run.from >= limitOffset)) break;
        runs.push(run);
        remainingBytes -= run.batchBytes;
        isEmpty = false;
      }
      const sizeBytes = runs.reduce((sum, run) => sum + run.sizeBytes, 0);
      const rest = wanted[runs.length];
      plan.isLast = rest !== undefined || remainingBytes <= 0;
      // If the result has room for only a small part of the partition's data in this chunk, leave the whole chunk for
      // the next read. Splitting the chunk between two reads would cost two disk calls instead of one.
      const isSplit = rest !== undefined && rest.from < limitOffset;
      if (isSplit && !wasEmpty && sizeBytes < expectedBytes * sortedPostponedFraction) break;
      if (runs.length > 0) plan.loads.push({ chunk, runs, sizeBytes });
    }
    return plan;
  }

  /** The partition's runs in a chunk. Returns undefined if the chunk's directory is needed but damaged. */
  async #findRuns(file: DiskFile, chunk: SortedChunk): Promise<Run[] | undefined> {
    const isNeeded = await this.#mayHaveBatches(chunk.position, endOf(chunk));
    return isNeeded ? this.#sorted.loadRunsOf(file, chunk, this.#id) : [];
  }

  /**
   * Reads the runs of all loads into one buffer. Each load is verified when it arrives, while the disk works on the
   * later ones. Bytes beyond the end of a truncated file are filled with zeros.
   */
  async #load(file: DiskFile, loads: readonly Load[]): Promise<Loaded> {
    const bytes = Buffer.allocUnsafeSlow(loads.reduce((sum, load) => sum + load.sizeBytes, 0));
    if (this.#found.joinsBatches) handOver(bytes);
    if (bytes.length > 0) this.#found.onRead?.(bytes.length);
    const stored = storedBytesOf(file);
    const damagedRuns = new Set<Run>();
    let end = 0;
    const reads = loads.map(async ({ chunk, runs, sizeBytes }) => {
      const into = bytes.subarray(end, (end += sizeBytes));
      const count = await stored.read(into, chunk.position + (runs[0] as Run).position);
      if (count < sizeBytes) into.fill(0, count);
      let at = 0;
      for (const run of runs) {
        if (!isIntactRun(run, into.subarray(at, (at += run.sizeBytes)))) damagedRuns.add(run);
      }
    });
    // Wait for all reads even if one fails, because the caller then closes the file.
    await Promise.allSettled(reads);
    await Promise.all(reads);
    return { bytes, damagedRuns };
  }

  /** Adds the batches of the loaded runs. Returns the first chunk with a damaged run or directory, if any. */
  #take(plan: Plan, { bytes, damagedRuns }: Loaded): SortedChunk | undefined {
    let at = 0;
    for (const { chunk, runs } of plan.loads) {
      for (const run of runs) {
        if (damagedRuns.has(run)) return chunk;
        if (!takeRun(this.#found, run, bytes.subarray(at, (at += run.sizeBytes)))) return undefined;
      }
    }
    return plan.damaged;
  }
}

/**
 * Whether an entry that an index row covers can start in this byte range. A row covers the entries that start within
 * `indexIntervalBytes` of its position.
 */
function reaches(row: PartRow, position: number, endPosition: number): boolean {
  return row.position < endPosition && row.position + baseLimits.indexIntervalBytes > position;
}
