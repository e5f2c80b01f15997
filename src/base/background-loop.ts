import { onAbort } from "./abort.ts";
import type { Clock } from "./clock.ts";
import { Deferred } from "./waiting.ts";

export interface BackgroundLoopOptions {
  /** Names the job, such as `log.scrub`. */
  readonly name: string;
  /** Provides the timers between steps. A waiting loop keeps the process alive only if this clock's timers do. */
  readonly clock: Clock;
  /**
   * Performs the work that is due, and returns the delay in milliseconds until the next step. `Infinity` makes the loop
   * idle. 0 starts the next step without yielding to the event loop, so return it only after making progress.
   *
   * The step must catch the errors that it expects. A thrown error is treated as a bug: see `ended`.
   */
  readonly step: () => number | Promise<number>;
  /** Aborting this signal stops the loop. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Schedules a callback for the next event loop iteration. If provided, `pause(0)` uses this function instead of a
   * timer.
   */
  readonly schedule?: ((callback: () => void) => void) | undefined;
}

/**
 * Runs a background job, such as retention or scrubbing, by calling its `step` function repeatedly. All jobs start
 * their steps in `#runAfter`, and throttle themselves with `pause`. So any policy that limits background work in favor
 * of appends belongs in those two methods.
 *
 *     idle ── start ──► waiting ── the timer, or wake ──► stepping
 *      ▲                   ▲                                 │
 *      │                   └────── the step returns a pause ─┤
 *      └────────────────────────── or returns Infinity ──────┘
 *
 * A new loop is idle. `stop` is final, and is allowed in every state. The steps of one loop never overlap.
 */
export class BackgroundLoop {
  readonly name: string;
  /**
   * Resolves when the loop has stopped and its last step has ended. If a step throws, the loop stops and this promise
   * rejects. Unless the owner awaits it, the unhandled rejection crashes the process, which is intended for a bug.
   */
  readonly ended: Promise<void>;
  readonly #options: BackgroundLoopOptions;
  readonly #stop = new AbortController();
  /** Callbacks that each interrupt one `pause` in progress. */
  readonly #pauses = new Set<() => void>();
  #end!: { readonly resolve: () => void; readonly reject: (error: unknown) => void };
  /** Resolves after the step that was queued last. Undefined if no step is running or queued. */
  #last: Promise<void> | undefined;
  #cancelTimer: (() => void) | undefined;
  #isStepping = false;
  /** If `wake` or `start` is called during a step, these two fields save the request until the step ends. */
  #isWoken = false;
  #startAfterMs = Infinity;

  constructor(options: BackgroundLoopOptions) {
    this.name = options.name;
    this.#options = options;
    this.ended = new Promise((resolve, reject) => (this.#end = { resolve, reject }));
    const release = onAbort(options.signal, () => this.stop());
    onAbort(this.signal, release);
  }

  /** Aborted when the loop stops. */
  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Whether `options.step` is running or queued to run. One-off steps passed to `run` do not count. */
  get isStepping(): boolean {
    return this.#isStepping;
  }

  /** Whether `wake` was called during the running step. A long step can then return early. */
  get isWoken(): boolean {
    return this.#isWoken;
  }

  /**
   * Schedules a step to run in `afterMs`, unless one is already scheduled.
   *
   * If a step is currently running, `afterMs` is normally ignored in favor of the delay that the step returns. The
   * exception is a step that returns `Infinity`. That step may have missed the work that the caller just added, so the
   * next step is scheduled in `afterMs` instead of letting the loop go idle.
   */
  start(afterMs: number): void {
    if (this.signal.aborted || this.#cancelTimer !== undefined) return;
    if (this.#isStepping) {
      this.#startAfterMs = Math.min(this.#startAfterMs, afterMs);
    } else if (afterMs <= 0) {
      this.wake();
    } else if (afterMs !== Infinity) {
      this.#cancelTimer = this.#options.clock.after(afterMs, () => this.#begin(this.#last));
    }
  }

  /**
   * Runs a step as soon as possible, even if the loop is idle, but never synchronously. If a step is already running,
   * it may not see the caller's new work, so another step runs after it. Several calls during the same step cause only
   * one additional step.
   */
  wake(): void {
    if (this.signal.aborted) return;
    if (this.#isStepping) this.#isWoken = true;
    else this.#begin(Promise.resolve(this.#last));
  }

  /**
   * Queues a caller's one-off step behind any running or queued steps; it never starts synchronously. The caller gets
   * its result or error, and the loop's schedule is unaffected. This works even after `stop`.
   */
  run<T>(step: () => T | Promise<T>): Promise<T> {
    return this.#runAfter(Promise.resolve(this.#last), step);
  }

  /**
   * Lets a step sleep for `ms`. The sleep ends early if `stop` or `endPauses` is called, or if `signal` is aborted.
   * Never rejects.
   */
  pause(ms: number, signal?: AbortSignal): Promise<void> {
    const { clock, schedule } = this.#options;
    if (ms === 0 && schedule !== undefined) return new Promise((resolve) => schedule(resolve));
    if (this.signal.aborted || signal?.aborted === true) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        this.#pauses.delete(end);
        cancel();
        release();
        resolve();
      };
      const cancel = clock.after(ms, end);
      const release = onAbort(signal, end);
      this.#pauses.add(end);
    });
  }

  /** Interrupts the pauses in progress. Later calls to `pause` wait as usual. */
  endPauses(): void {
    for (const end of this.#pauses) end();
  }

  /** Stops scheduling steps. A running step continues, and should watch `signal`. */
  stop(): void {
    this.#stop.abort();
    this.#cancelTimer?.();
    this.endPauses();
    void Promise.resolve(this.#last).then(this.#end.resolve);
  }

  /** Stops the loop. Resolves once the running step and all one-off steps queued with `run` have finished. */
  close(): Promise<void> {
    this.stop();
    return this.ended;
  }

  #begin(before: Promise<void> | undefined): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#isStepping = true;
    void this.#runAfter(before, () => this.#step());
  }

  /**
   * Runs `step` once `before` has resolved. If `before` is undefined, the step starts synchronously, so a step started
   * by a timer keeps its order relative to other timers.
   */
  async #runAfter<T>(before: Promise<void> | undefined, step: () => T | Promise<T>): Promise<T> {
    const ended = new Deferred<void>();
    this.#last = ended.promise;
    if (before !== undefined) await before;
    try {
      return await step();
    } finally {
      if (this.#last === ended.promise) this.#last = undefined;
      ended.resolve();
    }
  }

  async #step(): Promise<void> {
    // This step will see everything that has happened so far, so earlier wake-ups can be cleared.
    this.#isWoken = false;
    this.#startAfterMs = Infinity;
    let pauseMs = Infinity;
    try {
      if (!this.signal.aborted) pauseMs = await this.#options.step();
    } catch (error) {
      this.#end.reject(error);
      this.stop();
    }
    this.#isStepping = false;
    this.#planAfter(pauseMs);
  }

  #planAfter(pauseMs: number): void {
    if (this.#isWoken) this.wake();
    else this.start(pauseMs === Infinity ? this.#startAfterMs : pauseMs);
  }
}
