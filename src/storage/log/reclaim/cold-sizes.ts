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
 * Estimates from a cold segment's indexes how large it would be after a merge, to avoid downloads that free little.
 *
 * The usual estimate compares the topic tables before and after the segment. These count neither the framing overhead
 * of a sparse segment nor the bytes of the `default` topic. A segment whose records are all live can therefore look
 * mostly removed, and a server would download it after every restart, or after joining the cluster.
 *
 * This class instead adds up the indexed byte ranges (blocks) that contain live records, which gives an upper bound on
 * the merged size. In an already merged segment, these ranges cover the whole file, so it is not downloaded again.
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
   * Estimates the segment's size after a merge, without reading entries. The caller uses the larger of this and the
   * estimate from the topic tables. Returns 0 if that other estimate is reliable.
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
    // For a segment that is not sparse yet, assume that a large entry at the end of a block belongs to another
    // partition. If that underestimates the size, it costs only one download, because the merged segment is sparse.
    const { bytes, stretches } = await liveBlockBytes(segment, ranges, isSparse ? Infinity : 0);
    const skips = stretches + (cold?.termRuns.length ?? 0);
    return Math.min(sizeBytes, EMPTY_BYTES + bytes + skips * frameBytes(SKIP_PAYLOAD_BYTES));
  }
}
