/**
 * Caches and renews a client's token. Calls trigger the renewal, so an unused client runs no timer and needs no
 * cleanup. The token's claims only decide when to renew: whether a token is valid is up to the server.
 */
import {
  backoffMs,
  bindContext,
  checkToken,
  type Clock,
  errorText,
  isTokenEnded,
  isTokenRejected,
  limits,
  misconfigured,
  type PasswordOptions,
  ProglogError,
  systemClock,
  type TokenOptions,
  type Warnings,
  withoutTokens,
} from "#base";

/** A source of tokens that can be asked again. */
export interface TokenSupply {
  /** Names the source in messages, such as "the token function". */
  readonly name: string;
  readonly fetch: () => unknown;
  /** The token to start with. */
  readonly first?: string;
  /** The longest time for which a token is used without asking again. */
  readonly ageMsMax?: number;
}

export interface TokenPorts {
  readonly warnings: Pick<Warnings, "once">;
  readonly clock?: Clock;
}

/** The token of one call, which reports the call's outcome to its `TokenSource`. */
export interface CallToken {
  /** Resolves with the token to send. Rejects with `UNAVAILABLE` if there is none. */
  get(): Promise<string>;
  /** Call this when the server responds. */
  accepted(): void;
  /** Whether a new call would send the same token, without starting a renewal. */
  isCurrent(): boolean;
  /** Call this with the call's error. Returns the error to act on, which is retryable if another token may help. */
  failed(error: ProglogError): ProglogError;
}

/** Times are wall-clock times, because the monotonic clock stops while a machine is suspended. */
interface Held {
  readonly token: string;
  readonly expiresAtMs: number;
  renewAtMs: number;
  isRejected: boolean;
}

/** Returns undefined without a token. Throws `CONFIGURATION` for an unusable token, or if there is a password too. */
export function tokenSourceOf(
  { token, username, password }: TokenOptions & PasswordOptions,
  ports: TokenPorts,
  file?: TokenSupply,
): TokenSource | undefined {
  if (token === undefined && file === undefined) return undefined;
  if (username !== undefined || password !== undefined) {
    throw misconfigured("the client has both a token and a username or password: set only one");
  }
  if (token !== undefined && file !== undefined) {
    throw misconfigured("the client has both a token and a token file: set only one");
  }
  if (typeof token !== "function") {
    return new TokenSource(file ?? checkToken(token, "the token"), ports);
  }
  // All calls share the token, so the function must not see the context of the call that happens to renew it.
  return new TokenSource({ name: "the token function", fetch: bindContext(() => token()) }, ports);
}

export class TokenSource {
  /** Undefined for a fixed token. */
  readonly #supply: TokenSupply | undefined;
  readonly #ports: TokenPorts;
  readonly #clock: Clock;
  #held: Held | undefined;
  #renewal: Promise<void> | undefined;
  /** Why the last renewal failed, if it did. */
  #problem = "";
  /** Consecutive renewals without a usable new token. They lengthen the pause before the next renewal. */
  #fruitlessCount = 0;
  #pausedUntilMs = -Infinity;
  #hasWorked = false;
  /** The monotonic times of the first and the last rejection since a server accepted a token. */
  #rejections: { readonly firstMs: number; lastMs: number } | undefined;

  constructor(supply: TokenSupply | string, ports: TokenPorts) {
    this.#ports = ports;
    this.#clock = ports.clock ?? systemClock;
    if (typeof supply === "string") {
      this.#held = { token: supply, expiresAtMs: Infinity, renewAtMs: Infinity, isRejected: false };
      return;
    }
    this.#supply = supply;
    if (supply.first !== undefined) this.#hold(supply.first);
  }

  /** The newest token, for a caller that cannot wait. */
  get latest(): string | undefined {
    return this.#held?.token;
  }

