import { setMaxListeners } from "node:events";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

/** How late a request may time out, as a fraction of its timeout. */
const LATE_FRACTION = 1 / 16;

/** A timer and an `AbortSignal`, shared by requests whose deadlines are close together. */
export class Timeout {
  readonly #controller = new AbortController();
  readonly signal: AbortSignal = this.#controller.signal;
  #timer: NodeJS.Timeout | undefined;
  #atMs = 0;
  #requests = 0;

  constructor() {
    // Remove the listener limit, because every append that waits for a leader listens to this signal.
    setMaxListeners(0, this.signal);
  }

  /**
   * Lets a request share this signal. Returns false if the signal would abort before the request's deadline, or too
   * long after it.
   */
  tryToJoin(timeoutMs: number): boolean {
    if (this.signal.aborted) return false;
    const dueMs = performance.now() + timeoutMs;
    const lateMs = Math.min(Math.floor(LATE_FRACTION * timeoutMs), limits.kafkaTimeoutLateMsMax);
    if (this.#requests === 0) {
      this.#atMs = dueMs + lateMs;
      const delayMs = Math.min(timeoutMs + lateMs, baseLimits.timerMsMax);
      this.#timer = setTimeout(() => this.#controller.abort(timedOut()), delayMs).unref();
    } else if (this.#atMs < dueMs || this.#atMs > dueMs + lateMs) {
      return false;
    }
    this.#requests += 1;
    return true;
  }

  /** Removes a request that has completed. */
  leave(): void {
    this.#requests -= 1;
    if (this.#requests === 0) clearTimeout(this.#timer);
  }
}

/**
 * Lets requests on one connection share an `AbortSignal` if their deadlines are close together. Creating a signal for
 * each request would be one of the most expensive steps in handling it.
 */
export class Timeouts {
  #newest: Timeout | undefined;

  /** Returns a shared timeout that expires after about `timeoutMs`. Call its `leave` when the request completes. */
  join(timeoutMs: number): Timeout {
    if (this.#newest?.tryToJoin(timeoutMs) !== true) {
      this.#newest = new Timeout();
      this.#newest.tryToJoin(timeoutMs);
    }
    return this.#newest;
  }
}

function timedOut(): DOMException {
  return new DOMException("the request timed out", "TimeoutError");
}
