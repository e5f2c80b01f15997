/**
 * Rewrites and merges copy a segment in chunks, with two jobs per chunk that can run on worker threads. The first job
 * (`surveyChunk`) verifies the chunk and lists the partitions in it. The main thread then looks up the removals and
 * erasures of those partitions. The second job encodes the new frames without the affected records.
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
  /**
   * Additional ranges of entries to copy, encoded by `stretchRows`. The bytes between the ranges are neither verified
   * nor copied.
   */
  readonly later?: Float64Array | undefined;
}

/**
 * Encodes ranges of entries (stretches) as a flat array for a worker thread. Each range begins at the entry that `row`
 * of the offset index points to, and ends before the entry with index `to`.
 */
export function stretchRows(stretches: readonly { row: IndexRow; to: number }[]): Float64Array {
  const rows = new Float64Array(stretches.length * STRETCH_FIELDS);
  stretches.forEach(({ row, to }, n) =>
    rows.set([row.position, row.index, row.baseOffset, row.term, to], n * STRETCH_FIELDS),
  );
  return rows;
}
const STRETCH_FIELDS = 5;

/**
 * A *stretch* is a range of consecutive entries to copy. For each stretch in the chunk, this yields the bytes from the
 * start of that stretch to the start of the next.
 */
function* stretchesIn(chunk: ChunkToSurvey): Generator<ChunkToSurvey> {
  const { bytes, later = new Float64Array(0) } = chunk;
  const { sizeBytes, salt, position: first } = chunk.start;
  let { start, wanted } = chunk;
  for (let at = 0; at < later.length; at += STRETCH_FIELDS) {
    const [position = 0, index = 0, offset = 0, term = 0, to = 0] = later.subarray(at);
    // If this range of entries overlaps the previous range, leave it for the next chunk. Otherwise some entries would
    // be copied twice.
    if (position <= start.position || index < wanted.to) break;
    yield { bytes: bytes.subarray(start.position - first, position - first), start, wanted };
    start = { sizeBytes, salt, position, cursor: { index, offset, term, appendedAt: 0 } };
    wanted = { from: index, to };
  }
  yield { bytes: bytes.subarray(start.position - first), start, wanted };
}

/**
 * The first of the two worker-thread jobs that copy a chunk. It verifies each range of entries to copy, and moves the
 * range's frames to the front of the buffer. All other bytes are discarded. If a range is incomplete or damaged, the
 * job stops, and leaves that range for the next chunk.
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
      // Move these frames directly behind the frames kept so far. The first range of entries is already at the start of
      // the buffer, and stays in place.
      if (scanned.bytes.byteOffset > chunk.bytes.byteOffset) chunk.bytes.set(scanned.bytes, length);
      length += scanned.bytes.length;
      result = scanned.result;
      to = wanted.to;
      // A single frame can encode many entries whose records were dropped, so the last frame can extend beyond the
      // index `to`. Stop in that case, or the copy job would copy entries that were not examined here. Also stop once
      // the decoded entries take more bytes than the chunk itself.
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

/**
 * The input of the copy job, which encodes a chunk's new frames after `surveyChunk` has verified the chunk. `task`
 * holds the data that is specific to a rewrite or a merge.
 */
export interface ChunkToCopy<Task> extends Chunk {
  readonly wanted: IndexRange;
  readonly excerpt: TableExcerpt;
  /**
   * True if the job runs on the main thread. It must then yield regularly, or a large chunk would block the event loop.
   */
  readonly mustYield: boolean;
  readonly task: Task;
}

interface ChunkCopy<Task, Output> {
  readonly job: Job<ChunkToCopy<Task>, Output>;
  /**
   * Returns the copy job's `task` input. It is called only after the job's removals have been read from the topic
   * table, so a commit index that it reads covers all those removals.
   */
  readonly taskOf: () => Task;
  readonly removed: RemovalRules;
  readonly file: Replacement;
}

/** Runs the copy job on a chunk that `surveyChunk` has verified, and appends the resulting frames to the new file. */
export async function copyChunk<Task, Output extends Chunk>(
  chunks: Chunks,
  { wanted, extents, coverage, hasCompressed }: Survey,
  { job, taskOf, removed, file }: ChunkCopy<Task, Output>,
): Promise<Output> {
  await file.proof.source.addRows(coverage);
  const excerpt = await excerptOf(removed, extents);
  // Erasing a record from a compressed batch requires decompressing it. Run such a job on the main thread, because that
  // is where the memory limit for decompression is enforced.
  const mustYield = hasCompressed && excerpt.ranges.length > 0;
  const inputOf = (bytes: Uint8Array): ChunkToCopy<Task> => {
    return { bytes, wanted, excerpt, mustYield, task: taskOf() };
  };
  const copied = await chunks.run(job, inputOf, mustYield ? sameThread : undefined);
  if (copied.bytes.length > 0) await file.write(copied.bytes);
  return copied;
}

/**
 * Yields the chunk's entries that are to be copied, in groups of about `replacementStepBytes`. The copy job can write a
 * fence after each group.
 */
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