  forCall(): CallToken {
    let sent: string | undefined;
    let failure: ProglogError | undefined;
    /** Whether the supply was asked for this token after a rejection. */
    let isReplacement = false;
    let isAccepted = false;
    const accepted = (): void => {
      if (isAccepted) return;
      isAccepted = true;
      this.#accepted(isReplacement ? sent : undefined);
    };
    const get = async (): Promise<string> => {
      const renewal = this.#renewIfDue();
      if (renewal !== undefined) await renewal;
      const held = this.#held;
      if (held === undefined || (held.isRejected && this.#problem !== "")) {
        throw (failure = withoutToken("UNAVAILABLE", this.#problem));
      }
      isReplacement = this.#rejections !== undefined;
      return (sent = held.token);
    };
    const failed = (error: ProglogError): ProglogError => {
      // The call may not have asked for its token yet, if it is queued behind server discovery, which needs one too.
      const isWaiting = sent === undefined && this.#renewal !== undefined && !this.#isUsable();
      if (isWaiting && error.code === "DEADLINE_EXCEEDED") {
        return withoutToken(error.code, `the call timed out waiting for ${this.#supply?.name}`);
      }
      if (sent === undefined) return failure ?? error;
      if (isTokenEnded(error)) {
        accepted();
        this.#reject(sent);
      }
      const isRejection = error.code === "UNAUTHENTICATED" && isTokenRejected(error);
      return isRejection ? this.#rejected(sent, isReplacement, error) : error;
    };
    const isCurrent = (): boolean => {
      const held = this.#held;
      if (held === undefined || held.token !== sent || held.isRejected) return false;
      return this.#clock.now() < held.renewAtMs;
    };
    return { get, accepted, isCurrent, failed };
  }

  #isUsable(): boolean {
    return this.#held?.isRejected === false && this.#clock.now() < this.#held.expiresAtMs;
  }

  /** Returns the renewal if the caller must wait for it. While the token is usable, it runs in the background. */
  #renewIfDue(): Promise<void> | undefined {
    const supply = this.#supply;
    if (supply === undefined) return undefined;
    const isUsable = this.#isUsable();
    if (isUsable && this.#clock.now() < (this.#held as Held).renewAtMs) return undefined;
    if (this.#clock.monotonic() >= this.#pausedUntilMs) this.#renewal ??= this.#renew(supply);
    return isUsable ? undefined : this.#renewal;
  }

  /** Never rejects. */
  async #renew(supply: TokenSupply): Promise<void> {
    const before = this.#held;
    this.#problem = await this.#ask(supply);
    const held = this.#held;
    if (held !== undefined && held === before) this.#scheduleRenewal(held);
    const isFruitless = held === before || this.#rejections !== undefined;
    this.#fruitlessCount = isFruitless ? this.#fruitlessCount + 1 : 0;
    const { tokenPauseMsMin, tokenPauseMsMax } = limits;
    const pauseMs = backoffMs(this.#fruitlessCount, tokenPauseMsMin, tokenPauseMsMax);
    this.#pausedUntilMs = this.#clock.monotonic() + pauseMs;
    this.#renewal = undefined;
    if (this.#problem !== "" && held?.isRejected === false) {
      const text = `The token could not be renewed, so the client still uses the old one: ${this.#problem}`;
      this.#ports.warnings.once(text, "token renewal");
    }
  }

  /** Resolves with the reason for a failure, or with an empty string. */
  #ask({ name, fetch }: TokenSupply): Promise<string> {
    const before = this.#held;
    return new Promise((resolve) => {
      const cancel = this.#clock.after(limits.tokenTimeoutMs, () =>
        resolve(`${name} did not return within ${limits.tokenTimeoutMs / 1_000} s`),
      );
      // The supply runs in a later microtask, so that one that calls this client does not start a second renewal.
      void Promise.resolve()
        .then(fetch)
        .then((value) => {
          const token = checkToken(value, "its token");
          // A token that arrives after the timeout is used too, or a slow supply could never succeed.
          if (this.#held === before && token !== before?.token) this.#hold(token);
          return "";
        })
        // The error is not kept as a cause, because an HTTP client's error holds the request with its credentials.
        .catch((caught: unknown) => `${name} failed: ${withoutTokens(errorText(caught))}`)
        .then(resolve)
        .finally(cancel);
    });
  }

  #hold(token: string): void {
    const nowMs = this.#clock.now();
    const expiresAtMs = nowMs + remainingMsOf(token, nowMs);
    this.#held = { token, expiresAtMs, renewAtMs: nowMs, isRejected: false };
    this.#scheduleRenewal(this.#held);
  }

  /** A supply that fails, or that caches its token, is asked again whenever half of the remaining time has passed. */
  #scheduleRenewal(held: Held): void {
    const nowMs = this.#clock.now();
    const ageMsMax = this.#supply?.ageMsMax ?? Infinity;
    held.renewAtMs = nowMs + Math.min((held.expiresAtMs - nowMs) / 2, ageMsMax);
  }

