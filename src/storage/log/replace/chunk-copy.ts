/**
 * Code shared by rewrites and merges, which copy a chunk with two jobs. The first verifies it, and lists its
 * partitions. The event loop then looks up the removals and erasures of those partitions, and the second job writes the
 * new frames.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { sameThread } from "#base";
import type { Entry, Job } from "#base";
import type { IndexRange } from "../cold/source.ts";
import { ENTRY_HEADER_BYTES } from "../format/entry.ts";
import { indexAfter } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import { entriesIn, scanChunk } from "../segment/chunks.ts";
import type { Chunk, Chunks, ChunkToScan, ScannedChunk } from "../segment/chunks.ts";
import type { IndexRow } from "../segment/indexes.ts";
import type { ScanResult } from "../segment/scan.ts";
import type { RemovalRules } from "../topics/removed.ts";
import { Coverage } from "./coverage.ts";
import type { CoverageRows } from "./coverage.ts";
import type { Replacement } from "./replacement.ts";
import { excerptOf, Extents } from "./table-excerpt.ts";
import type { ExtentRows, TableExcerpt } from "./table-excerpt.ts";

export interface Survey extends ScannedChunk {
  readonly wanted: IndexRange;
  readonly extents: ExtentRows;
  readonly coverage: CoverageRows;
  readonly hasCompressed: boolean;
}

export interface ChunkToSurvey extends ChunkToScan {
  /** The entry indexes of the first stretch. A stretch is a range of consecutive entries to copy. */
  readonly wanted: IndexRange;
  /** Further stretches, from `stretchRows`. The bytes between stretches are not verified, and not copied. */
  readonly later?: Float64Array | undefined;
}

/** Encodes stretches for a job. Each begins at a row of the offset index, and ends before the entry index `to`. */
export function stretchRows(stretches: readonly { row: IndexRow; to: number }[]): Float64Array {
  const rows = new Float64Array(stretches.length * STRETCH_FIELDS);
  stretches.forEach(({ row, to }, n) =>
    rows.set([row.position, row.index, row.baseOffset, row.term, to], n * STRETCH_FIELDS),
  );
  return rows;
}
const STRETCH_FIELDS = 5;

/** Splits a chunk into its stretches. The bytes of each stretch extend to the start of the next. */
function* stretchesIn(chunk: ChunkToSurvey): Generator<ChunkToSurvey> {
  const { bytes, later = new Float64Array(0) } = chunk;
  const { sizeBytes, salt, position: first } = chunk.start;
  let { start, wanted } = chunk;
  for (let at = 0; at < later.length; at += STRETCH_FIELDS) {
    const [position = 0, index = 0, offset = 0, term = 0, to = 0] = later.subarray(at);
    // This stretch overlaps the one before, and would repeat entries. It begins the next chunk instead.
    if (position <= start.position || index < wanted.to) break;
    yield { bytes: bytes.subarray(start.position - first, position - first), start, wanted };
    start = { sizeBytes, salt, position, cursor: { index, offset, term, appendedAt: 0 } };
    wanted = { from: index, to };
  }
  yield { bytes: bytes.subarray(start.position - first), start, wanted };
}

/**
 * Verifies the stretches of a chunk, packs their frames together, and trims the chunk to them. Stops early at an
 * incomplete or damaged stretch, so the next chunk begins with that stretch.
 */
export const surveyChunk: Job<ChunkToSurvey, Survey> = {
  name: "log.survey-chunk",
  async run(chunk) {
    const extents = new Extents();
    const coverage = new Coverage();
    const { from } = chunk.wanted;
    let result: ScanResult | undefined;
    let to = from;
    let length = 0;
    let unpackedBytes = 0;
    for (const stretch of stretchesIn(chunk)) {
      const { wanted } = stretch;
      const entries: Entry[] = [];
      const scanned = await scanChunk(stretch, (entry) => {
        if (isIn(entry, wanted)) entries.push(entry);
        return indexAfter(entry) >= wanted.to;
      });
      if (scanned.result === undefined) break;
      for (const entry of entries) {
        extents.add(entry);
        coverage.add(entry);
        unpackedBytes += ENTRY_HEADER_BYTES + entry.payload.length;
      }
      // The first stretch is in its place already.
      if (scanned.bytes.byteOffset > chunk.bytes.byteOffset) chunk.bytes.set(scanned.bytes, length);
      length += scanned.bytes.length;
      result = scanned.result;
      to = wanted.to;
      // Stop if a run of emptied entries extends beyond `to`, where nothing was surveyed, or if unpacking such runs has
      // outgrown the chunk.
      if (result.cursor.index !== to || unpackedBytes > chunk.bytes.length) break;
    }
    return {
      bytes: chunk.bytes.subarray(0, length),
      result,
      wanted: { from, to },
      hasCompressed: extents.hasCompressed,
      extents: extents.rows(),
      coverage: coverage.rows(),
    };
  },
};

function isIn(entry: Entry, { from, to }: IndexRange): boolean {
  return entry.index < to && indexAfter(entry) > from;
}

/** The input of the second job. `task` holds the data that is specific to a rewrite or a merge. */
export interface ChunkToCopy<Task> extends Chunk {
  readonly wanted: IndexRange;
  readonly excerpt: TableExcerpt;
  /** Whether the job runs on the event loop although the chunk may be large. */
  readonly mustYield: boolean;
  readonly task: Task;
}

interface ChunkCopy<Task, Output> {
  readonly job: Job<ChunkToCopy<Task>, Output>;
  /** Called after the excerpt was made. */
  readonly taskOf: () => Task;
  readonly removed: RemovalRules;
  readonly file: Replacement;
}

/** Runs the second job on an intact chunk, and appends its result to the file. */
export async function copyChunk<Task, Output extends Chunk>(
  chunks: Chunks,
  { wanted, extents, coverage, hasCompressed }: Survey,
  { job, taskOf, removed, file }: ChunkCopy<Task, Output>,
): Promise<Output> {
  await file.proof.source.addRows(coverage);
  const excerpt = await excerptOf(removed, extents);
  // An erasure decompresses its batch, so it runs on the main thread, where the memory for decompression is limited.
  const mustYield = hasCompressed && excerpt.ranges.length > 0;
  const inputOf = (bytes: Uint8Array): ChunkToCopy<Task> => {
    return { bytes, wanted, excerpt, mustYield, task: taskOf() };
  };
  const copied = await chunks.run(job, inputOf, mustYield ? sameThread : undefined);
  if (copied.bytes.length > 0) await file.write(copied.bytes);
  return copied;
}

/** For the second job: the wanted entries, in groups after which a writer can put a fence. */
export async function* groupsIn(chunk: ChunkToCopy<unknown>): AsyncGenerator<Entry[], void> {
  let group: Entry[] = [];
  let bytes = 0;
  for (const entry of entriesIn(chunk.bytes)) {
    if (!isIn(entry, chunk.wanted)) continue;
    group.push(entry);
    bytes += ENTRY_HEADER_BYTES + entry.payload.length;
    if (bytes < limits.replacementStepBytes) continue;
    yield group;
    [group, bytes] = [[], 0];
    if (chunk.mustYield) await nextTurn();
  }
  yield group;
}
