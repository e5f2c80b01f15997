import { withFetches } from "#base";
import type { BackgroundLoop } from "#base";
import type { Log } from "#storage/log";
import * as limits from "../limits.ts";
import type { ReplicaPorts } from "../dependencies.ts";
import type { CompactionLimits } from "./options.ts";

/**
 * The assumed throughput of reading, checksumming and writing batches. `Pace` does not time these operations, so it
 * estimates their duration from the number of bytes.
 */
const UNMEASURED_BYTES_PER_MS = 512 * 1024;
/** The timer resolution. */
const SLEEP_MS_MIN = 1;
/**
 * After a pause in writing the compacted copy, the writer may exceed its rate limit to make up for at most this much
 * lost time. That covers the pause while one job compresses batches with gzip.
 */
const CREDIT_MS_MAX = 50;
/** The size of one read, as a multiple of `stepBytes`. `busy` applies while clients are appending. */
const READ_STEPS = { busy: 4, idle: 32 } as const;

/** The part of `Pace` that a task needs in order to run in steps. */
export type Steps = Pick<Pace, "count" | "isDue" | "advance" | "pause">;

/** An implementation of `Steps` that runs all work without pausing, for use in a worker thread. */
export const WITHOUT_PAUSES: Steps = {
  count: () => undefined,
  isDue: false,
  advance(work) {
    while (work.next().done !== true);
    return true;
  },
  pause: () => Promise.resolve(),
};

/** Runs a generator to completion, and pauses between steps. The generator yields the work done, in bytes. */
export async function complete(work: Iterator<number, void>, steps: Steps): Promise<void> {
  while (!steps.advance(work)) await steps.pause();
}

export interface PaceDeps extends Pick<ReplicaPorts, "clock"> {
  readonly log: Pick<Log, "nextOffset" | "topics">;
  readonly limits: Pick<CompactionLimits, "stepBytes" | "loopShare" | "bytesPerSecond">;
}

/**
 * Divides compaction into short steps, and lets other tasks run between them. While clients are appending, it also
 * sleeps between steps, to keep compaction within its share of event loop time.
 */
export class Pace {
  readonly #deps: PaceDeps;
  /** All pauses use this loop, so that they return immediately once the loop is stopped. */
  readonly #loop: BackgroundLoop;
  #workBytes = 0;
  #workMs = 0;
  /** The sleep time that is still needed to stay within `loopShare`. */
  #restMs = 0;
  #appendedRecords: number;
  #busyUntil = -Infinity;
  /** The earliest time, on the monotonic clock, at which the rate limit allows another write to the compacted copy. */
  #copiedUntil = -Infinity;

  constructor(deps: PaceDeps, loop: BackgroundLoop) {
    this.#deps = deps;
    this.#loop = loop;
    this.#appendedRecords = this.#countAppended();
  }

  /** Whether clients have appended recently. */
  get isBusy(): boolean {
    const nowMs = this.#deps.clock.monotonic();
    const appended = this.#countAppended();
    if (appended !== this.#appendedRecords) this.#busyUntil = nowMs + limits.compactionBusyMs;
    this.#appendedRecords = appended;
    return nowMs < this.#busyUntil;
  }

  get readBytes(): number {
    return this.#deps.limits.stepBytes * (this.isBusy ? READ_STEPS.busy : READ_STEPS.idle);
  }

  /** Whether `stepBytes` of work have been done since the last pause, so that the caller must call `pause`. */
  get isDue(): boolean {
    return this.#workBytes >= this.#deps.limits.stepBytes;
  }

  /** Counts work that took about as long as processing this many bytes. */
  count(bytes: number): void {
    this.#workBytes += bytes;
  }

  /**
   * Runs the generator until it finishes or a pause is due, and returns true if it has finished. Each value that it
   * yields is an amount of work, in bytes.
   */
  advance(work: Iterator<number, void>): boolean {
    const { clock } = this.#deps;
    const startedAt = clock.monotonic();
    let step = work.next();
    for (; step.done !== true; step = work.next()) {
      this.#workBytes += step.value;
      if (this.isDue) break;
    }
    this.#workMs += clock.monotonic() - startedAt;
    return step.done === true;
  }

  /**
   * Yields to the event loop. While clients are appending, also sleeps long enough to keep compaction within
   * `loopShare`.
   */
  async pause(): Promise<void> {
    const { limits: given } = this.#deps;
    const workMs = this.#workMs + this.#workBytes / UNMEASURED_BYTES_PER_MS;
    this.#workMs = 0;
    this.#workBytes = 0;
    this.#restMs = this.isBusy ? this.#restMs + workMs * (1 / given.loopShare - 1) : 0;
    if (this.#restMs >= SLEEP_MS_MIN) await this.#sleep(this.#restMs);
    else await this.#loop.pause(0);
  }

  /** Returns a wrapper around this `Pace` that calls `check` after each pause. `check` can throw to abort the work. */
  checkedBy(check: () => void): Steps {
    const isDue = (): boolean => this.isDue;
    return {
      count: (bytes) => this.count(bytes),
      get isDue() {
        return isDue();
      },
      advance: (work) => this.advance(work),
      pause: () => this.pause().then(check),
    };
  }

  /** The maximum size of one write to the copy. A larger write would be a burst above the rate limit. */
  get burstBytes(): number {
    return (this.#deps.limits.bytesPerSecond * CREDIT_MS_MAX) / 1_000 || Infinity;
  }

  /** Waits until the rate limit allows `bytes` more bytes to be written to the compacted copy. */
  async copy(bytes: number): Promise<void> {
    const { clock, limits: given } = this.#deps;
    if (given.bytesPerSecond === 0) return;
    const nowMs = clock.monotonic();
    const allowedAt = Math.max(this.#copiedUntil, nowMs - CREDIT_MS_MAX);
    this.#copiedUntil = allowedAt + (1_000 * bytes) / given.bytesPerSecond;
    if (allowedAt - nowMs >= SLEEP_MS_MIN) await this.#sleep(allowedAt - nowMs);
  }

  /** Runs `read`. If it needs records that are only in the archive, waits until they have been fetched. */
  fetching<T>(read: () => Promise<T>): Promise<T> {
    return withFetches(read, "", this.#loop.signal);
  }

  async #sleep(ms: number): Promise<void> {
    const { clock } = this.#deps;
    const startedAt = clock.monotonic();
    await this.#loop.pause(Math.ceil(ms));
    this.#restMs = Math.max(0, this.#restMs - (clock.monotonic() - startedAt));
  }

  #countAppended(): number {
    const { nextOffset, topics } = this.#deps.log;
    return nextOffset + topics.appliedRecords;
  }
}
