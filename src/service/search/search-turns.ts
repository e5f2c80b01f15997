import { ProglogError, Semaphore } from "../../base/index.ts";
import * as limits from "../limits.ts";

/** Lets a few searches run at a time. One subject gets only a part of these places. */
export class SearchTurns {
  readonly #all = new Semaphore(limits.searchesMax);
  readonly #bySubject = new Map<string, { readonly turns: Semaphore; count: number }>();
  readonly #waitingMax: number;

  constructor(waitingPerSubjectMax: number = limits.searchesWaitingPerSubjectMax) {
    this.#waitingMax = waitingPerSubjectMax;
  }

  /** Rejects with `RESOURCE_EXHAUSTED` if too many searches of the subject wait. */
  async run<T>(subject: string, search: () => Promise<T>): Promise<T> {
    const own = this.#bySubject.get(subject) ?? {
      turns: new Semaphore(limits.searchesPerSubjectMax),
      count: 0,
    };
    if (own.count >= limits.searchesPerSubjectMax + this.#waitingMax) {
      const message = `${own.count} searches of this client run or wait: retry later or on another server`;
      throw new ProglogError("RESOURCE_EXHAUSTED", message);
    }
    this.#bySubject.set(subject, own);
    own.count += 1;
    try {
      return await own.turns.run(() => this.#all.run(search));
    } finally {
      own.count -= 1;
      if (own.count === 0) this.#bySubject.delete(subject);
    }
  }
}
