/** Decides which failures of the application make a wait (`idle`, `advance` or `records`) reject. */
import { NOT_RETRYABLE, ProglogError } from "#base";
import type { Crash } from "./kafka/crashes.ts";
import type { ServerLink } from "./link.ts";
import type { Pending } from "./patience.ts";
import type { Replicas } from "./replicas.ts";
import { misdirectedRecords, starvedConsumers } from "./starved.ts";

export interface FailuresOptions {
  readonly strict: boolean;
  readonly failOnError: boolean;
  readonly ignoreCrashesOf: readonly string[];
}

interface Failure {
  /** The worker or the Kafka groups that failed. */
  readonly sources: readonly string[];
  readonly error: Error;
}

const CRASH_ADVICE =
  "Check the Kafka client's log for an error. If the consumer stops or retries on purpose, add its group to startTestServer({ ignoreCrashesOf })";

export class Failures {
  readonly #replicas: Replicas;
  readonly #link: ServerLink;
  readonly #options: FailuresOptions;
  /** The workers and Kafka groups whose failures have been thrown to the test since the last `clear` or `reset`. */
  readonly #reported = new Set<string>();
  #hasTimedOut = false;
  /** The failure that `peek` last threw, kept so that later calls throw it again until it is consumed. */
  #peeked: Error | undefined;

  constructor(replicas: Replicas, link: ServerLink, options: FailuresOptions) {
    this.#replicas = replicas;
    this.#link = link;
    this.#options = options;
  }

  /**
   * In strict mode, throws the next failure and consumes it. A handler's error is thrown unwrapped, so that the test
   * runner shows the assertion's diff and source line.
   */
  check(): void {
    if (!this.#options.strict) return;
    const failure = this.#next();
    const error = this.#link.takeFailedAssertion() ?? failure;
    this.#peeked = undefined;
    if (error !== undefined) throw error;
  }

  /**
   * Throws the next failure, but keeps it until `check` or `takeUnseen` is called. A test may retry `records` until it
   * resolves, and would miss a failure that was thrown only once.
   */
  peek(): void {
    this.#peeked = this.#next();
    if (this.#peeked !== undefined) throw this.#peeked;
  }

  noteTimeout(): void {
    this.#hasTimedOut = true;
  }

  /**
   * Reports consumers that cannot get records, for example because their topic is missing or their group is paused.
   * Call it only when `idle`, `advance` or `records` has finished waiting, because until then a handler may still
   * create the topic or resume the group.
   */
  checkStarved(): void {
    const { leader, kafka } = this.#replicas;
    if (!this.#options.strict || leader === undefined) return;
    const workers = [...this.#link.workers];
    const errors = [
      ...this.#failuresOf(kafka.crashes.notRestarted(leader)).map(({ error }) => error),
      ...starvedConsumers(leader, workers, kafka),
      ...misdirectedRecords(leader, workers, kafka),
    ];
    for (const error of errors) this.report(error);
  }

  report(error: Error): void {
    if (this.#options.strict) throw error;
  }

  /**
   * Yields what `idle` and `advance` must wait for before they can rule out a failure: departed Kafka members that may
   * have crashed, and workers that are still sending results.
   */
  *pending(): Generator<Pending, void> {
    const { strict, failOnError } = this.#options;
    if (!strict) return;
    yield* this.#replicas.kafka.crashes.undecided();
    if (!failOnError) return;
    // Wait for workers that are still sending their handlers' results. The server may reject the records that a handler
    // produced, and the worker only learns of that failure from the response.
    for (const worker of this.#link.workers) {
      if (worker.hasResults?.() !== true) continue;
      const text = `a worker of the group "${worker.group}" is sending its results`;
      yield { id: text, progress: 0, text };
    }
  }

  /**
   * Returns a failure that the finished test has not seen, so that `clear` or `reset` can throw it. Follow-on failures
   * are ignored, because they must not fail the next test. A failure counts as follow-on if its worker or group has
   * already failed the finished test, or if a call such as `idle` has timed out.
   */
  takeUnseen(): Error | undefined {
    const unseen = this.#take().find(
      ({ sources }) => !this.#hasTimedOut && !sources.some((each) => this.#reported.has(each)),
    );
    this.#reported.clear();
    this.#hasTimedOut = false;
    this.#peeked = undefined;
    return unseen?.error;
  }

  #next(): Error | undefined {
    const failures = this.#take();
    for (const source of failures.flatMap(({ sources }) => sources)) this.#reported.add(source);
    return this.#peeked ?? failures[0]?.error;
  }

  #take(): Failure[] {
    const { strict, failOnError } = this.#options;
    const { leader, kafka } = this.#replicas;
    const crashes =
      strict && leader !== undefined ? this.#failuresOf(kafka.crashes.take(leader)) : [];
    if (!failOnError) return crashes;
    const { unhandled } = this.#link;
    const errors = Array.from(unhandled, ([worker, error]) => ({ sources: [worker], error }));
    unhandled.clear();
    return [...errors, ...crashes];
  }

  #failuresOf(crashes: Iterable<Crash>): Failure[] {
    const { ignoreCrashesOf } = this.#options;
    return [...crashes]
      .filter(({ groups }) => !groups.some((group) => ignoreCrashesOf.includes(group)))
      .map(({ groups, message }) => ({
        sources: groups,
        error: new ProglogError("UNAVAILABLE", `${message}. ${CRASH_ADVICE}`, {
          details: NOT_RETRYABLE,
        }),
      }));
  }
}
