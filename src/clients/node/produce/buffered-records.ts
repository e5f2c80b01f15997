import { Deferred, ProglogError } from "#base";

/** One failure is enough to make `close` reject, so further failed producers need not be kept in memory. */
const FAILED_PRODUCERS_MAX = 100;

interface Buffering {
  flush(): Promise<void>;
  close(): Promise<void>;
}

/** The records that a client has accepted and that are not durable yet. The client stores them before it disconnects. */
export class BufferedRecords {
  /** The producers that have such records. */
  readonly producers: Set<Buffering> = new Set();
  /** The producers that have lost records, and have not thrown that failure from `flush` or `close`. */
  readonly #failed = new Set<Buffering>();
  /** The number of appends that `track` is following. */
  #running = 0;
  #lastEnded: Deferred<void> | undefined;
  /** The first append that has run out of retries while `store` waited for it. */
  #timedOut: ProglogError | undefined;
  #storing: Promise<void> | undefined;
  #isSealed = false;

  get isEmpty(): boolean {
    return this.#running === 0 && this.producers.size === 0 && this.#failed.size === 0;
  }

  /** Whether producers must reject new records, which `store` would miss. */
  get isSealed(): boolean {
    return this.#isSealed;
  }

  /** Makes `store` wait for an append, unless it is already waiting: a loop of appends must not delay it forever. */
  track<T>(append: Promise<T>): Promise<T> {
    if (this.#storing !== undefined) return append;
    this.#running += 1;
    return append.then(this.#succeeded, this.#rejected);
  }

  failed(producer: Buffering): void {
    if (this.#failed.size < FAILED_PRODUCERS_MAX) this.#failed.add(producer);
  }

  reported(producer: Buffering): void {
    this.#failed.delete(producer);
  }

  /** Waits for the running appends, and then closes the producers. Rejects if records may be lost. */
  store(): Promise<void> {
    return (this.#storing ??= this.#store());
  }

  /** Waits for the records that the producers have now, and leaves them open. Rejects if records may be lost. */
  async flush(): Promise<void> {
    await Promise.all([...this.#failed, ...this.producers].map((each) => each.flush()));
  }

  /** Call this when the client disconnects. */
  seal(): void {
    this.#isSealed = true;
  }

  async #store(): Promise<void> {
    // The appends come first, because a typed producer's `send` ends by adding its record to a producer.
    if (this.#running > 0) await (this.#lastEnded = new Deferred()).promise;
    this.seal();
    const producers = new Set([...this.#failed, ...this.producers]);
    const outcomes = await Promise.allSettled(Array.from(producers, (each) => each.close()));
    this.producers.clear();
    this.#failed.clear();
    const failure: unknown = outcomes.find((each) => each.status === "rejected")?.reason;
    if ((failure ?? this.#timedOut) === undefined) return;
    const cause = ProglogError.from(failure ?? this.#timedOut);
    const message = `the client is closed, but records may be lost: ${cause.message}`;
    throw new ProglogError(cause.code, message, { cause, details: cause.details });
  }

  readonly #succeeded = <T>(result: T): T => {
    if (--this.#running === 0) this.#lastEnded?.resolve();
    return result;
  };

  readonly #rejected = (error: unknown): never => {
    // Other errors, such as invalid input or an abort, concern only the append's caller.
    const isTimeout =
      error instanceof ProglogError && (error.retryable || error.code === "DEADLINE_EXCEEDED");
    if (isTimeout && this.#lastEnded !== undefined) this.#timedOut ??= error;
    this.#succeeded(undefined);
    throw error;
  };
}
