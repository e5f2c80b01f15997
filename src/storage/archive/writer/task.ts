import { onAbort, problemOf, type ProglogError } from "#base";
import type { Clock, Random } from "#base";
import { retryDelayMs } from "../stores/retry.ts";

export interface TaskOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  /** Does what is due, and returns the time until it is called again. */
  readonly step: () => Promise<number>;
  /** Lowers the longest backoff. */
  readonly backoffMsMax?: number | undefined;
  /** Called after each step, with its error. It can return a wait that replaces the backoff. */
  readonly onOutcome: (error: ProglogError | undefined) => number | undefined;
}

/** Repeats a step until the signal is aborted, with a backoff after failures. */
export class Task {
  /** Rejects only with an `AssertionError`. */
  readonly ended: Promise<void>;
  readonly #options: TaskOptions;
  #isWoken = false;
  #endSleep: (() => void) | undefined;

  constructor(options: TaskOptions) {
    this.#options = options;
    onAbort(options.signal, () => this.wake());
    this.ended = this.#run();
  }

  /** Makes the next step begin without a wait. */
  wake(): void {
    this.#isWoken = true;
    this.#endSleep?.();
  }

  async #run(): Promise<void> {
    const { random, signal, step, onOutcome, backoffMsMax = Infinity } = this.#options;
    const isOver = (): boolean => signal.aborted;
    // The owner's constructor ends first.
    await Promise.resolve();
    for (let failures = 0; !isOver();) {
      this.#isWoken = false;
      const outcome = await step().catch(problemOf);
      if (isOver()) return;
      if (typeof outcome === "number") {
        failures = 0;
        onOutcome(undefined);
        await this.#sleep(outcome);
      } else {
        failures += 1;
        await this.#sleep(
          onOutcome(outcome) ?? Math.min(backoffMsMax, retryDelayMs(failures, random)),
        );
      }
    }
  }

  async #sleep(ms: number): Promise<void> {
    if (this.#isWoken || ms <= 0) return;
    let cancel = (): void => undefined;
    await new Promise<void>((resolve) => {
      this.#endSleep = resolve;
      cancel = this.#options.clock.after(ms, resolve);
    });
    cancel();
  }
}
