import type { LogStart } from "../format/log-start.ts";
import * as limits from "../limits.ts";
import type { Segment } from "../segment/segment.ts";

/** The facts about a segment that retention uses. */
export interface SegmentFacts extends Pick<Segment, "end"> {
  /** The counted size of its batches of `default`. */
  readonly sizeBytes: number;
}

/**
 * The new log start, or undefined if nothing needs to be deleted. Whole segments are deleted from the head of the log,
 * as long as at least `retentionBytes` remain, or if they are older than `retentionMs`. One pass deletes at most
 * `passCountMax` of them, and nothing above `commitIndex`.
 *
 * Segments with records of other topics are kept: the log start's index stops at `firstNeededIndex`, while the lowest
 * offset of `default` can advance further.
 */
export function planRetention(
  segments: readonly SegmentFacts[],
  start: LogStart,
  now: {
    /** The ages of all closed segments, oldest first. */
    readonly agesMs: readonly number[];
    readonly commitIndex: number;
    /** The first index that a topic needs. */
    readonly firstNeededIndex: number;
  },
): LogStart | undefined {
  const isLeft = ({ end }: SegmentFacts): boolean => end.offset > start.offset;
  const droppable = segments.slice(0, -1);
  let bytes = segments.reduce((sum, each) => sum + (isLeft(each) ? each.sizeBytes : 0), 0);
  let dropped = 0;
  let droppedMax = 0;
  let next: LogStart | undefined;
  for (const [at, segment] of droppable.entries()) {
    if (segment.end.index - 1 > now.commitIndex) break;
    const index = Math.max(start.index, Math.min(segment.end.index, now.firstNeededIndex));
    // Only segments with readable records of `default` count against the pass limit. In other segments, a wrong setting
    // cannot lose data.
    if (isLeft(segment) && segment.end.offset > (segments[at - 1]?.end.offset ?? 0)) {
      droppedMax ||= passCountMax(segments, at);
      if (++dropped > droppedMax) break;
    }
    // The segment's records of `default` are already deleted, and only topics have kept it. The lowest offset must not
    // decrease.
    if (!isLeft(segment)) {
      next = { ...start, index };
      continue;
    }
    bytes -= segment.sizeBytes;
    const tooMuch = start.retentionBytes > 0 && bytes >= start.retentionBytes;
    const tooOld = start.retentionMs > 0 && (now.agesMs[at] ?? 0) > start.retentionMs;
    if (!tooMuch && !tooOld) break;
    next = { ...start, index, offset: segment.end.offset };
  }
  const isNew = next !== undefined && (next.index > start.index || next.offset > start.offset);
  return isNew ? next : undefined;
}

/**
 * How many segments one retention pass may delete, starting at `first`. The base limit is a tenth of all segments, so
 * that a wrong setting can be noticed before the log is empty. With that limit alone, the log would grow to ten times
 * the appends between passes, whatever its retention. So a pass may also delete as many segments as were filled within
 * `retentionCatchUpMs`. They are counted around `first`, because time-based retention must keep up with the past append
 * rate, and at the end of the log, because size-based retention must keep up with the current rate.
 */
export function passCountMax(segments: readonly Pick<Segment, "end">[], first: number): number {
  const countAround = (at: number): number => {
    const timeMs = (segments[at] as Segment).end.appendedAt;
    const isClose = ({ end }: Pick<Segment, "end">): boolean =>
      Math.abs(end.appendedAt - timeMs) <= limits.retentionCatchUpMs;
    return segments.slice(first, -1).filter(isClose).length;
  };
  const { length } = segments;
  return Math.max(dropCountMax(length), countAround(first), countAround(length - 1));
}

/** A tenth of the segments, but at least one. */
export function dropCountMax(segments: number): number {
  return Math.max(1, Math.floor(segments * limits.retentionFractionMax));
}
