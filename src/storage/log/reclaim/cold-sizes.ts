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
 * Checks from the indexes whether the merge of a cold segment frees as much as the topic tables before and after it
 * suggest.
 *
 * The tables count neither the frames of a sparse segment nor the bytes of `default`. After a restart or a join, a
 * segment whose records are all live can therefore seem mostly removed, and would be downloaded each time. The blocks
 * with live records give an upper bound on the merged size, and in an already merged segment they cover the whole file.
 */
export class ColdSizes {
  readonly #deps: ColdSizesDeps;
  /** Cached measurements. Each is valid until more of the segment's records are removed. */
  readonly #measured = new WeakMap<Segment, { readonly key: string; readonly bytes: number }>();

  constructor(deps: ColdSizesDeps) {
    this.#deps = deps;
  }

  /**
   * The minimum size to expect after a merge, or 0 if the estimate from the topic tables is reliable. Reads no entries.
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
    // A wrong guess about a dense segment costs only one download, because the result is sparse.
    const { bytes, stretches } = await liveBlockBytes(segment, ranges, isSparse ? Infinity : 0);
    const skips = stretches + (cold?.termRuns.length ?? 0);
    return Math.min(sizeBytes, EMPTY_BYTES + bytes + skips * frameBytes(SKIP_PAYLOAD_BYTES));
  }
}
