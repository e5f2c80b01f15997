import { shareOfFree } from "../limits.ts";
import { UsageBySubject } from "./usage-by-subject.ts";
import { RoundRobinQueue } from "./round-robin-queue.ts";

export interface SemaphoreOptions {
  /**
   * The maximum number of slots that one authenticated client may hold, so that its slow tasks cannot block all other
   * clients. The default is 3/4 of the slots, as in `Shares`, rounded up.
   *
   * Rounding up lets one client take every slot if there are at most 3. Keeping one of so few slots free would reduce
   * that client's concurrency by a third or more.
   */
  readonly perSubjectMax?: number;
}

interface Waiter {
  readonly subject: string;
  readonly slots: number;
  readonly start: () => void;
}

/**
 * Limits the number of concurrent tasks. Further tasks wait in one queue per subject (client identity), and these
 * queues are served round robin.
 */
export class Semaphore {
  readonly #runningMax: number;
  readonly #perSubjectMax: number;
  readonly #running = new UsageBySubject();
  readonly #waiters = new RoundRobinQueue<Waiter>();

  constructor(runningMax: number, options: SemaphoreOptions = {}) {
    this.#runningMax = runningMax;
    this.#perSubjectMax =
      options.perSubjectMax ?? Math.ceil((runningMax * shareOfFree) / (1 + shareOfFree));
  }

  /** The number of slots that a subject holds, plus its waiting tasks. */
  countOf(subject: string): number {
    return this.#running.of(subject) + this.#waiters.lengthOf(subject);
  }

  /** Whether one more task fits into the subject's share of `waitingMax`. If not, the caller must reject the task. */
  mayWait(subject: string, waitingMax: number): boolean {
    return this.#waiters.hasCapacityFor(subject, waitingMax);
  }

  /** Acquires the slots, runs `work`, and releases the slots even if `work` fails. */
  async run<T>(work: () => Promise<T>, subject = "", slots = 1): Promise<T> {
    const wait = this.acquire(subject, slots);
    if (wait !== undefined) await wait;
    try {
      return await work();
    } finally {
      this.release(subject, slots);
    }
  }

  /**
   * Acquires slots. Returns undefined if they were free, or else a promise that resolves once they are acquired. The
   * caller must `release` them, even if it has stopped waiting.
   */
  acquire(subject = "", slots = 1): Promise<void> | undefined {
    if (this.#waiters.length === 0 && this.#isFree(slots) && this.#isInShare(subject, slots)) {
      this.#running.add(subject, slots);
      return undefined;
    }
    return new Promise((start) => {
      this.#waiters.push(subject, { subject, slots, start });
      this.#admit();
    });
  }

  release(subject = "", slots = 1): void {
    this.#running.add(subject, -slots);
    this.#admit();
  }

  #admit(): void {
    const waiters = this.#waiters;
    for (let passed = 0; passed < waiters.subjectCount;) {
      const { subject, slots, start } = waiters.peek() as Waiter;
      if (!this.#isInShare(subject, slots)) {
        waiters.pass();
        passed += 1;
        continue;
      }
      // No task may overtake the next waiter, so a task that needs many slots cannot starve.
      if (!this.#isFree(slots)) return;
      waiters.shift(slots);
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
