import type { Observer, Sharer } from "#base";
import {
  limitError,
  principalOf,
  reported,
  Semaphore,
  Shares,
  silentObserver,
  withPrincipal,
} from "#base";
import * as limits from "../limits.ts";

/** Limits the number of concurrent searches, both in total and per principal. */
export class SearchSlots {
  readonly #slots = new Semaphore(limits.searchesMax, {
    perSubjectMax: limits.searchesPerSubjectMax,
  });
  /** The searches that are running or queued. */
  readonly #searches: Shares;

  constructor(waitingPerSubjectMax: number = limits.searchesWaitingPerSubjectMax) {
    const principalMax = limits.searchesPerSubjectMax + waitingPerSubjectMax;
    this.#searches = new Shares(Infinity, undefined, { principalMax });
  }

  /** Rejects with `RESOURCE_EXHAUSTED` if too many searches of the sender wait. */
  async run<T>(
    sender: Sharer,
    search: () => Promise<T>,
    observer: Observer = silentObserver,
  ): Promise<T> {
    if (!this.#searches.admits(sender, 1)) {
      const message = `this client already has ${this.#searches.of(sender)} searches running or queued: retry later or on another server`;
      throw reported(observer, limitError("searches", message), sender);
    }
    this.#searches.add(sender, 1);
    try {
      // Give anonymous clients a name, so that the limit per principal applies to them too. Searches are CPU-intensive,
      // and slow down all other calls.
      return await this.#slots.run(
        search,
        withPrincipal(sender, principalOf(sender) || "anonymous"),
      );
    } finally {
      this.#searches.add(sender, -1);
    }
  }
}
