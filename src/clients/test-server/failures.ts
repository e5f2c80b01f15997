/** Decides what a failure of the application does to a wait: `failOnError` rejects it, and `strict` alone warns. */
import { NOT_RETRYABLE, printable, ProglogError } from "#base";
import { remember } from "./kafka/recent.ts";
import type { ServerLink } from "./link.ts";
import { listed, type Pending } from "./patience.ts";
import type { Replicas } from "./replicas.ts";
import { starvedConsumers } from "./starved.ts";

export interface FailuresOptions {
  readonly strict: boolean;
  readonly failOnError: boolean;
}

export class Failures {
  readonly #replicas: Replicas;
  readonly #link: ServerLink;
  readonly #options: FailuresOptions;
  readonly #warned = new Map<string, true>();
  /** Whether a wait has rejected since the last `clear` or `reset`. */
  #hasRejected = false;

  constructor(replicas: Replicas, link: ServerLink, options: FailuresOptions) {
    this.#replicas = replicas;
    this.#link = link;
    this.#options = options;
  }

  /** Reports the handler errors and crashes since the previous call. */
  check(): void {
    const error = this.#take();
    if (error !== undefined) throw error;
  }

  /** For the end of a wait, because a running handler may still create a topic or resume a group. */
  checkStarved(): void {
    const { leader, kafka } = this.#replicas;
    if (!this.#options.strict || leader === undefined) return;
    for (const error of starvedConsumers(leader, [...this.#link.workers], kafka)) {
      this.report(error);
    }
  }

  report(error: ProglogError): void {
    if (this.#options.failOnError) throw error;
    if (!this.#options.strict || this.#warned.has(error.message)) return;
    remember(this.#warned, error.message, true);
    process.emitWarning(
      `${printable(error.message)}. To fail the test, use startTestServer({ failOnError: true })`,
      "ProglogWarning",
    );
  }

  /** What may still turn out to be a failure. */
  *pending(): Generator<Pending, void> {
    const { strict, failOnError } = this.#options;
    if (!strict) return;
    for (const departure of this.#replicas.kafka.crashes.undecided()) {
      // The wait for a mere warning must not cause a timeout.
      yield failOnError ? departure : { untilMs: Infinity };
    }
    if (!failOnError) return;
    // A worker learns from the response that the server has rejected its outputs.
    for (const worker of this.#link.workers) {
      if (worker.hasResults?.() !== true) continue;
      const text = `a worker of the group "${worker.group}" is sending its results`;
      yield { id: text, progress: 0, text };
    }
  }

  /** Passes on the outcome of a wait, and notes a rejection. */
  async watch<T>(wait: Promise<T>): Promise<T> {
    try {
      return await wait;
    } catch (error) {
      this.#hasRejected = true;
      throw error;
    }
  }

  /**
   * For `clear` and `reset`: a failure that the finished test has not seen. If it were dropped, later tests could pass
   * without a consumer. After a rejected wait, further errors are its aftermath, and must not fail the next test.
   */
  takeUnseen(): Error | undefined {
    const error = this.#take();
    const hasRejected = this.#hasRejected;
    this.#hasRejected = false;
    return hasRejected ? undefined : error;
  }

  #take(): Error | undefined {
    const { strict, failOnError } = this.#options;
    // Otherwise the worker's own warning is enough.
    const thrown = failOnError ? this.#link.takeError() : undefined;
    const { leader, kafka } = this.#replicas;
    if (thrown !== undefined || !strict || leader === undefined) return thrown;
    const crashes = kafka.crashes.take(leader);
    if (crashes.length === 0) return undefined;
    const message = `${listed(crashes)}. See the Kafka client's log for the cause`;
    const error = new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE });
    if (failOnError) return error;
    this.report(error);
    return undefined;
  }
}
