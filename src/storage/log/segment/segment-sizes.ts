/**
 * The size of a topic is the size that its batches had when they were appended. Entry headers, fences and control
 * entries belong to no topic. The topic table counts this for named topics, and `Segment.defaultBytes` for `default`.
 */
import { BATCH_OVERHEAD_BYTES, ENTRY_TYPE, originalBatchBytes } from "#base";
import type { Entry } from "#base";
import { ENTRY_HEADER_BYTES, FENCE_BYTES } from "../format/entry.ts";
import type { SideHead } from "../format/side-file.ts";
import type { Segment } from "./segment.ts";

/** The worst-case fence overhead per entry: one fence before its write, and another when the log goes idle. */
export const FENCES_BYTES_MAX: number = 2 * FENCE_BYTES;

/** Returns how many bytes an entry adds to the size of the `default` topic. */
export function defaultBytesOf({ type, payload }: Entry): number {
  return type === ENTRY_TYPE.records ? originalBatchBytes(payload) : 0;
}

/** The sizes of a segment and its contents as originally written, before any rewrite or merge shrank the file. */
export interface SegmentSizes {
  readonly originalBytes: number;
  /** The total payload size of the entries that contain batches of named topics. */
  readonly topicBytes: number;
  /**
   * A low and a high estimate of the size of the `default` topic's batches. Both are exact if `Segment.defaultBytes` is
   * known. Otherwise they also include control entries, so size-based retention of `default` must not use them: it
   * would delete records too early.
   */
  readonly defaultBytesLow: number;
  readonly defaultBytesHigh: number;
  /**
   * About how many bytes of entries rewrites and merges have dropped. It is less than the file has shrunk, because
   * every new file has fewer fences, even if it has all the records.
   */
  readonly droppedBytes: number;
}

/**
 * Computes a segment's original sizes without reading any file. `after` is the next segment's `.side` header. For the
 * active segment, pass the log's current `Control` state instead.
 */
export function sizesOf(
  segment: Pick<Segment, "defaultBytes" | "end" | "head" | "sizeBytes">,
  after: Partial<Pick<SideHead, "previousBytes" | "previousFirstIndex" | "topicBytes">>,
): SegmentSizes {
  const { head, end, sizeBytes } = segment;
  const isLinked = after.previousFirstIndex === head.firstIndex;
  const originalBytes = Math.max(sizeBytes, isLinked ? (after.previousBytes ?? 0) : 0);
  // The difference can be out of range, so it is clamped. Each server keeps its own `topicBytes` total, and a server
  // that joined from the archive may have taken these two values from packs written by different servers.
  const countedBytes = (after.topicBytes ?? 0) - (head.topicBytes ?? 0);
  const topicBytes = Math.max(0, Math.min(originalBytes, countedBytes));
  const records = end.offset - head.nextOffset;
  const entries = end.index - head.firstIndex;
  const exactBytes = records === 0 ? 0 : segment.defaultBytes;
  const restBytes = Math.max(0, originalBytes - topicBytes - entries * ENTRY_HEADER_BYTES);
  const unfencedBytes = Math.max(
    restBytes - entries * FENCES_BYTES_MAX,
    records * BATCH_OVERHEAD_BYTES,
  );
  const defaultBytesLow = exactBytes ?? Math.min(restBytes, unfencedBytes);
  const entryBytes = topicBytes + defaultBytesLow + entries * ENTRY_HEADER_BYTES;
  return {
    originalBytes,
    topicBytes,
    defaultBytesLow,
    defaultBytesHigh: exactBytes ?? restBytes,
    droppedBytes: Math.max(0, Math.min(originalBytes, entryBytes) - sizeBytes),
  };
}
