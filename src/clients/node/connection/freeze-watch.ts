import * as limits from "../limits.ts";

/**
 * Notices that the process did not run for a while, like a serverless function between invocations.
 * The servers have dropped its connections by then, but the sockets look open until the next write.
 */
export class FreezeWatch {
  readonly #onThawed: () => void;
  readonly #timer = setInterval(() => this.check(), limits.freezeCheckIntervalMs).unref();
  /** Wall-clock time, because the monotonic clock stops while a machine is suspended. */
  #ranAtMs = Date.now();

  constructor(onThawed: () => void) {
    this.#onThawed = onThawed;
  }

  /** Call this before using a connection, because the timer may not have fired yet after a freeze. */
  check(nowMs: number = Date.now()): void {
    const wasFrozen = nowMs - this.#ranAtMs >= limits.freezeMsMin;
    this.#ranAtMs = nowMs;
    if (wasFrozen) this.#onThawed();
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
