/** Decides which neighbouring segments to merge. It uses no clock and does no I/O. */
import { FENCE_BYTES, frameBytes } from "../format/entry.ts";
import { SKIP_PAYLOAD_BYTES } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";

/** The file size of a sparse segment without records. */
export const EMPTY_BYTES: number = 2 * FENCE_BYTES + frameBytes(SKIP_PAYLOAD_BYTES);

export interface MergeCandidate {
  readonly firstIndex: number;
  readonly endIndex: number;
  readonly sizeBytes: number;
  /** The estimated bytes that the segment would add to a merged file; 0 if it has no live records. */
  readonly liveBytes: number;
  /** Whether a merge of this segment alone would free enough space. */
  readonly isWorthAlone: boolean;
  readonly isCold: boolean;
  /** The append times of the last entry before the segment and of the segment's own last entry, in ms since 1970. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface MergeRule {
  readonly segmentBytesMax: number;
  /** The append time of the log's newest entry. Undefined if the merged segment will never be evicted. */
  readonly newestMs: number | undefined;
  /** The free disk space for a result. Default: unlimited. */
  readonly availableBytes?: number;
}

export interface MergeEstimate {
  readonly sizeBytes: number;
  /** The estimated sizes of the segment's removed batches and of its live batches. */
  readonly removedBytes: number;
  readonly keptBytes: number;
  /** If a merge produced this segment, its `keptBytes` at the time of that merge. Otherwise undefined. */
  readonly mergedBytes: number | undefined;
}

/**
 * Estimates the size of a segment after a merge.
 *
 * The byte counts in the log state cover only batches. A merge also drops entries without batches and entries that are
 * already emptied. To account for these, the estimate is capped at a multiple of the live bytes.
 *
 * That cap is wrong for an already merged file, which needs a skip entry per term and so can stay far larger than its
 * live batches. It would be merged again endlessly. Such a file is instead assumed to shrink in proportion to the live
 * bytes removed since its merge.
 */
export function resultBytesOf(estimate: MergeEstimate): number {
  const { sizeBytes, removedBytes, keptBytes, mergedBytes } = estimate;
  if (mergedBytes !== undefined) {
    return keptBytes < mergedBytes ? (sizeBytes * keptBytes) / mergedBytes : sizeBytes;
  }
  const framedBytes = EMPTY_BYTES + keptBytes * limits.mergeFramedRatioMax;
  return Math.min(sizeBytes, Math.max(keptBytes, sizeBytes - removedBytes), framedBytes);
}

/**
 * Returns the input segments of each merge to run. `candidates` must be in log order, and omits the segments that must
 * not be rewritten. Only segments that are adjacent in the log are merged together.
 */
export function planMerges<T extends MergeCandidate>(
  candidates: readonly T[],
  rule: MergeRule,
): T[][] {
  const merges: T[][] = [];
  for (let at = 0; at < candidates.length;) {
    const inputs = longestFrom(candidates.slice(at, at + limits.mergeInputsMax), rule);
    if (inputs.length > 0) merges.push(inputs);
    at += Math.max(1, inputs.length);
  }
  return merges;
}

/**
 * Returns the inputs of the longest worthwhile merge that begins with the first candidate.
 *
 * To limit write amplification, a segment that is not worth rewriting alone is merged only if the result has at least
 * `mergeGrowthMin` times its live bytes. Each byte is then rewritten only a few times, however many small segments
 * follow. There are three exceptions:
 *
 * - If the result is smaller than `mergeSmallBytes`, rewriting costs less than keeping another set of segment files.
 *   The growth rule then applies only to cold segments, which must be downloaded.
 * - If adding the next candidate would exceed the maximum segment size, waiting cannot produce a larger result. The
 *   lower factor `mergeFullGrowthMin` then applies, or segments that are a quarter full would never be merged.
 * - Small cold segments between two segments without live records are exempt. Otherwise each could keep an empty
 *   neighbour forever, doubling the number of files. One empty neighbour is not enough: retention keeps emptying more
 *   segments on that side, and each would trigger another download.
 */
function longestFrom<T extends MergeCandidate>(candidates: readonly T[], rule: MergeRule): T[] {
  let count = 0;
  let countIfFull = 0;
  let totalBytes = 0;
  const largest = { anyBytes: 0, coldBytes: 0 };
  let fromMs: number | undefined;
  for (const [at, each] of candidates.entries()) {
    const { liveBytes, isWorthAlone, isCold } = each;
    if (at > 0 && candidates[at - 1]?.endIndex !== each.firstIndex) break;
    totalBytes += liveBytes;
    if (liveBytes > 0) fromMs ??= each.fromMs;
    if (at > 0 && totalBytes > rule.segmentBytesMax) return candidates.slice(0, countIfFull);
    if (
      at > 0 &&
      totalBytes > (rule.availableBytes ?? Infinity) * limits.mergeFreeSpaceFractionMax
    ) {
      break;
    }
    if (at > 0 && spansTooLong(fromMs, each, rule)) break;
    // Do not let one segment cover more than `clockErrorMsMin`. Retention would treat that interval as a clock error,
    // and leave it out when computing the age of segments.
    if (at > 0 && each.toMs - (candidates[0] as T).fromMs > limits.clockErrorMsMin) break;
    if (!isWorthAlone) largest.anyBytes = Math.max(largest.anyBytes, liveBytes);
    if (!isWorthAlone && isCold) largest.coldBytes = Math.max(largest.coldBytes, liveBytes);
    const copiedBytes = totalBytes < limits.mergeSmallBytes ? largest.coldBytes : largest.anyBytes;
    if (at === 0 && !isWorthAlone) continue;
    const isEnclosed = candidates[0]?.liveBytes === 0 && liveBytes === 0;
    const neededBytes = isEnclosed && totalBytes < limits.mergeSmallBytes ? 0 : copiedBytes;
    if (totalBytes >= limits.mergeGrowthMin * neededBytes) count = at + 1;
    if (totalBytes >= limits.mergeFullGrowthMin * neededBytes) countIfFull = at + 1;
  }
  return candidates.slice(0, count);
}

/**
 * Whether the merged segment would cover too long a period. Retention deletes cold records only with their whole
 * segment, so the oldest records would outlive their retention period by that much.
 */
function spansTooLong(
  fromMs: number | undefined,
  { toMs }: MergeCandidate,
  { newestMs }: MergeRule,
): boolean {
  if (fromMs === undefined || newestMs === undefined) return false;
  const ageMs = newestMs - toMs;
  return toMs - fromMs > Math.max(limits.mergeSpanMsMin, ageMs * limits.mergeSpanFractionMax);
}
