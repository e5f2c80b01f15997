/** Lets a queue choose the retries of each record, and act once a record's last failure has committed. */
import { limits, type ProglogError, type WorkResult } from "#base";
import { named } from "./call-stack.ts";
import type { Delivery } from "./consumer-types.ts";
import { describeError } from "./error-text.ts";
import type { WorkerSettings } from "./options.ts";
import type { WorkerPorts } from "./ports.ts";
import type { Problems } from "./problems.ts";

/** The server applies these settings of a `Work` call to all the failures in that call. */
export type RetryLimits = Pick<WorkerSettings, "attempts" | "delayMsMin" | "delayMsMax">;

export interface RetryRules {
  /** Names the record's job in a message. */
  describe(record: Delivery): string;
  /** Undefined if the worker's settings apply. */
  limitsOf(record: Delivery): RetryLimits | undefined;
  /** Undefined if the server computes the delay. */
  delayMsAfter(record: Delivery, error: unknown): number | undefined;
  /** Called once the server has responded to a failure that may have been the record's last. */
  readonly afterFailure:
    ((record: Delivery, error: unknown, signal: AbortSignal) => Promise<void>) | undefined;
}

interface Host {
  readonly ports: WorkerPorts;
  readonly problems: Problems;
  readonly attempts: number;
  /** The name by which `close` recognises that it was called from the application's code in this worker. */
  readonly handlerName: string;
  afterResults(callback: () => void): void;
  followUpEnded(): void;
}

/** Applies `RetryRules` for one worker. */
export class Retries {
  readonly #rules: RetryRules;
  readonly #host: Host;
  /** The results whose `afterFailure` is running or may still run, with the server's rejection of their outputs. */
  readonly #open = new Map<WorkResult, ProglogError | undefined>();
  readonly #follow: (result: WorkResult, record: Delivery, error: unknown) => Promise<void>;
  #dropped = new AbortController();

  constructor(rules: RetryRules, host: Host) {
    this.#rules = rules;
    this.#host = host;
    this.#follow = named(host.handlerName, async (result, record, error) => {
      const { signal } = this.#dropped;
      await new Promise<void>((resolve) => host.afterResults(resolve));
      const rejection = this.#open.get(result);
      try {
        if (!signal.aborted && (result.outcome !== "done" || rejection !== undefined)) {
          await rules.afterFailure?.(record, rejection ?? error, signal);
        }
      } catch (thrown) {
        this.#report("onDead", record, thrown);
      }
      if (this.#open.delete(result)) host.followUpEnded();
    });
  }

  get hasFollowUps(): boolean {
    return this.#open.size > 0;
  }

  /** While this is true, the worker leases no records, which keeps the follow-ups bounded. */
  get isFull(): boolean {
    return this.#open.size >= limits.workLeasesMax;
  }

  limitsOf(record: Delivery): RetryLimits | undefined {
    return this.#rules.limitsOf(record);
  }

  delayMsAfter(record: Delivery, error: unknown): number | undefined {
    try {
      return this.#rules.delayMsAfter(record, error);
    } catch (thrown) {
      this.#report("backoff", record, thrown);
      return undefined;
    }
  }

  /** Call this after queueing a result that fails or rejects its record, or has outputs that the server can reject. */
  queued(result: WorkResult, record: Delivery, error: unknown): void {
    if (this.#rules.afterFailure === undefined) return;
    const attempts = this.limitsOf(record)?.attempts ?? this.#host.attempts;
    if (result.outcome !== "reject" && record.attempt < attempts) return;
    this.#open.set(result, undefined);
    void this.#follow(result, record, error);
  }

  outputsRejected(results: readonly WorkResult[], error: ProglogError): void {
    for (const result of results) {
      if (result.outcome === "done" && this.#open.has(result)) this.#open.set(result, error);
    }
  }

  /** Stops waiting for the follow-ups. */
  drop(): void {
    this.#dropped.abort();
    this.#dropped = new AbortController();
    this.#open.clear();
  }

  #report(option: string, record: Delivery, thrown: unknown): void {
    const { ports, problems } = this.#host;
    ports.testServer?.()?.onThrown?.(thrown);
    const text = (): string =>
      `${option} failed for ${this.#rules.describe(record)}: ${describeError(thrown)}`;
    problems.reportRecordError(thrown, record, text);
  }
}