  #accepted(replacement: string | undefined): void {
    this.#hasWorked = true;
    // Only a call that began after the rejection shows that the problem is over.
    if (replacement === undefined || replacement !== this.#held?.token) return;
    this.#held.isRejected = false;
    this.#rejections = undefined;
    this.#fruitlessCount = 0;
  }

  /** Returns for how long tokens have been rejected, or undefined if this token has been replaced already. */
  #reject(token: string): number | undefined {
    const held = this.#held;
    if (this.#supply === undefined || held?.token !== token) return undefined;
    const nowMs = this.#clock.monotonic();
    // A replacement that was not rejected for a long time has worked, even if no call had a response to show it.
    const quietMs = nowMs - (this.#rejections?.lastMs ?? nowMs);
    if (this.#rejections === undefined || (!held.isRejected && quietMs > limits.tokenPatienceMs)) {
      this.#rejections = { firstMs: nowMs, lastMs: nowMs };
      this.#pausedUntilMs = -Infinity;
      this.#fruitlessCount = 0;
    }
    this.#rejections.lastMs = nowMs;
    held.isRejected = true;
    return nowMs - this.#rejections.firstMs;
  }

  /**
   * A rejection is final once the supply has had its chance. A client that never worked is probably misconfigured, and
   * gets one replacement. Otherwise the supply may just be late, as when a key is withdrawn before a file is updated.
   */
  #rejected(token: string, isReplacement: boolean, error: ProglogError): ProglogError {
    if (this.#supply === undefined) return error;
    const rejectedMs = this.#reject(token);
    const patienceMs = this.#hasWorked ? limits.tokenPatienceMs : 0;
    if (isReplacement && rejectedMs !== undefined && rejectedMs >= patienceMs) return error;
    const message = `${this.#supply.name} has not provided a valid token yet: ${error.message}`;
    const { details } = error;
    return new ProglogError("UNAVAILABLE", message, { cause: error, details, notAppended: true });
  }
}

function withoutToken(code: "UNAVAILABLE" | "DEADLINE_EXCEEDED", problem: string): ProglogError {
  const details = { reason: "token-unavailable" };
  const message = `the client has no valid token: ${problem}`;
  return new ProglogError(code, message, { details, notAppended: true });
}

/**
 * Estimates for how long a new token is valid. The local clock may differ from the issuer's, but the lifetime from
 * `iat` to `exp` does not depend on it. So the lifetime caps the estimate, and replaces it if the token seems expired.
 */
function remainingMsOf(token: string, nowMs: number): number {
  const { exp, iat } = claimsOf(token);
  const expiresAtMs = typeof exp === "number" ? 1_000 * exp : NaN;
  const issuedAtMs = typeof iat === "number" ? 1_000 * iat : NaN;
  const estimates = [expiresAtMs - nowMs, expiresAtMs - issuedAtMs].filter((ms) => ms > 0);
  return estimates.length > 0 ? Math.min(...estimates) : limits.tokenLifetimeMsDefault;
}

function claimsOf(token: string): { readonly exp?: unknown; readonly iat?: unknown } {
  try {
    const payload = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
    return Object(JSON.parse(atob(payload))) as object;
  } catch {
    return {};
  }
}
