/** Reads a partition from a sorted segment. It loads and verifies only that partition's runs. */
import { batchEndOffset, hasErasedRecords } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { DiskFile } from "../disk/disk.ts";
import { FENCE_BYTES } from "../format/entry.ts";
import { type PartitionId, withoutTrailer } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { Segment } from "../segment/segment.ts";
import { isIntactRun, type Run, RunCursor, type SortedChunk } from "../sorted/chunk-format.ts";
import { endOf, loadSlice } from "../sorted/restored-frames.ts";
import { type SortedFile, storedBytesOf } from "../sorted/sorted-file.ts";
import { type FoundBatches, foundBatch } from "./found-batches.ts";
import { INDEX_ROWS_MAX, readRows } from "./indexed-reads.ts";
import { clientFlow } from "./reader.ts";

/** Adjacent runs, which one disk call gets. */
interface Load {
  readonly chunk: SortedChunk;
  /** Undefined if the chunk's directory is damaged. */
  readonly runs: readonly Run[] | undefined;
}

/** Adds the batches of an intact run. Returns false if no further batch is wanted. */
export function takeRun(found: FoundBatches, run: Run, bytes: Uint8Array): boolean {
  const { topicId, partition, from, to, batchBytes } = run;
  const { buffer, byteOffset } = bytes;
  const cursor = new RunCursor(run, bytes);
  const fits = from >= found.next && to <= found.limitOffset && batchBytes <= found.roomBytes;
  if (found.joinsBatches && run.isPlain && fits && cursor.next())
    return found.takeJoined(new Uint8Array(buffer, byteOffset, batchBytes), run, cursor);
  while (cursor.next()) {
    const { start, end } = cursor;
    if (batchEndOffset(bytes, start) <= found.next) continue;
    const batch = new Uint8Array(buffer, byteOffset + start, end - start);
    const part = { topicId, partition, batch };
    if (!found.take(foundBatch(hasErasedRecords(batch) ? withoutTrailer(part) : part, cursor)))
      return false;
  }
  return true;
}

/** One read of one segment. The index tells it which chunks to look at, and leads it through plain and damaged ranges. */
export class RunReads {
  readonly #segment: Segment;
  readonly #sorted: SortedFile;
  readonly #id: PartitionId;
  readonly #found: FoundBatches;
  /** The first rows of the read. */
  #rows: readonly PartRow[] = [];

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
    this.#rows = await this.#nextRows();
    for (let position = this.#rows[0]?.position ?? sizeBytes; position < sizeBytes;) {
      const number = frames.numberAt(position);
      const plainEnd = frames.chunks[number]?.position ?? sizeBytes;
      if (plainEnd - position > FENCE_BYTES) await this.#readEntries(position, plainEnd);
      if (!found.wantsMore || plainEnd === sizeBytes) return;
      position = await this.#readChunks(number);
      if (!(found.wantsMore as boolean)) return;
    }
  }

  #nextRows(): Promise<PartRow[]> {
    const { next, expectedBytes } = this.#found;
    const flow = clientFlow(this.#id, expectedBytes);
    return this.#segment.partRows(this.#id, next, INDEX_ROWS_MAX, flow);
  }

  /** False if the index shows that a range has none of the wanted batches. */
  #mayHaveBatches(position: number, endPosition: number): boolean {
    const rows = this.#rows;
    if (rows.length === INDEX_ROWS_MAX && (rows.at(-1) as PartRow).position < endPosition)
      return true;
    return rows.some((row) => reaches(row, position, endPosition));
  }

  async #readEntries(position: number, endPosition: number): Promise<void> {
    if (!this.#mayHaveBatches(position, endPosition)) return;
    const found = this.#found;
    for (let before = -1; found.wantsMore && found.next > before;) {
      before = found.next;
      const rows = (await this.#nextRows()).filter((row) => reaches(row, position, endPosition));
      await readRows(this.#segment, this.#id, found, rows);
      if (rows.length < INDEX_ROWS_MAX - 1) return;
    }
  }

  /** Reads some chunks that follow each other. Returns the position at which the read continues. */
  async #readChunks(first: number): Promise<number> {
    const found = this.#found;
    const flow = clientFlow(this.#id, found.expectedBytes);
    const { loads, endPosition, isLast, loaded } = await this.#segment.withStoredFile(
      async (file) => {
        const plan = await this.#plan(file, first);
        const loading = plan.loads.map((load) => this.#load(file, load));
        await Promise.allSettled(loading);
        return { ...plan, loaded: await Promise.all(loading) };
      },
      flow,
    );
    for (const [at, load] of loads.entries()) {
      if (this.#take(load, loaded[at])) continue;
      this.#sorted.isFlawed = true;
      // The entries show which batches of a damaged run are intact.
      await this.#readEntries(load.chunk.position, endOf(load.chunk));
      return endOf(load.chunk);
    }
    if (isLast && found.batches.length > 0) found.end();
    return endPosition;
  }

  /** A read ends with a whole run if it can, because the next one would load and verify the rest again. */
  async #plan(
    file: DiskFile,
    first: number,
  ): Promise<{ loads: Load[]; endPosition: number; isLast: boolean }> {
    const { chunks } = this.#sorted.frames;
    const { next, limitOffset, batches } = this.#found;
    const loads: Load[] = [];
    let { roomBytes } = this.#found;
    let isEmpty = batches.length === 0;
    let endPosition = (chunks[first] as SortedChunk).position;
    for (const chunk of chunks.slice(first)) {
      if (chunk.position - endPosition > FENCE_BYTES || loads.length === limits.sortedReadsMax)
        break;
      endPosition = endOf(chunk);
      if (!this.#mayHaveBatches(chunk.position, endPosition)) continue;
      const all = await this.#sorted.runsOf(file, chunk, this.#id);
      if (all === undefined)
        return { loads: [...loads, { chunk, runs: all }], endPosition, isLast: false };
      const wanted = all.filter(({ to }) => to > next);
      const runs: Run[] = [];
      for (const run of wanted) {
        if (!isEmpty && (run.batchBytes > roomBytes || run.from >= limitOffset)) break;
        runs.push(run);
        roomBytes -= run.batchBytes;
        isEmpty = false;
      }
      if (runs.length > 0) loads.push({ chunk, runs });
      if (runs.length < wanted.length || roomBytes <= 0)
        return { loads, endPosition, isLast: true };
    }
    return { loads, endPosition, isLast: false };
  }

  async #load(file: DiskFile, { chunk, runs }: Load): Promise<Buffer | undefined> {
    const [first, last] = [runs?.[0], runs?.at(-1)];
    if (first === undefined || last === undefined) return undefined;
    const slice = { from: first.position, to: last.position + last.sizeBytes };
    this.#found.onRead?.(slice.to - slice.from);
    return loadSlice(storedBytesOf(file), chunk, slice);
  }

  /** Returns false if a wanted run is damaged. */
  #take({ runs }: Load, bytes: Buffer | undefined): boolean {
    if (runs === undefined || bytes === undefined) return false;
    let at = 0;
    for (const run of runs) {
      const own = bytes.subarray(at, (at += run.sizeBytes));
      if (!isIntactRun(run, own)) return false;
      if (!takeRun(this.#found, run, own)) break;
    }
    return true;
  }
}

/** Whether the entries of a row can be in a range of the file. */
function reaches(row: PartRow, position: number, endPosition: number): boolean {
  return row.position < endPosition && row.position + baseLimits.indexIntervalBytes > position;
}
