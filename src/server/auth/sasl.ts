import { randomBytes, timingSafeEqual } from "node:crypto";
import { ProglogError, reportLimit, Semaphore, silentObserver } from "#base";
import type { Observer } from "#base";
import * as limits from "./limits.ts";
import type { Current } from "./reloaded.ts";
import {
  keysOfSalted,
  readOpening,
  authenticationError,
  ScramExchange,
  type ScramKeys,
} from "./scram.ts";
import { shown } from "./untrusted-text.ts";
import { saltedPassword, SCRAM_HASHES } from "./users.ts";
import type { ScramMechanism, User, Users } from "./users.ts";

/** The response to a client's SASL message. */
export interface SaslStep {
  readonly response: Uint8Array;
  /** The authenticated user, after the last message. */
  readonly user?: string | undefined;
  /** When the user's token expires. A password never does. */
  readonly expiresAtMs?: number | undefined;
}

/** One SASL authentication attempt. */
export interface SaslExchange {
  /** The user that the client claims to be; empty before the first message. */
  readonly claimed: string;
  /**
   * Processes the client's next SASL message. Rejects with `UNAUTHENTICATED` if the login fails, or with `UNAVAILABLE`
   * if too many password checks are queued. The error message is only for the server log, because it reveals details
   * that a client must not see.
   */
  next(message: Uint8Array): Promise<SaslStep>;
  /** Whether the user still exists with the same password, or the token is still valid. */
  isCurrent(): boolean;
}

type InSlot = <T>(work: () => Promise<T>, name: string) => Promise<T>;

const NONCE_BYTES = 18;
const PLAIN_MECHANISM = "SCRAM-SHA-256";

/** Authenticates the users of a file by their passwords (SASL, RFC 4422). */
export class Passwords {
  readonly #users: Current<Users>;
  /** Limits the CPU time that clients can use before they are authenticated. */
  readonly #slots = new Semaphore(limits.passwordChecksMax, {
    waitingMax: limits.passwordChecksWaitingMax,
  });
  readonly #observer: Observer;

  constructor(users: Current<Users>, observer: Observer = silentObserver) {
    this.#observer = observer;
    this.#users = users;
  }

  get users(): ReadonlyMap<string, User> {
    return this.#users.value.byName;
  }

  /** Calls back when users or passwords have changed. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    return this.#users.onChange(listener);
  }

  /** Lists the SASL mechanisms to offer. PLAIN transmits the password itself, so it requires `maySendPassword`. */
  mechanisms(maySendPassword: boolean): readonly string[] {
    return [...Object.keys(SCRAM_HASHES), ...(maySendPassword ? ["PLAIN"] : [])];
  }

  /** `mechanism` must be one of `mechanisms`. */
  begin(mechanism: string): SaslExchange {
    return mechanism === "PLAIN"
      ? new PlainLogin(this.#users, (work, name) => this.#inSlot(work, name))
      : new ScramLogin(this.#users, mechanism as ScramMechanism);
  }

  /**
   * Runs a password check once a slot is free. Each user name has its own queue, so a flood of logins under one name
   * does not lock out other users.
   */
  async #inSlot<T>(work: () => Promise<T>, name: string): Promise<T> {
    if (!this.#slots.mayWait(name)) {
      reportLimit(this.#observer, "password_checks", this.#users.value.find(name)?.name);
      throw new ProglogError("UNAVAILABLE", "too many logins are waiting for a password check");
    }
    return this.#slots.run(work, name);
  }
}

abstract class SaslLogin implements SaslExchange {
  protected readonly users: Current<Users>;
  protected user: User | undefined;
  claimed = "";

  constructor(users: Current<Users>) {
    this.users = users;
  }

  abstract next(message: Uint8Array): Promise<SaslStep>;

  isCurrent(): boolean {
    return (
      this.user !== undefined && this.users.value.find(this.user.name)?.line === this.user.line
    );
  }

  /** Looks up the claimed user. Dummy keys are always computed, so that timing does not reveal which users exist. */
  protected findKeys(mechanism: ScramMechanism): ScramKeys {
    this.user = this.users.value.find(this.claimed);
    const standIn = this.users.value.standIn(this.claimed, mechanism);
    return this.user?.keys[mechanism] ?? standIn;
  }

  /** Unknown users are not rejected until this point, so that they go through the same steps as known users. */
  protected accept(isRight: boolean, response: string): SaslStep {
    if (this.user === undefined) {
      throw authenticationError(`there is no user ${shown(this.claimed)}`);
    }
    if (!isRight) throw authenticationError(`the password for ${this.user.name} is wrong`);
    // The file may have changed since the first message.
    if (!this.isCurrent()) {
      throw authenticationError(`the password for ${this.user.name} has changed`);
    }
    return { response: Buffer.from(response), user: this.user.name };
  }
}

class ScramLogin extends SaslLogin {
  readonly #mechanism: ScramMechanism;
  #exchange: ScramExchange | undefined;

  constructor(users: Current<Users>, mechanism: ScramMechanism) {
    super(users);
    this.#mechanism = mechanism;
  }

  next(message: Uint8Array): Promise<SaslStep> {
    return Promise.resolve(Buffer.from(message).toString()).then((text) => this.#next(text));
  }

  #next(text: string): SaslStep {
    if (this.#exchange !== undefined) {
      const response = this.#exchange.finish(text);
      return this.accept(response !== undefined, response ?? "");
    }
    const opening = readOpening(text);
    this.claimed = opening.user;
    const keys = this.findKeys(this.#mechanism);
    const nonce = randomBytes(NONCE_BYTES).toString("base64");
    this.#exchange = new ScramExchange(SCRAM_HASHES[this.#mechanism], keys, opening, nonce);
    return { response: Buffer.from(this.#exchange.challenge) };
  }
}

/** The PLAIN mechanism (RFC 4616). */
class PlainLogin extends SaslLogin {
  readonly #inSlot: InSlot;

  constructor(users: Current<Users>, inSlot: InSlot) {
    super(users);
    this.#inSlot = inSlot;
  }

  async next(message: Uint8Array): Promise<SaslStep> {
    const [identity = "", name = "", password = "", ...more] = Buffer.from(message)
      .toString()
      .split("\0");
    if (name === "" || password === "" || more.length > 0) {
      throw authenticationError("the PLAIN message is malformed");
    }
    this.claimed = name;
    if (identity !== "" && identity !== name) {
      throw authenticationError("a client cannot act as another user");
    }
    const keys = this.findKeys(PLAIN_MECHANISM);
    const salted = await this.#inSlot(() => saltedPassword(PLAIN_MECHANISM, password, keys), name);
    const { storedKey } = keysOfSalted(SCRAM_HASHES[PLAIN_MECHANISM], salted);
    return this.accept(timingSafeEqual(storedKey, keys.storedKey), "");
  }
}
