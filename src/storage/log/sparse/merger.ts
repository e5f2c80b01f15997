import { SPARSE_LEVEL } from "#base";
import type { CleanupLoop } from "../cleanup/cleanup-loop.ts";
import { WriteRate } from "../cleanup/pace.ts";
import type { RemovedSegment } from "../cleanup/removed-segments.ts";
import type { Rewriter } from "../cleanup/rewriter.ts";
import * as limits from "../limits.ts";
import { lossesIn } from "../segment/damage.ts";
import type { Segment } from "../segment/segment.ts";
import { Merge } from "./merge.ts";
import type { MergeDeps, MergeResult } from "./merge.ts";
import { planMerges, resultBytesOf } from "./plan.ts";
import type { MergeCandidate } from "./plan.ts";

interface Candidate extends MergeCandidate {
  readonly found: RemovedSegment;
}

export interface MergerDeps extends MergeDeps {
  readonly rewriter: Rewriter;
  readonly loop: CleanupLoop;
  /** Called after a merge of cold segments. Records that were erased during it can be on the disk now. */
  readonly onFetched: () => void;
}

/** Chooses the merges of a log, and runs them. `merge.ts` explains a merge. */
export class Merger {
  /** Whether the last pass has found merges that the feature level does not allow. */
  needsLevel: boolean = false;
  readonly #deps: MergerDeps;
  /** An index at or after the entry that has raised the feature level. */
  #levelIndex: number | undefined;
  /** The bytes of live batches that were expected in each segment that this process has merged. */
  readonly #mergedBytes = new WeakMap<Segment, number>();
  /** The monotonic times before which segments are left out, because their merge has failed. */
  readonly #retryAtMs = new WeakMap<Segment, number>();

  constructor(deps: MergerDeps) {
    this.#deps = deps;
  }

