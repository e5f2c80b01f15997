import { BackgroundLoop, Deferred, errorText, onAbort, textPrefix, within } from "#base";
import type { Clock, Observer } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { KEYS_NAME } from "./key-set.ts";
import type { KeySource, TokenKey } from "./key-set.ts";

export interface ProviderKeysOptions {
  /** Rejects if the provider cannot be used. */
  readonly fetchKeys: (signal: AbortSignal) => Promise<readonly TokenKey[]>;
  readonly clock: Clock;
  readonly observer: Observer;
}

/**
 * Caches the keys of a provider, and refreshes them in the background. The server neither waits for the first fetch
 * nor drops its keys after a failed one, so that it does not depend on the provider being up.
 */
export class ProviderKeys implements KeySource {
  keys: readonly TokenKey[] = [];
  readonly #options: ProviderKeysOptions;
  readonly #loop: BackgroundLoop;
  readonly #listeners: (() => void)[] = [];
  /** Resolves with the outcome of the next fetch that starts. Undefined unless a token is waiting for it. */
  #wanted: Deferred<boolean> | undefined;
  #fetchedAtMs = -Infinity;
  /** The reason for the latest failure, while it lasts. Each new reason is logged once. */
  #failure: string | undefined;

  constructor(options: ProviderKeysOptions) {
    this.#options = options;
    const { clock } = options;
    this.#loop = new BackgroundLoop({
      name: `${KEYS_NAME}.refresh`,
      clock,
      step: () => this.#step(),
    });
    this.#loop.start(0);
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  async refreshed(): Promise<boolean> {
    const { promise } = (this.#wanted ??= new Deferred());
    this.#loop.wake();
    return (await within(this.#options.clock, limits.keysWaitMsMax, promise)) === true;
  }

  close(): void {
    this.#loop.stop();
    this.#wanted?.resolve(false);
  }

  async #step(): Promise<number> {
    const { clock } = this.#options;
    const earlyMs = this.#fetchedAtMs + limits.keysRefreshMsMin - clock.monotonic();
    if (earlyMs > 0) return earlyMs;
    const wanted = this.#wanted;
    this.#wanted = undefined;
    this.#fetchedAtMs = clock.monotonic();
    const isFetched = await this.#fetch();
    wanted?.resolve(isFetched);
    return isFetched ? limits.keysRefreshMs : limits.keysRefreshMsMin;
  }

  async #fetch(): Promise<boolean> {
    const { fetchKeys, clock, observer } = this.#options;
    const { signal } = this.#loop;
    const timeout = new AbortController();
    const cancel = clock.after(limits.keysFetchTimeoutMs, () => timeout.abort());
    const release = onAbort(signal, () => timeout.abort());
    let keys: readonly TokenKey[];
    try {
      keys = await fetchKeys(timeout.signal);
    } catch (error) {
      if (!signal.aborted) this.#failed(textPrefix(errorText(error), baseLimits.errorTextCharsMax));
      return false;
    } finally {
      cancel();
      release();
    }
    const hasChanged = !areSame(keys, this.keys);
    this.keys = keys;
    if (hasChanged) for (const listener of this.#listeners) listener();
    if (keys.length === 0) {
      this.#failed("the issuer publishes no keys");
      return false;
    }
    if (!hasChanged && this.#failure === undefined) return true;
    this.#failure = undefined;
    observer.count(`${KEYS_NAME}_reloads_total`);
    observer.gauge(`${KEYS_NAME}_reload_failed`, 0);
    observer.log("info", `${KEYS_NAME}.reloaded`, { count: keys.length });
    return true;
  }

  #failed(reason: string): void {
    const { observer } = this.#options;
    observer.count(`${KEYS_NAME}_reload_failures_total`);
    observer.gauge(`${KEYS_NAME}_reload_failed`, 1);
    if (reason === this.#failure) return;
    this.#failure = reason;
    const kept = this.keys.length === 0 ? "no keys" : "the previous keys";
    observer.log("error", `${KEYS_NAME}.refused`, { reason, kept });
  }
}

function areSame(one: readonly TokenKey[], other: readonly TokenKey[]): boolean {
  return (
    one.length === other.length &&
    one.every(({ fingerprint }, at) => fingerprint === other[at]?.fingerprint)
  );
}
