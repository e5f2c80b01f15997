import { keepAlive } from "#base";

/** The started parts of a server, which stop in reverse order. */
export class StopStack {
  readonly #stops: (() => Promise<void> | void)[] = [];
  #stopping: Promise<void> | undefined;
  /**
   * Set when a test server simulates a crash: the components release their resources without notifying other servers.
   */
  isCrash = false;

  /** Registers how to stop a part that has started. */
  started(stop: () => Promise<void> | void): void {
    this.#stops.push(stop);
  }

  /** Registers a step that runs only in a graceful shutdown. */
  startedOrderly(stop: () => Promise<void> | void): void {
    this.started(() => (this.isCrash ? undefined : stop()));
  }

  /** Stops all parts, even if one of them fails. Rejects with the first failure. */
  stop(how?: "crash"): Promise<void> {
    this.isCrash ||= how === "crash";
    // Keep the process alive until the shutdown completes, because the server's timers do not. Otherwise Node would
    // exit before the log is closed, as soon as a shutdown step waits only for a timer. That happens on a leader whose
    // followers are unreachable.
    this.#stopping ??= this.#stop().finally(keepAlive());
    return this.#stopping;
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