  /**
   * Whether the committed feature level allows sparse segments. An embedded log shows its readers entries that no
   * server has committed, and can truncate them. A merge would make them final.
   */
  get isAllowed(): boolean {
    const { appender, committed } = this.#deps;
    if (appender.control.featureLevel < SPARSE_LEVEL) this.#levelIndex = undefined;
    else this.#levelIndex ??= appender.lastIndex;
    const { index } = committed;
    return index >= (this.#levelIndex ?? Infinity) && index <= appender.commitIndex;
  }

  /** Whether a merge can take the segment once the level allows it. Otherwise only a rewrite frees its space. */
  takes({ segment, isComplete }: RemovedSegment): boolean {
    const { segments, committed } = this.#deps;
    const isLastSealed = segment.end.index >= segments.active.firstIndex;
    return !isLastSealed && isComplete && !committed.table.isIncomplete && !committed.awaitsEntries;
  }

  /** Makes the merges that are worth it among these segments. Resolves with the number of those that it made. */
  async pass(ready: readonly RemovedSegment[]): Promise<number> {
    const { options, segments, tiering, loop } = this.#deps;
    const candidates = ready.filter((each) => this.#mayMerge(each));
    const merges = planMerges(
      candidates.map((each) => this.#candidateOf(each)),
      {
        segmentBytesMax: options.segmentBytesMax,
        newestMs: tiering().evicts ? segments.active.end.appendedAt : undefined,
      },
    );
    this.needsLevel = !this.isAllowed && merges.length > 0;
    if (!this.isAllowed) return 0;
    // Those that need the least room and the fewest writes come first.
    merges.sort((a, b) => liveBytesOf(a) - liveBytesOf(b));
    const rate = new WriteRate(options.clock, liveBytesOf(merges.flat()));
    let count = 0;
    for (const inputs of merges) {
      if (loop.signal.aborted) break;
      if (await loop.attempt(() => this.#merge(inputs, rate))) count += 1;
    }
    return count;
  }

  #mayMerge(found: RemovedSegment): boolean {
    const { appender, committed, hold, tiering, options, loop } = this.#deps;
    const { segment } = found;
    const { index: end } = segment.end;
    const retryAtMs = loop.isHurried ? undefined : this.#retryAtMs.get(segment);
    return (
      this.takes(found) &&
      segment.life === found.life &&
      end > appender.control.logStart.index &&
      end <= committed.index + 1 &&
      (end <= hold.firstHeld() || segment.isCold) &&
      lossesIn(segment).length === 0 &&
      !segment.needsFile &&
      !tiering().isMoving(segment) &&
      options.clock.monotonic() >= (retryAtMs ?? -Infinity)
    );
  }

  #candidateOf(found: RemovedSegment): Candidate {
    const { segment, hasKept, bytes: removedBytes, keptBytes } = found;
    const { firstIndex, start, end, sizeBytes, isCold } = segment;
    const mergedBytes = this.#mergedBytes.get(segment);
    const resultBytes = resultBytesOf({ sizeBytes, removedBytes, keptBytes, mergedBytes });
    const fractionMin = isCold ? limits.mergeColdFractionMin : limits.reclaimFractionMin;
    return {
      found,
      firstIndex,
      endIndex: end.index,
      sizeBytes,
      liveBytes: hasKept ? resultBytes : 0,
      isWorthAlone: sizeBytes - resultBytes >= sizeBytes * fractionMin,
      isCold,
      // No entry precedes the first segment of a log.
      fromMs: start.appendedAt || end.appendedAt,
      toMs: end.appendedAt,
    };
  }

  async #merge(candidates: readonly Candidate[], rate: WriteRate): Promise<boolean> {
    const { rewriter, loop, options, onFetched } = this.#deps;
    const inputs = candidates.map(({ found }) => found.segment);
    const job = { loop, rate, bytes: liveBytesOf(candidates) };
    const result = await rewriter.alone(inputs, job, async (pace) => {
      // The merges before this one have taken time.
      if (!candidates.every(({ found }) => this.#mayMerge(found))) return undefined;
      const merge = new Merge(this.#deps, inputs);
      return merge.run(pace).catch((error: unknown) => {
        // The next pass merges the segments around one that cannot be read.
        this.#leaveOut(merge.reading ? [merge.reading] : [], limits.mergeRetryMs);
        throw error;
      });
    });
    if (typeof result !== "object") return false;
    if (result.kind !== "merged") {
      this.#refused(inputs, result);
      return false;
    }
    const { segment } = result;
    const keptBytes = candidates.reduce((sum, { found }) => sum + found.keptBytes, 0);
    this.#mergedBytes.set(segment, keptBytes);
    if (candidates.some(({ isCold }) => isCold)) onFetched();
    const localBytes = candidates.reduce(
      (sum, each) => sum + (each.isCold ? 0 : each.sizeBytes),
      0,
    );
    const savedBytes = Math.max(0, localBytes - segment.sizeBytes);
    options.observer.count("log_reclaimed_bytes_total", savedBytes);
    options.observer.count("log_merges_total");
    options.observer.log("info", "log.segments-merged", {
      file: segment.path("log"),
      segments: inputs.length,
      bytes: segment.sizeBytes,
      savedBytes,
    });
    return true;
  }

  #refused(inputs: readonly Segment[], result: Exclude<MergeResult, { kind: "merged" }>): void {
    const { observer } = this.#deps.options;
    if (result.kind === "behind") return;
    this.#leaveOut(inputs, limits.mergeRefusedRetryMs);
    if (result.kind !== "unproven") return;
    const { topicId, partition, from, to } = result.missing;
    observer.count("log_merge_proofs_failed_total");
    observer.log("error", "log.merge-proof-failed", {
      file: (inputs[0] as Segment).path("log"),
      segments: inputs.length,
      topicId,
      partition,
      fromOffset: from,
      toOffset: to,
    });
  }

  #leaveOut(segments: readonly Segment[], ms: number): void {
    const atMs = this.#deps.options.clock.monotonic() + ms;
    for (const segment of segments) this.#retryAtMs.set(segment, atMs);
  }
}

function liveBytesOf(candidates: readonly MergeCandidate[]): number {
  return candidates.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
}
