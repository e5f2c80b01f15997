import * as limits from "./limits.ts";

/** Interval of a timer that only has to exist. */
const AWAKE_MS = limits.timerMsMax;

/** The started parts of a server, which stop in reverse order. */
export class StopStack implements AsyncDisposable {
  readonly #stops: (() => Promise<void> | void)[] = [];
  #stopping: Promise<void> | undefined;

  /** Registers how to stop a part that has started. */
  started(stop: () => Promise<void> | void): void {
    this.#stops.push(stop);
  }

  /** Stops all parts, even if one of them fails. Rejects with the first failure. */
  stop(): Promise<void> {
    this.#stopping ??= keptAwake(this.#stop());
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #stop(): Promise<void> {
    const failures: unknown[] = [];
    for (const stop of this.#stops.toReversed()) {
      try {
        await stop();
      } catch (failure) {
        failures.push(failure);
      }
    }
    if (failures.length > 0) throw failures[0];
  }
}

/**
 * The timers of the server do not keep the process alive. A part that stops may wait only for such a timer, for example
 * a leader whose followers are unreachable, and the process would end before the log is closed.
 */
async function keptAwake(stopping: Promise<void>): Promise<void> {
  const timer = setInterval(() => undefined, AWAKE_MS);
  try {
    await stopping;
  } finally {
    clearInterval(timer);
  }
}
