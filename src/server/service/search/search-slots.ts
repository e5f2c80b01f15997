import type { Observer } from "#base";
import { limitError, reported, Semaphore, silentObserver } from "#base";
import * as limits from "../limits.ts";

/** Limits the number of concurrent searches, both in total and per subject. */
export class SearchSlots {
  readonly #slots = new Semaphore(limits.searchesMax, {
    perSubjectMax: limits.searchesPerSubjectMax,
  });
  readonly #waitingMax: number;

  constructor(waitingPerSubjectMax: number = limits.searchesWaitingPerSubjectMax) {
    this.#waitingMax = waitingPerSubjectMax;
  }

  /** Rejects with `RESOURCE_EXHAUSTED` if too many searches of the subject wait. */
  run<T>(
    subject: string,
    search: () => Promise<T>,
    observer: Observer = silentObserver,
  ): Promise<T> {
    // Treat all anonymous clients as one subject, so that the per-subject limit applies to them too. Searches are
    // CPU-intensive, and slow down all other calls.
    const name = subject || "anonymous";
    const count = this.#slots.countOf(name);
    if (count < limits.searchesPerSubjectMax + this.#waitingMax) {
      return this.#slots.run(search, name);
    }
    const message = `this client already has ${count} searches running or queued: retry later or on another server`;
    return Promise.reject(reported(observer, limitError("searches", message), subject));
  }
}
