import type { Clock } from "#base";
import * as limits from "../limits.ts";
import type { CheckedClaims } from "./claims.ts";

/** The state that all tokens of a server share. */
export interface TokenScope {
  readonly clock: Clock;
  /** The fingerprints of the current keys. */
  keys: ReadonlySet<string>;
  /** The tokens that have listeners, which must be checked when the keys change. */
  readonly watched: Set<VerifiedToken>;
}

/** A token that was valid when it was checked. It ends when it expires, or when its key is withdrawn. */
export class VerifiedToken {
  readonly subject: string;
  /** The `exp` claim, without the tolerance for clocks. */
  readonly expiresAtMs: number;
  readonly #fingerprint: string;
  readonly #scope: TokenScope;
  readonly #listeners = new Set<() => void>();
  #cancelTimer: (() => void) | undefined;
  #hasEnded = false;

  constructor({ subject, expiresAtMs, key }: CheckedClaims, scope: TokenScope) {
    this.subject = subject;
    this.expiresAtMs = expiresAtMs;
    this.#fingerprint = key.fingerprint;
    this.#scope = scope;
  }

  /** Checks the time and the key, and calls the listeners if the token has just ended. Call it for each new request. */
  isCurrent(): boolean {
    if (this.#hasEnded) return false;
    if (this.#leftMs > 0 && this.#scope.keys.has(this.#fingerprint)) return true;
    this.#hasEnded = true;
    for (const listener of this.#listeners) listener();
    this.#unwatch();
    return false;
  }

  /** Calls back once when the token ends, but never synchronously. Returns a function that unsubscribes. */
  onEnd(listener: () => void): () => void {
    if (this.#hasEnded) return this.#scope.clock.after(0, listener);
    const own = (): void => listener();
    this.#listeners.add(own);
    if (this.#cancelTimer === undefined) this.#watch();
    return () => {
      if (this.#listeners.delete(own) && this.#listeners.size === 0) this.#unwatch();
    };
  }

  get #leftMs(): number {
    return this.expiresAtMs + limits.tokenClockToleranceMs - this.#scope.clock.now();
  }

  #watch(): void {
    const { clock, watched } = this.#scope;
    watched.add(this);
    // Timers do not follow a change of the system's time, so a long wait is divided.
    this.#cancelTimer = clock.after(Math.min(this.#leftMs, limits.keysRefreshMs), () => {
      if (this.isCurrent()) this.#watch();
    });
  }

  #unwatch(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#scope.watched.delete(this);
  }
}
