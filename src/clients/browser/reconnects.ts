import { isTokenEnded, limits, type ProglogError } from "#base";
import type { StreamOptions } from "#clients/core";
import { type Endpoint, queryOf } from "./endpoint.ts";
import type { Retries } from "./retries.ts";

/** Decides whether and when a record stream reconnects. */
export class Reconnects {
  readonly #endpoint: Endpoint;
  readonly #follow: boolean;
  readonly #signal: AbortSignal | undefined;
  readonly #retries: Retries;
  #connectedAtMs = performance.now();

  constructor(endpoint: Endpoint, { follow = false, signal }: StreamOptions) {
    this.#endpoint = endpoint;
    this.#follow = follow;
    this.#signal = signal;
    this.#retries = endpoint.retries(follow);
  }

  /** Call this when a record arrives. Resets the retry count and the backoff delay. */
  progressed(): void {
    this.#retries.reset();
  }

  /**
   * Waits for the backoff delay after the stream has failed, or throws if no retry is allowed. `path` is the URL path
   * and query with which the stream will resume.
   */
  async failed(caught: unknown, path: string): Promise<void> {
    const error = this.#endpoint.errorOf(caught, this.#signal);
    if (this.#follow && !isTokenEnded(error) && (await this.#wasQuiet(error, path))) {
      this.#retries.reset();
    }
    await this.#retries.failed(error, this.#signal);
    this.#connectedAtMs = performance.now();
  }

  /** Whether the stream was merely idle. Proxies close idle streams, and that must not use up the attempts. */
  async #wasQuiet({ code }: ProglogError, path: string): Promise<boolean> {
    if (code !== "UNAVAILABLE" && code !== "DEADLINE_EXCEEDED") return false;
    // A long-lived connection counts as healthy, so that occasional restarts over days do not use up the attempts.
    if (performance.now() - this.#connectedAtMs > limits.sseHeartbeatMs) return true;
    // The stream may have been closed by a proxy because it was idle, or by the server after a temporary error. Both
    // look the same to the client, so repeat the read without `follow`. An empty response shows that the stream was
    // idle: the server is up to date and has no further record.
    const query = queryOf(path);
    query.set("follow", "false");
    query.set("limit", "1");
    query.set("linearizable", "false");
    try {
      const response = await this.#endpoint.request(
        `/v1/records?${query.toString()}`,
        {},
        this.#signal,
      );
      return (await response.text()) === "";
    } catch (caught) {
      // `OFFSET_OUT_OF_RANGE` also shows that the stream was idle: it was waiting for an offset beyond the log's end.
      return this.#endpoint.errorOf(caught, this.#signal).code === "OFFSET_OUT_OF_RANGE";
    }
  }
}
