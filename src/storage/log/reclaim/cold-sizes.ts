import { DEFAULT_TOPIC_ID } from "#base";
import { frameBytes } from "../format/entry.ts";
import { SKIP_PAYLOAD_BYTES } from "../format/skip-entry.ts";
import { type LogParts, skippableFor } from "../parts.ts";
import { liveRanges } from "../replace/live-ranges.ts";
import type { Segment } from "../segment/segment.ts";
import { liveBlockBytes } from "../sparse/live-entries.ts";
import { EMPTY_BYTES } from "../sparse/plan.ts";
import type { RemovedSegment } from "./removed-segments.ts";

type ColdSizesDeps = Pick<LogParts, "committed" | "segments" | "start">;

/**
 * Estimates how large a cold segment would be after a merge has dropped its removed records. A merge must download the
 * segment from the archive, which is wasteful if it frees little space.
 *
 * The usual estimate compares the topic table snapshots at the segment's start and end. It can be far too low, because
 * the snapshots omit the `default` topic and the framing overhead of sparse segments. A segment with nothing to reclaim
 * could then be downloaded when a server joins the cluster, and again after every restart.
 *
 * This class instead uses the segment's local indexes to add up the byte ranges (*blocks*) that contain live records.
 * In a segment that was just merged, those blocks cover the whole file. The estimate then shows nothing to reclaim, so
 * the segment is not downloaded again.
 */
export class ColdSizes {
  readonly #deps: ColdSizesDeps;
  /**
   * The cached results of `measure`. `key` changes when more of the segment's records are removed, which invalidates
   * the result.
   */
  readonly #measured = new WeakMap<Segment, { readonly key: string; readonly bytes: number }>();

  constructor(deps: ColdSizesDeps) {
    this.#deps = deps;
  }

  /**
   * Estimates the segment's size after a merge from its indexes, without reading entries. The caller has a second
   * estimate, based on topic table snapshots, and uses the larger of the two. If the caller's estimate is reliable for
   * this segment, returns 0.
   */
  async measure({ segment, bytes, keptBytes }: RemovedSegment): Promise<number> {
    const key = `${bytes} ${keptBytes}`;
    let known = this.#measured.get(segment);
    if (known?.key !== key) {
      known = { key, bytes: await this.#measure(segment).finally(() => segment.dropIndexes()) };
      this.#measured.set(segment, known);
    }
    return known.bytes;
  }

  async #measure(segment: Segment): Promise<number> {
    const { segments } = this.#deps;
    const { start, end, sizeBytes, cold } = segment;
    const next = segments.after(segment) as Segment;
    const before = await segment.topicsBefore();
    const after = await next.topicsBefore();
    if (before === undefined || after === undefined) return sizeBytes;
    const span = { start, end, before, after };
    const ranges = await liveRanges(span, skippableFor(this.#deps));
    const { requiredCommitIndex } = await segment.reading(() => segment.abortedRanges());
    const isSparse = requiredCommitIndex > 0 || next.head.followsSparse === true;
    if (!isSparse && ranges[0]?.topicId !== DEFAULT_TOPIC_ID) return 0;
    // An indexed byte range (block) can end with a large entry, and the index does not show whether that entry holds
    // live records. Count such entries only if the segment is already sparse. For other segments, the estimate can be
    // too low and cause a needless download. That happens only once, because the merge makes the segment sparse.
    const { bytes, stretches } = await liveBlockBytes(segment, ranges, isSparse ? Infinity : 0);
    const skips = stretches + (cold?.termRuns.length ?? 0);
    return Math.min(sizeBytes, EMPTY_BYTES + bytes + skips * frameBytes(SKIP_PAYLOAD_BYTES));
  }
}
