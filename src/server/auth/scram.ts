/**
 * The server's side of SCRAM (RFC 5802, RFC 7677), without channel binding. A password is neither
 * stored nor sent.
 */
import { createHash, createHmac, timingSafeEqual } from "node:crypto";
import { ProglogError } from "#base";

/** The credentials that the server stores for a password and one hash function. */
export interface ScramKeys {
  readonly salt: Buffer;
  readonly iterations: number;
  readonly storedKey: Buffer;
  readonly serverKey: Buffer;
}

/** The first message of a client. */
export interface ScramOpening {
  readonly user: string;
  readonly nonce: string;
  /**
   * `header` is RFC 5802's `gs2-header`, which the client must repeat in its final message. `bare` is the rest of the
   * first message, which is an input to the client's proof.
   */
  readonly header: string;
  readonly bare: string;
}

/**
 * Matches the client's first SCRAM message: a channel binding flag (`y` if the client supports it, else `n`), an
 * optional authorization identity, the user name, the nonce and any extensions. The RFC allows only one-letter
 * extension names, but Kafka uses longer ones, so those are accepted too.
 */
const OPENING = /^([ny],(?:a=([^,]+))?,)(n=([^,]+),r=([!-+\--~]+)(?:,[A-Za-z]+=[^,]*)*)$/;
const CLOSING = /^(c=([A-Za-z0-9+/=]+),r=([!-+\--~]+)(?:,[A-Za-z]+=[^,]*)*),p=([A-Za-z0-9+/]+=*)$/;

/** Computes the keys from the result of PBKDF2. */
export function keysOfSalted(
  hash: string,
  salted: Uint8Array,
): Pick<ScramKeys, "storedKey" | "serverKey"> {
  const clientKey = hmac(hash, salted, "Client Key");
  return { storedKey: digest(hash, clientKey), serverKey: hmac(hash, salted, "Server Key") };
}

/** Throws `UNAUTHENTICATED` for a message that the RFC does not allow, or that asks for channel binding. */
export function readOpening(message: string): ScramOpening {
  const [, header = "", identity, bare = "", name = "", nonce = ""] = OPENING.exec(message) ?? [];
  const user = unescaped(name);
  if (bare === "" || user === undefined) {
    throw authenticationError("the first SCRAM message is malformed");
  }
  if (identity !== undefined && unescaped(identity) !== user) {
    throw authenticationError("a client cannot act as another user");
  }
  return { user, nonce, header, bare };
}

/** The server's state for one SCRAM login, created once the client's first message has been parsed. */
export class ScramExchange {
  readonly #hash: string;
  readonly #keys: ScramKeys;
  readonly #opening: ScramOpening;
  readonly #nonce: string;
  /** The response to the first message. */
  readonly challenge: string;

  /** `serverNonce` must be random, and have only printable ASCII characters without a comma. */
  constructor(hash: string, keys: ScramKeys, opening: ScramOpening, serverNonce: string) {
    this.#hash = hash;
    this.#keys = keys;
    this.#opening = opening;
    this.#nonce = opening.nonce + serverNonce;
    const salt = keys.salt.toString("base64");
    this.challenge = `r=${this.#nonce},s=${salt},i=${keys.iterations}`;
  }

  /**
   * Checks the proof in the client's last message, and returns the response, which proves that the server knows the
   * user. Returns undefined if the password is wrong. Throws `UNAUTHENTICATED` for a malformed message.
   */
  finish(message: string): string | undefined {
    const [, unproved = "", binding = "", nonce = "", proof = ""] = CLOSING.exec(message) ?? [];
    const header = Buffer.from(binding, "base64").toString();
    // librdkafka before 2.6.1 sends its nonce twice. The proof still covers the server's nonce.
    const isSame = nonce === this.#nonce || nonce === this.#opening.nonce + this.#nonce;
    if (unproved === "" || header !== this.#opening.header || !isSame) {
      throw authenticationError(
        "the last SCRAM message is malformed, or belongs to another exchange",
      );
    }
    const { storedKey, serverKey } = this.#keys;
    const signed = `${this.#opening.bare},${this.challenge},${unproved}`;
    const signature = hmac(this.#hash, storedKey, signed);
    const given = Buffer.from(proof, "base64");
    if (given.length !== signature.length) return undefined;
    const clientKey = signature.map((byte, at) => byte ^ (given[at] as number));
    if (!timingSafeEqual(digest(this.#hash, clientKey), storedKey)) return undefined;
    return `v=${hmac(this.#hash, serverKey, signed).toString("base64")}`;
  }
}

/** Decodes a name in which `=2C` stands for a comma and `=3D` for an equals sign; undefined for other escapes. */
function unescaped(name: string): string | undefined {
  if (/=(?!2C|3D)/.test(name)) return undefined;
  return name.replaceAll("=2C", ",").replaceAll("=3D", "=");
}

function hmac(hash: string, key: Uint8Array, text: string): Buffer {
  return createHmac(hash, key).update(text).digest();
}

function digest(hash: string, bytes: Uint8Array): Buffer {
  return createHash(hash).update(bytes).digest();
}

export function authenticationError(sentence: string): ProglogError {
  return new ProglogError("UNAUTHENTICATED", sentence);
}
