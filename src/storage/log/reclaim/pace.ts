import { sameThread } from "#base";
import type { Clock, JobRunner } from "#base";
import { memoryPlan } from "#memory";
import * as limits from "../limits.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";

/** Shorter pauses accumulate until they reach this length, which is the resolution of timers. */
const PAUSE_MS_MIN = 1;

/**
 * Chooses how many bytes a background task reads from a segment in each step. A step takes a few event loop iterations.
 */
export class StepSizes {
  readonly #segments: SegmentList;
  readonly #entryBytes: number;
  readonly #atRest: limits.StepLimit;
  readonly #most: limits.StepLimit;
  #active: Segment;
  #activeBytes: number;

  constructor(segments: SegmentList, { sizeBytes, firstIndex, end }: Segment, jobs: JobRunner) {
    const hasThreads = jobs !== sameThread;
    this.#atRest = hasThreads ? limits.threadStepAtRest : limits.rewriteStepAtRest;
    this.#most = hasThreads ? limits.threadStepMax : limits.rewriteStepMax;
    this.#segments = segments;
    this.#entryBytes = sizeBytes / Math.max(1, end.index - firstIndex);
    this.#active = segments.active;
    this.#activeBytes = segments.active.sizeBytes;
  }

  /**
   * Without worker threads, a step must be short, because it blocks appends. But a busy event loop has few turns, and
   * each turn appends a lot. Steps of a fixed size would then fall behind, so each step grows by twice the bytes that
   * were appended during the previous step.
   */
  next(): number {
    const { active } = this.#segments;
    const inNewSegment = active === this.#active ? 0 : active.sizeBytes;
    const appendedBytes = Math.max(0, this.#active.sizeBytes - this.#activeBytes) + inNewSegment;
    this.#active = active;
    this.#activeBytes = active.sizeBytes;
    const bytes = Math.min(
      this.#bytesOf(this.#atRest) + 2 * appendedBytes,
      this.#bytesOf(this.#most),
      memoryPlan().threadStepBytes,
    );
    return Math.max(limits.replacementStepBytes, Math.ceil(bytes));
  }

  #bytesOf({ entries, bytes }: limits.StepLimit): number {
    return Math.min(entries * this.#entryBytes, bytes);
  }
}

/**
 * Limits the write rate of the segment rewrites in one pass, because their writes delay the fsyncs of appends. Reads
 * are not counted, so passing over removed records uses none of the limit. The rate grows with the backlog, so that
 * rewrites keep up with any append rate.
 */
export class WriteRate {
  readonly #clock: Clock;
  readonly #bytesPerMs: number;
  /** The monotonic time from which the next bytes may be written. */
  #nextAtMs: number;

  constructor(clock: Clock, backlogBytes: number) {
    this.#clock = clock;
    this.#bytesPerMs = Math.max(
      limits.rewriteBytesPerSecondMin / 1_000,
      backlogBytes / limits.rewriteBacklogMs,
    );
    this.#nextAtMs = clock.monotonic();
  }

  /** Counts `writtenBytes` against the rate limit, and returns how long the caller must sleep to stay within it. */
  pauseMs(writtenBytes: number): number {
    this.#nextAtMs += writtenBytes / this.#bytesPerMs;
    const ms = this.#nextAtMs - this.#clock.monotonic();
    return ms < PAUSE_MS_MIN ? 0 : ms;
  }
}
