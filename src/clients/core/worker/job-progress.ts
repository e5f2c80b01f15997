/** Sends the values of `record.progress()` soon, because regular lease extensions are seconds apart. */
import { type Clock, limits } from "#base";
import { LazyPromise } from "../lazy-promise.ts";
import type { Handling } from "./delivery.ts";
import type { WorkExchange } from "./exchange.ts";
import type { HeldLease } from "./held-lease.ts";

export class JobProgress {
  readonly #clock: Clock;
  readonly #exchange: WorkExchange;
  readonly #held: ReadonlyMap<string, HeldLease>;
  readonly #extend: (held: HeldLease) => void;
  #cancelTimer: (() => void) | undefined;
  #isStopped = false;

  constructor(
    clock: Clock,
    exchange: WorkExchange,
    held: ReadonlyMap<string, HeldLease>,
    extend: (held: HeldLease) => void,
  ) {
    this.#clock = clock;
    this.#exchange = exchange;
    this.#held = held;
    this.#extend = extend;
  }

  /**
   * Values are collected for a moment, so that frequent calls cost little. Awaiting the result sends the value now,
   * because the handler may be about to block the event loop.
   */
  readonly report = (handling: Handling, text: string): Promise<void> => {
    const held = this.#held.get(handling.lease.lease);
    if (held === undefined) return Promise.resolve();
    held.setProgress(handling, text);
    this.#schedule();
    return new LazyPromise(() => this.#sendNow(held));
  };

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  #schedule(): void {
    if (this.#isStopped) return;
    this.#cancelTimer ??= this.#clock.after(limits.jobProgressMs, () => {
      this.#cancelTimer = undefined;
      for (const held of this.#held.values()) {
        if (held.isRevoked || !held.hasNewProgress) continue;
        if (held.isExtending) this.#schedule();
        else this.#extend(held);
      }
    });
  }

  /** Progress is not worth stopping a handler for, so this does not wait for a server that is slow or unreachable. */
  async #sendNow(held: HeldLease): Promise<void> {
    // An extension with an earlier value may be in flight, so the value can need a second one.
    for (let round = 0; round < 2; round++) {
      if (this.#held.get(held.lease.lease) !== held || this.#exchange.isFailing) return;
      if (held.hasNewProgress) this.#extend(held);
      if (!held.isExtending || !(await this.#delivered())) return;
    }
  }

  #delivered(): Promise<boolean> {
    return new Promise((resolve) => {
      const cancel = this.#clock.after(limits.jobProgressWaitMs, () => resolve(false));
      this.#exchange.afterResults(() => {
        cancel();
        resolve(true);
      });
    });
  }
}
