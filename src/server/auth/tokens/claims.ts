/** Checks the signature and the claims of a JWT (RFC 7519), following the advice of RFC 8725. */
import type { JWTPayload } from "jose";
import { errorText } from "#base";
import { isReservedName } from "../identity.ts";
import * as limits from "../limits.ts";
import { shown } from "../untrusted-text.ts";
import { expiredToken, invalidToken } from "./errors.ts";
import type { TokenKey } from "./key-set.ts";

export interface TokenRules {
  readonly issuer: string;
  readonly audience: string;
  readonly principalPrefix: string;
  readonly principalClaim: string;
}

export interface CheckedClaims {
  readonly subject: string;
  readonly expiresAtMs: number;
  readonly key: TokenKey;
}

/** Only asymmetric algorithms. With HMAC, the public key would be accepted as the secret. */
const ALGORITHMS = [
  ...["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
  ...["ES256", "ES384", "ES512", "EdDSA", "Ed25519"],
];

/** Printable ASCII without commas and quotes, which have a meaning in the policy file. */
const PRINCIPAL = /^[ !#-&(-+\--~]+$/;

/**
 * Returns the key id in the token's header, which is not verified yet. Throws if the token is malformed or uses another
 * algorithm. The header's `jwk`, `jku`, `x5c` and `x5u` are never used.
 */
export function keyIdOf(token: string): string | undefined {
  const [, header = ""] = /^([\w-]+)\.[\w-]+\.[\w-]*$/.exec(token) ?? [];
  let fields: { readonly alg?: unknown; readonly kid?: unknown };
  try {
    fields = { ...(JSON.parse(Buffer.from(header, "base64url").toString()) as object) };
  } catch {
    throw invalidToken("it is not a signed JWT");
  }
  const { alg, kid } = fields;
  if (typeof alg !== "string" || !ALGORITHMS.includes(alg)) {
    throw invalidToken("its algorithm is not an asymmetric one, such as RS256 or ES256");
  }
  if (kid !== undefined && typeof kid !== "string") {
    throw invalidToken("its key id is not a string");
  }
  return kid;
}

/** Resolves with undefined if none of the keys has signed the token. Rejects if one has, but a claim is wrong. */
export async function checkToken(
  token: string,
  keys: readonly TokenKey[],
  rules: TokenRules,
  nowMs: number,
): Promise<CheckedClaims | undefined> {
  const { errors, jwtVerify } = await import("jose");
  const options = {
    algorithms: ALGORITHMS,
    issuer: rules.issuer,
    audience: rules.audience,
    requiredClaims: ["exp"],
    clockTolerance: limits.tokenClockToleranceMs / 1_000,
    currentDate: new Date(nowMs),
  };
  for (const key of keys) {
    let payload: JWTPayload;
    try {
      ({ payload } = await jwtVerify(token, key.select, options));
    } catch (error) {
      // These two errors occur only after the signature has been verified.
      if (error instanceof errors.JWTExpired) throw expiredToken();
      if (error instanceof errors.JWTClaimValidationFailed) throw wrongClaim(error);
      const isOtherKey =
        error instanceof errors.JWSSignatureVerificationFailed ||
        error instanceof errors.JWKSNoMatchingKey;
      if (isOtherKey || keys.length > 1) continue;
      throw invalidToken(`it cannot be verified: ${shown(errorText(error))}`);
    }
    return { subject: principalOf(payload, rules), expiresAtMs: (payload.exp ?? 0) * 1_000, key };
  }
  return undefined;
}

function wrongClaim({ claim, reason, payload }: FailedClaim): Error {
  if (reason === "missing") return invalidToken(`it has no ${claim} claim`);
  if (claim === "nbf" && reason === "check_failed") {
    return invalidToken("it is not valid yet (nbf): check the clocks");
  }
  if (claim !== "iss" && claim !== "aud") return invalidToken(`its ${claim} claim is malformed`);
  const value = shown([payload[claim]].flat().join(" "));
  const what = claim === "iss" ? "issuer" : "audience";
  return invalidToken(`its ${what} is ${value}, which differs from --jwt-${what}`);
}

interface FailedClaim {
  readonly claim: string;
  readonly reason: string;
  readonly payload: JWTPayload;
}

/** A principal is rejected and never adapted, because two subjects could otherwise become the same principal. */
function principalOf(payload: JWTPayload, { principalPrefix, principalClaim }: TokenRules): string {
  const claim = Object.hasOwn(payload, principalClaim) ? payload[principalClaim] : undefined;
  const named = `its ${principalClaim} claim`;
  if (typeof claim !== "string" || claim === "") {
    throw invalidToken(`${named} is missing, empty or not a string`);
  }
  const principal = principalPrefix + claim;
  if (principal.length > limits.principalCharsMax) {
    throw invalidToken(`${named} gives a principal of over ${limits.principalCharsMax} characters`);
  }
  if (!PRINCIPAL.test(principal) || principal !== principal.trim()) {
    const allowed = "printable ASCII without commas, quotes or outer spaces";
    throw invalidToken(`${named} ${shown(claim)} is not ${allowed}`);
  }
  if (isReservedName(claim) || isReservedName(principal)) {
    throw invalidToken(`${named} ${shown(claim)} is a reserved name`);
  }
  return principal;
}
