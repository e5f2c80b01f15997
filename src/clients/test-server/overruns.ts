import { foregroundClock, type LinkedOverrun, type LinkedWorker } from "#base";

export interface OverrunsNow {
  /** The leases for which the caller no longer waits. */
  readonly hung: ReadonlySet<string>;
  /** The server's time at which the next overrun ends, or Infinity. */
  readonly nextAtMs: number;
}

/**
 * Tracks the handlers that keep their leases after their `timeoutMs`. A wait first gives such a handler real time to
 * return. It then treats the handler as hung, and the rest of its lease as a delay that `advance` can skip.
 */
export class Overruns {
  readonly #workers: ReadonlySet<LinkedWorker>;
  readonly #now: () => number;
  /** `hungAtMs` is a monotonic time, and `endAtMs` a time of the server. */
  readonly #known = new WeakMap<LinkedOverrun, { hungAtMs: number; endAtMs: number }>();

  constructor(workers: ReadonlySet<LinkedWorker>, now: () => number) {
    this.#workers = workers;
    this.#now = now;
  }

  /** Ends the overruns that are due, and describes the others. New ones count as hung after `graceMs`. */
  update(graceMs: number): OverrunsNow {
    const realMs = foregroundClock.monotonic();
    const nowMs = this.#now();
    const hung = new Set<string>();
    let nextAtMs = Infinity;
    for (const [lease, overrun] of [...this.#workers].flatMap((each) => each.overruns?.() ?? [])) {
      const times = this.#known.get(overrun) ?? {
        hungAtMs: realMs + graceMs,
        endAtMs: nowMs + overrun.durationMs,
      };
      this.#known.set(overrun, times);
      if (times.endAtMs <= nowMs) {
        overrun.end();
        continue;
      }
      nextAtMs = Math.min(nextAtMs, times.endAtMs);
      if (times.hungAtMs <= realMs) hung.add(lease);
    }
    return { hung, nextAtMs };
  }
}
