import type { ProglogError } from "#base";
import type { Readiness } from "#protocols/http";

export type { Readiness };

/**
 * Tracks whether the server is starting, ready, stopping or has failed. This object is created before the other
 * components, because the health port reports its state.
 */
export class ServerState {
  readonly #onFailure: ((error: ProglogError) => void) | undefined;
  /** Why the process is not ready: it is starting, is shutting down, or has failed. */
  #reason: string | undefined = "the server is starting";
  /** The cluster-related reason why this server is not ready; undefined if there is none. */
  #clusterReason: string | undefined;
  #wasReady = false;
  #hasServed = false;
  readonly #listeners: ((isReady: boolean) => void)[] = [];

  constructor(onFailure: ((error: ProglogError) => void) | undefined) {
    this.#onFailure = onFailure;
  }

  /** Sets the cluster-related reason why the server is not ready, such as a missing leader. Undefined clears it. */
  setClusterReason(reason: string | undefined): void {
    this.#clusterReason = reason;
    this.#notify();
  }

  /** Called when all components have started. From now on, readiness depends on the cluster. */
  started(): void {
    this.#hasServed = true;
    this.#become(undefined);
  }

  closing(): void {
    this.#become("the server is shutting down");
  }

  failed(error: ProglogError): void {
    // `/readyz` shows the reason without a login, and the message could name a topic.
    this.#become(`the server has failed with ${error.code}`);
    this.#onFailure?.(error);
  }

  /** Calls `listener` immediately and after each change. */
  onChange(listener: (isReady: boolean) => void): void {
    this.#listeners.push(listener);
    this.#wasReady = this.readiness.ready;
    listener(this.#wasReady);
  }

  /** Whether startup has completed. */
  get hasServed(): boolean {
    return this.#hasServed;
  }

  get readiness(): Readiness {
    const reason = this.#reason ?? this.#clusterReason;
    return reason === undefined ? { ready: true } : { ready: false, reason };
  }

  #become(reason: string | undefined): void {
    this.#reason = reason;
    this.#notify();
  }

  #notify(): void {
    const { ready } = this.readiness;
    if (ready === this.#wasReady) return;
    this.#wasReady = ready;
    for (const listener of this.#listeners) listener(ready);
  }
}
