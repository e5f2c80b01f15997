import type { Clock } from "#base";
import * as limits from "../limits.ts";

/**
 * For each byte appended to the log, this many bytes may be read on top of the rate limit. A follower could otherwise
 * never catch up with a log that grows faster than the limit.
 */
const GAIN = 2;
/** Shorter pauses are skipped. */
const PAUSE_MS_MIN = 1;

/** The state of the log when entries are read for a follower. */
export interface LogProgress {
  readonly commitIndex: number;
  /** The last durable entry. */
  readonly lastIndex: number;
}

/**
 * Limits how fast the leader reads old entries from disk for followers that are catching up, to protect the latency of
 * appends. The leader reads one chunk for each such follower, and then pauses once.
 *
 * The limit does not apply if a commit may depend on the follower. That is the case if the follower needs uncommitted
 * entries, or if there are uncommitted entries and the commit index has not advanced for a while.
 */
export class CatchUpPace {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  /** The earliest time of the next read, on the monotonic clock. */
  #nextAtMs = 0;
  #grownBytes = 0;
  #commitIndex = -1;
  /** When the commit index last moved, or was last at the end of the log. */
  #movedAtMs = 0;

  /** `bytesPerSecond` 0 disables the pauses. */
  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Records that the log has grown. */
  grew(bytes: number): void {
    this.#grownBytes += bytes;
  }

  /** The time to wait before entries from `fromIndex` are read. */
  pauseMs(fromIndex: number, progress: LogProgress): number {
    const now = this.#clock.monotonic();
    const isStuck = this.#isStuck(progress, now);
    if (this.#bytesPerSecond === 0 || isStuck || fromIndex > progress.commitIndex) return 0;
    const ms = this.#nextAtMs - now;
    return ms < PAUSE_MS_MIN ? 0 : ms;
  }

  #isStuck({ commitIndex, lastIndex }: LogProgress, now: number): boolean {
    if (commitIndex !== this.#commitIndex || lastIndex <= commitIndex) {
      this.#commitIndex = commitIndex;
      this.#movedAtMs = now;
    }
    return now - this.#movedAtMs >= limits.catchUpStuckMs;
  }

  /** Records that a chunk was read. */
  read(bytes: number): void {
    if (this.#bytesPerSecond === 0) return;
    const now = this.#clock.monotonic();
    const counted = Math.max(0, bytes - GAIN * this.#grownBytes);
    const nextAtMs = now + (1_000 * counted) / this.#bytesPerSecond;
    // If the read for another follower has already started a pause, do not extend it: all followers share one pause.
    this.#nextAtMs = this.#nextAtMs > now ? Math.min(this.#nextAtMs, nextAtMs) : nextAtMs;
    this.#grownBytes = 0;
  }
}
