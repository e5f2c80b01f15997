/** Finds out soon that a running job was cancelled, which the server reports only by rejecting a lease extension. */
import { type Clock, JOB_CANCELLED, limits, ProglogError } from "#base";
import type { HeldLease } from "./held-lease.ts";

/** One timer extends the leases of all long handlers in one call. A short handler causes no extension. */
export class CancellationChecks {
  readonly #clock: Clock;
  readonly #held: ReadonlyMap<string, HeldLease>;
  readonly #extend: (held: HeldLease) => void;
  #cancelTimer: (() => void) | undefined;

  constructor(
    clock: Clock,
    held: ReadonlyMap<string, HeldLease>,
    extend: (held: HeldLease) => void,
  ) {
    this.#clock = clock;
    this.#held = held;
    this.#extend = extend;
  }

  /** Call this after taking leases. The checks end when none is left. */
  start(): void {
    if (this.#held.size === 0) return;
    this.#cancelTimer ??= this.#clock.after(limits.cancellationCheckMs, () => {
      this.#cancelTimer = undefined;
      const latestMs = this.#clock.monotonic() - limits.cancellationCheckAgeMs;
      for (const held of this.#held.values()) {
        if (held.handling !== undefined && held.handling.startedMs <= latestMs) this.#extend(held);
      }
      this.start();
    });
  }

  stop(): void {
    this.#cancelTimer?.();
  }
}

/** The reason with which a handler's signal is aborted. */
export function cancellationOf(job: string): ProglogError {
  return new ProglogError("CANCELLED", `${job} was cancelled`, {
    details: { reason: JOB_CANCELLED },
  });
}
