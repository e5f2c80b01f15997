import type { Observer } from "#base";

/** Logs an unreachable peer once, not separately for both of its connections. */
export class PeerComplaints {
  readonly #observer: Observer;
  #isLossTold = false;
  #failure = "";

  constructor(observer: Observer) {
    this.#observer = observer;
  }

  /** Call this when a connection opens, so that the next failure is logged even if it repeats an earlier one. */
  opened(): void {
    this.#isLossTold = false;
    this.#failure = "";
  }

  /**
   * Logs that a connection was lost (`wasOpen` is true) or that a connection attempt failed. Repeats of the same
   * warning are suppressed until a connection opens again.
   */
  ended(peer: string, reason: string, wasOpen: boolean): void {
    if (wasOpen ? this.#isLossTold : reason === this.#failure) return;
    if (wasOpen) this.#isLossTold = true;
    else this.#failure = reason;
    this.#observer.log("warn", "peer.connection-ended", { peer, reason });
  }
}
