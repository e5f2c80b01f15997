import type { Duplex } from "node:stream";
import { ESCAPED_COLON, isBasic, ProglogError, sleep } from "#base";
import type { Clock, Observer } from "#base";
import type { AuthorizedCaller, Authorizer } from "./authorizer.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import type { Passwords } from "./sasl.ts";

export interface BasicLoginsOptions {
  readonly passwords: Passwords;
  readonly authorizer: Authorizer;
  readonly observer: Observer;
  readonly clock: Clock;
}

/** The pending or cached result of verifying one `Authorization` header value. */
interface Attempt {
  readonly caller: AuthorizedCaller | Promise<AuthorizedCaller>;
  readonly isAccepted: boolean;
  /** Returns false if the cached result may be stale, so that the password must be checked again. */
  isCurrent(): boolean;
}

interface Connection {
  readonly socket: Duplex;
  readonly attempts: Map<string, Attempt>;
  /**
   * Called with the first user who logs in on this connection, so that the connection counts as that user's. If it
   * returns false, the connection is closed. Undefined once the connection belongs to a client.
   */
  admit: ((subject: string) => boolean) | undefined;
}

/** A connection's memory account, which is charged to `subject`. */
interface Account {
  subject: string;
}

/**
 * Authenticates HTTP and gRPC requests by their `Authorization` header, using the same check as SASL PLAIN. Each
 * request has its own caller, because pools and proxies use one connection for several users.
 *
 * Results are cached per connection. A server-wide cache would let password guesses bypass the limits of `Passwords`.
 */
export class BasicLogins {
  readonly #options: BasicLoginsOptions;
  readonly #connections = new WeakMap<Duplex, Connection>();
  #usersVersion = 0;

  constructor(options: BasicLoginsOptions) {
    this.#options = options;
    options.passwords.onChange(() => (this.#usersVersion += 1));
  }

  /**
   * Registers a new connection. Returns true if it has no client certificate, and so needs a password login. In that
   * case, `admit` is called for the first user who logs in, and the connection is attributed to that user. The
   * connection is closed if `admit` returns false, or if no user logs in before the timeout.
   */
  accept(socket: Duplex, admit: (subject: string) => boolean): boolean {
    const { authorizer, clock } = this.#options;
    const connection: Connection = { socket, attempts: new Map(), admit: undefined };
    this.#connections.set(socket, connection);
    if (authorizer.callerOf(socket).identity.kind === "client") return false;
    const cancel = clock.after(baseLimits.loginTimeoutMs, () => socket.destroy());
    socket.once("close", cancel);
    connection.admit = (subject) => {
      cancel();
      return admit(subject);
    };
    return true;
  }

  /**
   * Returns the caller of a request. A wrong password yields a caller without permissions; the promise never rejects.
   */
  callerOf(
    socket: Duplex,
    authorization: string | undefined,
    account: Account,
  ): AuthorizedCaller | Promise<AuthorizedCaller> {
    const { authorizer } = this.#options;
    const connection = this.#connections.get(socket);
    if (connection === undefined || !isBasic(authorization)) return authorizer.callerOf(socket);
    if (authorization.length > limits.authorizationCharsMax) {
      return authorizer.callerRejected(socket, wrongPassword());
    }
    const { attempts } = connection;
    const known = attempts.get(authorization);
    if (known?.isCurrent() === true) return known.caller;
    if (known === undefined && !ensureCapacity(attempts)) {
      // Deferred, because this can run inside an HTTP/2 callback that still uses the state that `destroy` would free.
      setImmediate(() => socket.destroy());
      return authorizer.callerRejected(socket, busy());
    }
    const caller = this.#check(connection, authorization, account).then((attempt) => {
      attempts.set(authorization, attempt);
      return attempt.caller;
    });
    attempts.set(authorization, { caller, isAccepted: false, isCurrent: () => true });
    return caller;
  }

  async #check(connection: Connection, authorization: string, account: Account): Promise<Attempt> {
    const { passwords, authorizer, observer, clock } = this.#options;
    const { socket } = connection;
    const version = this.#usersVersion;
    const exchange = passwords.begin("PLAIN");
    try {
      await exchange.next(plainMessageOf(authorization));
    } catch (caught) {
      const { code, message: reason, retryable } = ProglogError.from(caught);
      const caller = authorizer.callerRejected(socket, retryable ? busy() : wrongPassword());
      const subject = exchange.claimed.slice(0, baseLimits.errorTextCharsMax);
      const { peer } = caller;
      observer.log("warn", "access.denied", { subject, peer, method: "Basic", code, reason });
      await sleep(clock, baseLimits.loginFailedMs);
      const isCurrent = (): boolean => !retryable && version === this.#usersVersion;
      return { caller, isAccepted: false, isCurrent };
    }
    const isCurrent = (): boolean => exchange.isCurrent();
    const caller = authorizer.callerNamed(socket, exchange.claimed, isCurrent);
    const { admit } = connection;
    connection.admit = undefined;
    if (admit?.(caller.subject) === false) {
      socket.destroy();
      return { caller: authorizer.callerRejected(socket, busy()), isAccepted: false, isCurrent };
    }
    if (admit !== undefined) account.subject = caller.subject;
    return { caller, isAccepted: true, isCurrent };
  }
}

/**
 * Makes room in a connection's cache of login attempts by evicting a successful one. Returns false if the cache is full
 * and has none. Failed attempts are never evicted, which limits the password guesses per connection.
 */
function ensureCapacity(attempts: Map<string, Attempt>): boolean {
  if (attempts.size < limits.connectionPasswordsMax) return true;
  const [oldest] = [...attempts].find(([, { isAccepted }]) => isAccepted) ?? [];
  return oldest !== undefined && attempts.delete(oldest);
}

/**
 * Converts Basic credentials to a SASL PLAIN message. Credentials without a colon deliberately yield a malformed
 * message, so that a password is never logged as a user name.
 */
function plainMessageOf(authorization: string): Buffer {
  const text = Buffer.from(authorization.slice("Basic ".length), "base64").toString();
  const [, name = "", password = ""] = /^([^:]*):(.*)$/s.exec(text) ?? [];
  return Buffer.from(`\0${name.replaceAll(ESCAPED_COLON, ":")}\0${password}`);
}

/** Omits the specific reason, which would reveal whether the user exists. */
function wrongPassword(): ProglogError {
  const message = "invalid username or password";
  return new ProglogError("UNAUTHENTICATED", message, { notAppended: true });
}

function busy(): ProglogError {
  const message = "too many login attempts are in progress: retry later";
  return new ProglogError("UNAVAILABLE", message, { notAppended: true });
}
