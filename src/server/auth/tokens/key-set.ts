import type { JWK, JWTVerifyGetKey } from "jose";
import * as limits from "../limits.ts";

/** A public key of the issuer. */
export interface TokenKey {
  readonly kid: string | undefined;
  /** Identifies the key across refreshes. A key that is replaced under the same key id gets another fingerprint. */
  readonly fingerprint: string;
  /** Returns the key if its type and restrictions fit a token's algorithm, and throws otherwise. */
  readonly select: JWTVerifyGetKey;
}

/** Where the keys come from. */
export interface KeySource {
  /** Empty until the first fetch has succeeded. */
  readonly keys: readonly TokenKey[];
  /** Calls back after the keys have been replaced. */
  onChange(listener: () => void): void;
  /**
   * Resolves with true once `keys` is at least as recent as this call, and with false if that cannot be confirmed in
   * time. Never rejects.
   */
  refreshed(): Promise<boolean>;
  close(): void;
}

/** The prefix of the events and metrics of both sources, as for the other security files (see `Reloaded`). */
export const KEYS_NAME = "jwt_keys";

const KEY_TYPES: ReadonlySet<unknown> = new Set(["RSA", "EC", "OKP"]);

/**
 * Parses a JWKS (RFC 7517). Keys that cannot verify a signature are ignored, as the RFC asks. An empty set is valid,
 * because that is how the last key is withdrawn. `name` describes the source in errors, which never quote the text.
 */
export async function parseKeySet(text: string, name: string): Promise<TokenKey[]> {
  if (text.trimStart().startsWith("-----BEGIN")) {
    throw new Error(`${name} is PEM, not a JWKS: save the public key as a JWK in {"keys": [...]}`);
  }
  const { keys } = parseObject(text, name);
  if (!Array.isArray(keys)) throw new Error(`${name} is not a JWKS: it has no "keys" array`);
  const usable = keys.filter(isSigningKey);
  if (usable.some((key) => "d" in key)) {
    throw new Error(`${name} contains a private key: it must have only the public keys`);
  }
  if (usable.length === 0 && keys.length > 0) {
    throw new Error(`${name} has no RSA, EC or OKP key for signatures`);
  }
  if (usable.length > limits.tokenKeysMax) {
    throw new Error(`${name} has more than ${limits.tokenKeysMax} keys`);
  }
  const { createLocalJWKSet } = await import("jose");
  return usable.map((key) => {
    const { kid, kty, alg, crv, n, e, x, y } = key;
    const fingerprint = JSON.stringify([kid, kty, alg, crv, n, e, x, y]);
    return { kid, fingerprint, select: createLocalJWKSet({ keys: [key] }) };
  });
}

export function parseObject(text: string, name: string): Record<string, unknown> {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    // The parser's message quotes the text, which may be a secret in the wrong file.
  }
  if (typeof value !== "object" || value === null) throw new Error(`${name} is not a JSON object`);
  return value as Record<string, unknown>;
}

function isSigningKey(key: unknown): key is JWK {
  const { kty, use = "sig" } = (key ?? {}) as JWK;
  return KEY_TYPES.has(kty) && use === "sig";
}
