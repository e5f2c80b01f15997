import type { Job } from "#base";
import { surveyChunk } from "./replace/chunk-copy.ts";
import { rewriteChunk } from "./replace/rewrite.ts";
import { loadPlaces } from "./read/batch-places.ts";
import { scanWindow } from "./read/window-scan.ts";
import { verifyChunk } from "./segment/chunks.ts";
import { indexChunk } from "./replace/replacement.ts";
import { sortChunk } from "./sorted/sort-chunk.ts";
import { mergeChunk } from "./sparse/segment-copy.ts";

/** The steps of the scrub, of rewrites, of merges and of shared reads that `LogOptions.jobs` must be able to run. */
export const LOG_JOBS: readonly Job<never, unknown>[] = [
  verifyChunk,
  surveyChunk,
  rewriteChunk,
  mergeChunk,
  indexChunk,
  sortChunk,
  scanWindow,
  loadPlaces,
];
