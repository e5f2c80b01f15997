import type { Socket } from "node:net";
import { formatAddress, ProglogError } from "#base";
import type { Observer } from "#base";
import type { Caller, Gate } from "#server/service";
import type { ResponseOf } from "./api.ts";
import { KAFKA_ERROR } from "./errors.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import type { SASL_AUTHENTICATE, SASL_HANDSHAKE } from "./messages/index.ts";

/** One exchange of SASL messages. */
export interface SaslExchange {
  /** The user that the client claims to be. */
  readonly claimed: string;
  /**
   * Processes the client's next SASL message, and returns the response. After the last message, also returns the
   * authenticated user. If authentication fails, rejects with an error that is for logging, not for the client.
   */
  next(message: Uint8Array): Promise<{
    readonly response: Uint8Array;
    readonly user?: string | undefined;
  }>;
  /** Whether the user still exists with the same password. */
  isCurrent(): boolean;
}

/** The user details that operators may see. */
interface ListedUser {
  readonly name: string;
  readonly keys: Readonly<Record<`SCRAM-SHA-${256 | 512}`, { readonly iterations: number }>>;
}

/** Authenticates clients. The `auth` folder implements this interface, and `agent` passes it to the Kafka server. */
export interface Authentication {
  /** Returns the client's identity according to its TLS certificate, or undefined if no certificate identifies it. */
  certified(socket: Socket): Caller | undefined;
  /** Returns the identity of a client that has authenticated as `user` with SASL. */
  named(socket: Socket, user: string): Caller;
  mechanisms(socket: Socket): readonly string[];
  begin(mechanism: string): SaslExchange;
  users(): ReadonlyMap<string, ListedUser>;
  /** Calls back when users or passwords have changed. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void;
}

export interface LoginOptions {
  readonly gate: Gate | undefined;
  /** If undefined, clients need not authenticate. */
  readonly authentication: Authentication | undefined;
  readonly observer: Observer;
}

const NOTHING: Uint8Array = new Uint8Array(0);

/**
 * The identity and authentication state of a connection's client. SaslHandshake chooses a mechanism, and
 * SaslAuthenticate carries its messages.
 */
export class KafkaLogin {
  readonly #socket: Socket;
  readonly #options: LoginOptions;
  #caller: Caller | undefined;
  #exchange: SaslExchange | undefined;
  #state: "open" | "needed" | "begun" | "failed";
  /** After a version 0 SaslHandshake, the SASL messages have no Kafka header (KIP-152). */
  #isBare = false;
  /** When the client connected, or completed the latest of its at most three steps. */
  #advancedAtMs = performance.now();

  constructor(socket: Socket, options: LoginOptions) {
    this.#socket = socket;
    this.#options = options;
    const { gate, authentication } = options;
    this.#caller = authentication?.certified(socket) ?? gate?.callerOf(socket);
    const isOpen = authentication?.certified(socket) !== undefined || authentication === undefined;
    this.#state = isOpen ? "open" : "needed";
  }

  get caller(): Caller | undefined {
    return this.#caller;
  }

  /** Whether the client has authenticated or does not need to, and so is not limited to ApiVersions and SASL. */
  get isOpen(): boolean {
    return this.#state === "open";
  }

  /** Whether authentication has failed. If so, the caller must close the connection. */
  get hasFailed(): boolean {
    return this.#state === "failed";
  }

  /** The next message is a raw SASL token, without a Kafka header. */
  get isBare(): boolean {
    return this.#isBare && this.#state === "begun";
  }

  /** The connection's `security.protocol` in Kafka's terms, such as `PLAINTEXT` or `SASL_SSL`. */
  get securityProtocol(): string {
    const transport = "encrypted" in this.#socket ? "SSL" : "PLAINTEXT";
    return this.#options.authentication === undefined ? transport : `SASL_${transport}`;
  }

  /**
   * The time left for the client's next step. Each step has its own timeout, because a process that logs in on
   * thousands of connections is slow at every one of them.
   */
  get remainingMs(): number {
    return this.#advancedAtMs + baseLimits.loginTimeoutMs - performance.now();
  }

  get requestBytesMax(): number {
    return this.isOpen ? limits.kafkaRequestBytesMax : limits.kafkaLoginBytesMax;
  }

  /** Calls `listener` when the user is removed or the password changes. Returns a function that unsubscribes. */
  onRevoked(listener: () => void): () => void {
    const { authentication } = this.#options;
    const check = (): void => {
      if (this.isOpen && this.#exchange?.isCurrent() === false) listener();
    };
    return authentication?.onChange(check) ?? ((): void => undefined);
  }

  choose(mechanism: string, version: number): ResponseOf<typeof SASL_HANDSHAKE> {
    const { authentication } = this.#options;
    if (authentication === undefined || this.#exchange !== undefined) {
      return { errorCode: KAFKA_ERROR.illegalSaslState, mechanisms: [] };
    }
    const mechanisms = authentication.mechanisms(this.#socket);
    if (!mechanisms.includes(mechanism)) {
      return { errorCode: KAFKA_ERROR.unsupportedMechanism, mechanisms };
    }
    this.#exchange = authentication.begin(mechanism);
    this.#state = "begun";
    this.#advancedAtMs = performance.now();
    this.#isBare = version === 0;
    return { errorCode: KAFKA_ERROR.none, mechanisms };
  }

  async authenticate(message: Uint8Array): Promise<ResponseOf<typeof SASL_AUTHENTICATE>> {
    const { authentication } = this.#options;
    if (authentication === undefined || this.#exchange === undefined || this.#state !== "begun") {
      const errorMessage =
        authentication === undefined
          ? "password authentication is not configured on this server"
          : "SaslHandshake must be sent exactly once, before SaslAuthenticate";
      return { errorCode: KAFKA_ERROR.illegalSaslState, errorMessage, authBytes: NOTHING };
    }
    try {
      const { response, user } = await this.#exchange.next(message);
      this.#advancedAtMs = performance.now();
      if (user !== undefined) {
        this.#caller = authentication.named(this.#socket, user);
        this.#state = "open";
      }
      return { errorCode: KAFKA_ERROR.none, errorMessage: null, authBytes: response };
    } catch (caught) {
      this.#state = "failed";
      this.#report(ProglogError.from(caught), this.#exchange.claimed);
      // Send a generic message, because the real reason would reveal whether the user exists.
      const errorMessage = "authentication failed: invalid username or password";
      const errorCode = KAFKA_ERROR.authenticationFailed;
      return { errorCode, errorMessage, authBytes: NOTHING };
    }
  }

  #report({ code, message }: ProglogError, subject: string): void {
    const { remoteAddress = "unknown", remotePort = 0 } = this.#socket;
    const { observer } = this.#options;
    observer.count("access_denied_total");
    observer.log("warn", "access.denied", {
      subject: subject.slice(0, baseLimits.errorTextCharsMax),
      peer: formatAddress(remoteAddress, remotePort),
      method: "kafka/SaslAuthenticate",
      code,
      reason: message,
    });
  }
}
