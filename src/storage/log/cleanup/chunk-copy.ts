/**
 * What rewrites and merges share. They copy a chunk with two jobs. The first verifies it, and names its partitions.
 * The event loop then looks up what is removed and erased in these, and the second job writes the new frames.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { sameThread } from "#base";
import type { Entry, Job } from "#base";
import { ENTRY_HEADER_BYTES } from "../format/entry.ts";
import { indexAfter } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import { entriesIn, scanChunk } from "../segment/chunks.ts";
import type { Chunk, Chunks, ChunkToScan, ScannedChunk } from "../segment/chunks.ts";
import { Coverage } from "../sparse/coverage.ts";
import type { CoverageRows } from "../sparse/coverage.ts";
import type { RemovalRules } from "./reclaimable.ts";
import { excerptOf, Extents } from "./table-excerpt.ts";
import type { ExtentRows, TableExcerpt } from "./table-excerpt.ts";

/** The entries from the index `from` up to but not including `to`. */
export interface IndexRange {
  readonly from: number;
  readonly to: number;
}

export interface Survey extends ScannedChunk {
  readonly wanted: IndexRange;
  readonly extents: ExtentRows;
  readonly coverage: CoverageRows;
  readonly hasCompressed: boolean;
}

/** Ends the chunk after the wanted entries. */
export const surveyChunk: Job<ChunkToScan & { readonly wanted: IndexRange }, Survey> = {
  name: "log.survey-chunk",
  async run(chunk) {
    const { wanted } = chunk;
    const [extents, coverage] = [new Extents(), new Coverage()];
    const { bytes, result } = await scanChunk(chunk, (entry) => {
      if (isIn(entry, wanted)) {
        extents.add(entry);
        coverage.add(entry);
      }
      return indexAfter(entry) >= wanted.to;
    });
    const { hasCompressed } = extents;
    const rows = { extents: extents.rows(), coverage: coverage.rows() };
    return { bytes, result, wanted, hasCompressed, ...rows };
  },
};

function isIn(entry: Entry, { from, to }: IndexRange): boolean {
  return entry.index < to && indexAfter(entry) > from;
}

/** The input of the second job. `task` is what only a rewrite or only a merge needs. */
export interface ChunkToCopy<Task> extends Chunk {
  readonly wanted: IndexRange;
  readonly excerpt: TableExcerpt;
  /** Whether the job runs on the event loop although the chunk may be large. */
  readonly mustYield: boolean;
  readonly task: Task;
}

/** Runs the second job on a chunk that is intact. */
export function copyChunk<Task, Output extends Chunk>(
  chunks: Chunks,
  { wanted, extents, hasCompressed }: Survey,
  {
    job,
    task,
    removed,
  }: { job: Job<ChunkToCopy<Task>, Output>; task: Task; removed: RemovalRules },
): Promise<Output> {
  const excerpt = excerptOf(removed, extents);
  // An erasure inflates its batch, and the limits on the memory for that are those of the main thread.
  const mustYield = hasCompressed && excerpt.ranges.length > 0;
  const inputOf = (bytes: Uint8Array): ChunkToCopy<Task> => {
    return { bytes, wanted, excerpt, mustYield, task };
  };
  return chunks.run(job, inputOf, mustYield ? sameThread : undefined);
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
