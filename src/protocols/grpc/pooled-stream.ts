import type { ServiceStatus } from "#api/codecs";
import type { ProglogError } from "#base";

/**
 * A stream of requests that the client keeps for later calls, and has marked with `POOLED_HEADER`. Between requests it
 * is idle, and the server ends it when it needs the connection or the memory. Such a client retries a request that
 * crosses the end of the stream. Other clients may not, so their streams count as running calls.
 */
export interface PooledStream {
  /**
   * Ends the stream with the status OK, once the requests that have begun have their responses. If a permission was
   * `revoked`, a request that only waits fails with that error instead, because it can outlast the drain timeout.
   */
  end(revoked?: ProglogError): void;
}

/** Observes the requests of a pooled stream. Only the handler knows which request a response belongs to. */
export interface RequestWatcher {
  /** `request` must be the object that the handler received. `failure` is an error that the response contains. */
  responding(request: Buffer, response: Buffer, failure?: ServiceStatus): void;
}

/** The idle streams of one connection. */
export class IdleStreams {
  /** The value is whether the stream was already idle at the last `check`. */
  readonly #streams = new Map<PooledStream, boolean>();
  #isClosed = false;

  get size(): number {
    return this.#streams.size;
  }

  add(stream: PooledStream): void {
    if (this.#isClosed) stream.end();
    else this.#streams.set(stream, false);
  }

  /** Returns whether the stream was idle. */
  delete(stream: PooledStream): boolean {
    return this.#streams.delete(stream);
  }

  /** Call this at a fixed interval. A busy stream is often idle for a moment, so one check is not enough to end it. */
  check(areCallsScarce: boolean): void {
    for (const [stream, wasIdle] of this.#streams) {
      if (wasIdle && areCallsScarce) this.#end(stream);
      else this.#streams.set(stream, true);
    }
  }

  /** Ends the idle streams, and those that fall idle later. */
  close(): void {
    this.#isClosed = true;
    for (const stream of this.#streams.keys()) this.#end(stream);
  }

  #end(stream: PooledStream): void {
    this.#streams.delete(stream);
    stream.end();
  }
}
