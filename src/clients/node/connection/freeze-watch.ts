import * as limits from "../limits.ts";

/**
 * Detects that the process was suspended, as a serverless function is between invocations. After a long suspension, the
 * servers have closed the client's connections, although the sockets appear open until the next write.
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
