import type { Clock } from "#base";

/** A timer that is late by this many ticks means that the process was paused. */
const LATE_TICKS = 5;

/** The state machine that a `Ticker` drives. */
export interface Ticking {
  /** Number of ticks until the next action is due. */
  ticksUntilDue(): number;
  /** Advances the time by `ticks` without running any actions. `ticks` must be less than `ticksUntilDue()`. */
  pass(ticks: number): void;
  /** Advances the time by `ticks`, and runs the scheduled actions that become due. */
  expire(ticks: number): void;
}

/**
 * Converts the clock to ticks, and sleeps until the next action is due, so that an idle member with no peers uses no
 * CPU time.
 *
 * The ticker catches up after small timer delays. After a longer pause (a stopped process, a blocked event loop), the
 * sockets are read first, the due actions run once, and the rest of the pause is skipped. Otherwise other members would
 * be suspected because of messages that have arrived and were not read.
 */
export class Ticker {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #ticking: Ticking;
  /** The monotonic time to which the state machine has been advanced. */
  #passedAt: number;
  #wakeAt = Infinity;
  #cancel: () => void = () => undefined;
  #isStopped = false;

  constructor(clock: Clock, tickMs: number, ticking: Ticking) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#ticking = ticking;
    this.#passedAt = clock.monotonic();
    this.arm();
  }

  /**
   * Advances the state machine to the current time. Call this before passing it any input. If a scheduled action is
   * already due, the time advances only to the tick before it, because only the timer callback may run actions.
   */
  sync(): void {
    const ticks = Math.min(this.#elapsed(), this.#ticking.ticksUntilDue() - 1);
    if (ticks <= 0) return;
    this.#passedAt += ticks * this.#tickMs;
    this.#ticking.pass(ticks);
  }

  /** Call after each input: sets the timer again, because an action may be due earlier now. */
  arm(): void {
    const at = this.#passedAt + this.#ticking.ticksUntilDue() * this.#tickMs;
    if (this.#isStopped || at >= this.#wakeAt) return;
    this.#cancel();
    this.#wakeAt = at;
    const ms = Math.max(0, Math.ceil(at - this.#clock.monotonic()));
    this.#cancel = this.#clock.after(ms, () => this.#wake());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
  }

  #wake(): void {
    const wasPaused = this.#clock.monotonic() - this.#wakeAt >= LATE_TICKS * this.#tickMs;
    // After a pause, wait for the next turn of the event loop, so that the sockets are read first.
    if (wasPaused) this.#cancel = this.#clock.after(0, () => this.#resume());
    else this.#expire(this.#elapsed());
  }

  #resume(): void {
    const due = Math.round((this.#wakeAt - this.#passedAt) / this.#tickMs);
    this.#passedAt = this.#clock.monotonic() - Math.max(0, due) * this.#tickMs;
    this.#expire(due);
  }

  #expire(ticks: number): void {
    this.#wakeAt = Infinity;
    if (ticks > 0) {
      this.#passedAt += ticks * this.#tickMs;
      this.#ticking.expire(ticks);
    }
    this.arm();
  }

  #elapsed(): number {
    return Math.floor((this.#clock.monotonic() - this.#passedAt) / this.#tickMs);
  }
}
