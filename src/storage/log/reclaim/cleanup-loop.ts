import { AssertionError, BackgroundLoop, errorText, hasCode } from "#base";
import * as limits from "../limits.ts";
import type { LogParts } from "../parts.ts";
import { retryAfterEdits } from "../segment/segment-changed.ts";

/**
 * Runs the passes of one cleanup task, such as erasing or sorting, one at a time. A pass is either scheduled in the
 * background (`start`) or requested by a caller that waits for it (`run`).
 */
export class CleanupLoop {
  readonly #deps: LogParts;
  /** Runs one pass, and resolves with the delay in milliseconds before the next background pass. */
  readonly #pass: () => Promise<number>;
  readonly #loop: BackgroundLoop;
  #callers = 0;
  /** Whether the current pass was started by `run`. If so, errors are thrown to the caller instead of being logged. */
  #isForCaller = false;

  constructor(name: string, deps: LogParts, pass: () => Promise<number>) {
    this.#deps = deps;
    this.#pass = pass;
    this.#loop = new BackgroundLoop({ name, clock: deps.options.clock, step: () => this.#step() });
  }

  get signal(): AbortSignal {
    return this.#loop.signal;
  }

  /**
   * Whether a call to `run` is in progress. While that is true, even a background pass must not sleep. The loop's
   * timers do not keep the process alive, so the process could exit while `run` is waiting for that pass.
   */
  get isHurried(): boolean {
    return this.#callers > 0;
  }

  /** Schedules a background pass, unless one is already scheduled. */
  start(afterMs: number = limits.reclaimPauseMs): void {
    this.#loop.start(afterMs);
  }

  /** Awaits the optional `first` callback, and then runs one pass. The loop is not throttled during either step. */
  async run(first?: () => Promise<void>): Promise<void> {
    this.#callers += 1;
    this.#loop.endPauses();
    try {
      await first?.();
      await this.#loop.run(() => this.#runPass({ isForCaller: true }));
    } finally {
      this.#callers -= 1;
    }
  }

  close(): Promise<void> {
    return this.#loop.close();
  }

  /** Sleeps for `ms`. Returns early if a caller of `run` is waiting, or if the signal is aborted. */
  async pause(ms: number, signal?: AbortSignal): Promise<void> {
    if (ms > 0 && !this.isHurried) await this.#loop.pause(ms, signal);
  }

  /**
   * Runs `work`, which processes one segment. If `work` throws in a background pass, reports the error and returns
   * false, so that the pass continues with the other segments. `STORAGE_FAILED` is always rethrown.
   */
  async attempt(work: () => Promise<boolean>): Promise<boolean> {
    try {
      return await work();
    } catch (error) {
      if (this.#isForCaller || hasCode(error, "STORAGE_FAILED")) throw error;
      this.#report(error);
      return false;
    }
  }

  async #step(): Promise<number> {
    try {
      return await this.#runPass({ isForCaller: false });
    } catch (error) {
      this.#report(error);
      return limits.reclaimPauseMs;
    }
  }

  #runPass({ isForCaller }: { isForCaller: boolean }): Promise<number> {
    this.#isForCaller = isForCaller;
    return retryAfterEdits(async () =>
      this.signal.aborted ? limits.reclaimPauseMs : this.#pass(),
    );
  }

  #report(error: unknown): void {
    const { options, appender } = this.#deps;
    if (error instanceof AssertionError) throw error;
    if (hasCode(error, "STORAGE_FAILED")) {
      appender.fail("rewriting a segment failed", error);
    }
    // `UNAVAILABLE` is not logged: the segment was changed or deleted concurrently, and the next pass checks it again.
    else if (!hasCode(error, "UNAVAILABLE")) {
      options.observer.log("warn", "log.rewrite-failed", { reason: errorText(error) });
    }
  }
}
