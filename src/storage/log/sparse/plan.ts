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
  /** The times of the entry before it and of its last entry, in ms since 1970. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface MergeRule {
  readonly segmentBytesMax: number;
  /** The time of the newest entry, if the result may become cold. */
  readonly newestMs: number | undefined;
  /** The free disk space for a result. Default: unlimited. */
  readonly availableBytes?: number;
}

export interface MergeEstimate {
  readonly sizeBytes: number;
  /** The estimated sizes of the segment's removed batches and of its live batches. */
  readonly removedBytes: number;
  readonly keptBytes: number;
  /** For the result of a merge: `keptBytes` at that time. */
  readonly mergedBytes: number | undefined;
}

/**
 * Estimates the size of a segment after a merge. The states count only batches, so entries without batches and runs of
 * emptied entries are noticed only when a file is far larger than its live batches. But a merged file with many terms
 * looks the same. So the result of a merge is compared with its own live bytes at the time of that merge, or it would
 * be merged again and again.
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
 * The merges to make, each of consecutive candidates. Candidates are in the order of the log, and have gaps
 * where segments must stay as they are.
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
 * The longest merge that begins with the first candidate.
 *
 * A segment that is not worth a merge of its own is copied only into a result with `mergeGrowthMin` times its
 * bytes. A byte is then copied only a few times in its life, however many small neighbours arrive. Below
 * `mergeSmallBytes`, a copy costs less than another set of files, unless it needs a download.
 *
 * If the next candidate does not fit, waiting cannot make the result larger, and `mergeFullGrowthMin` is enough.
 * Otherwise segments that are a quarter full would stay so forever.
 *
 * Small cold segments between two empty ones need no growth. Otherwise each could keep an empty neighbour, which
 * doubles the files. An empty neighbour on just one side is not enough: retention empties another segment there each
 * time it advances, and each would trigger another download.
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
    // Retention treats a longer time between the ends of two segments as a clock error, and does not count it.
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

/** Limits a merge's time span. Cold records expire with their whole segment, so the oldest expire late by that span. */
function spansTooLong(
  fromMs: number | undefined,
  { toMs }: MergeCandidate,
  { newestMs }: MergeRule,
): boolean {
  if (fromMs === undefined || newestMs === undefined) return false;
  const ageMs = newestMs - toMs;
  return toMs - fromMs > Math.max(limits.mergeSpanMsMin, ageMs * limits.mergeSpanFractionMax);
}
