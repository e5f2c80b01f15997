import { timerMsMax } from "./limits.ts";

/** A clock, so that tests can control the time. */
export interface Clock {
  /** Milliseconds since 1970. May jump. */
  now(): number;
  /** Milliseconds since an arbitrary start. Never decreases. */
  monotonic(): number;
  /**
   * Calls back once after `ms`. Returns a function that cancels. Does not keep the process alive.
   */
  after(ms: number, callback: () => void): () => void;
  /**
   * Returns how far a test has fast-forwarded `now`, relative to `monotonic` and the timers. Only test servers
   * implement this. Code that measures delays or ages must treat the skipped time as elapsed, not as a clock
   * correction. The value decreases while the test freezes a clock that otherwise runs.
   */
  skippedMs?(): number;
  /** Whether `now` moves only when a test skips time. `monotonic` and the timers still run in real time. */
  readonly isManual?: boolean;
}

/** The time for measuring delays and ages. It is the monotonic time, except that it follows the clock of a test. */
export function elapsedMs(clock: Clock): number {
  return (clock.isManual === true ? 0 : clock.monotonic()) + (clock.skippedMs?.() ?? 0);
}

/**
 * How much later the time can be than `now` reports. A running clock omits the fraction of a millisecond, so a period
 * has certainly ended only a millisecond after its last reading. A manual clock is exact.
 */
export function uncertaintyMs(clock: Clock): number {
  return clock.isManual === true ? 0 : 1;
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  after: (ms, callback) => {
    const timer = setTimeout(callback, timerDelayMs(ms)) as unknown as {
      unref?: () => void;
    };
    timer.unref?.();
    return () => clearTimeout(timer as unknown as Parameters<typeof clearTimeout>[0]);
  },
};

/** A clock whose timers keep the process alive, as needed while a program waits for a client's call. */
export const foregroundClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  after: (ms, callback) => {
    const timer = setTimeout(callback, timerDelayMs(ms));
    return () => clearTimeout(timer);
  },
};

/** A deadline may have passed already, and Node prints a warning for a negative delay. */
function timerDelayMs(ms: number): number {
  return Math.max(0, Math.min(ms, timerMsMax));
}
