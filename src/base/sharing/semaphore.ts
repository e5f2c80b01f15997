import { shareOfFree } from "../limits.ts";
import { UsageBySubject } from "./usage-by-subject.ts";
import { RoundRobinQueue } from "./round-robin-queue.ts";
import { principalOf } from "./sender.ts";
import type { Sharer } from "./sender.ts";
import { Shares } from "./shares.ts";

export interface SemaphoreOptions {
  /**
   * The maximum number of slots that one authenticated client may hold, so that its slow tasks cannot block all other
   * clients. The default is 3/4 of the slots, as in `Shares`, rounded up.
   *
   * Rounding up lets one client take every slot if there are at most 3. Keeping one of so few slots free would reduce
   * that client's concurrency by a third or more.
   */
  readonly perSubjectMax?: number;
  /** The limit that `mayWait` applies to the waiting tasks. */
  readonly waitingMax?: number;
}

interface Waiter {
  readonly sharer: Sharer;
  readonly slots: number;
  readonly start: () => void;
}

/**
 * Limits the number of concurrent tasks. Further tasks wait, and their principals, client ids and connections take
 * turns.
 */
export class Semaphore {
  readonly #runningMax: number;
  readonly #perSubjectMax: number;
  readonly #running = new UsageBySubject();
  readonly #waiters = new RoundRobinQueue<Waiter>();
  readonly #waiting: Shares | undefined;

  constructor(runningMax: number, options: SemaphoreOptions = {}) {
    this.#runningMax = runningMax;
    if (options.waitingMax !== undefined) this.#waiting = new Shares(options.waitingMax);
    this.#perSubjectMax =
      options.perSubjectMax ?? Math.ceil((runningMax * shareOfFree) / (1 + shareOfFree));
  }

  /** Whether one more task fits into the sender's share of `waitingMax`. If not, the caller must reject the task. */
  mayWait(sharer: Sharer): boolean {
    return this.#waiting?.admits(sharer, 1) ?? true;
  }

  /** Acquires the slots, runs `work`, and releases the slots even if `work` fails. */
  async run<T>(work: () => Promise<T>, sharer: Sharer = "", slots = 1): Promise<T> {
    const wait = this.acquire(sharer, slots);
    if (wait !== undefined) await wait;
    try {
      return await work();
    } finally {
      this.release(sharer, slots);
    }
  }

  /**
   * Acquires slots. Returns undefined if they were free, or else a promise that resolves once they are acquired. The
   * caller must `release` them, even if it has stopped waiting.
   */
  acquire(sharer: Sharer = "", slots = 1): Promise<void> | undefined {
    const subject = principalOf(sharer);
    if (this.#waiters.length === 0 && this.#isFree(slots) && this.#isInShare(subject, slots)) {
      this.#running.add(subject, slots);
      return undefined;
    }
    return new Promise((start) => {
      this.#waiters.push(sharer, { sharer, slots, start });
      this.#waiting?.add(sharer, 1);
      this.#admit();
    });
  }

  release(sharer: Sharer = "", slots = 1): void {
    this.#running.add(principalOf(sharer), -slots);
    this.#admit();
  }

  #admit(): void {
    const waiters = this.#waiters;
    for (let passed = 0; passed < waiters.subjectCount;) {
      const { sharer, slots, start } = waiters.peek() as Waiter;
      const subject = principalOf(sharer);
      if (!this.#isInShare(subject, slots)) {
        waiters.pass();
        passed += 1;
        continue;
      }
      // No task may overtake the next waiter, so a task that needs many slots cannot starve.
      if (!this.#isFree(slots)) return;
      waiters.shift(slots);
      this.#waiting?.add(sharer, -1);
      this.#running.add(subject, slots);
      passed = 0;
      start();
    }
  }

  #isFree(slots: number): boolean {
    return this.#running.total + slots <= this.#runningMax;
  }

  #isInShare(subject: string, slots: number): boolean {
    const held = this.#running.of(subject);
    return subject === "" || held === 0 || held + slots <= this.#perSubjectMax;
  }
}
