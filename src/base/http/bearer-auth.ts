/** The header `Authorization` with the scheme Bearer (RFC 6750), as clients send it. */
import { misconfigured, type ProglogError } from "../errors.ts";

/** The credentials for a server that runs with `--jwt-issuer`. The token is sent only over TLS. */
export interface TokenOptions {
  /**
   * A JWT, or a function that returns one. The client calls the function again halfway to the token's expiry, and if a
   * server rejects the token. A string cannot be renewed, so calls fail with `UNAUTHENTICATED` once it has expired.
   *
   * A token is sent only over TLS. Setting it turns on TLS in the Node client. The browser client requires an `https:`
   * URL.
   */
  readonly token?: string | (() => string | Promise<string>) | undefined;
}

/** `b64token` in RFC 6750, section 2.1. */
const TOKEN_SYNTAX = /^[\w.~+/-]+=*$/;
/** A JWT's header is a JSON object, so it begins with `{"` in base64. */
const JWTS = /eyJ[\w-]{8,}\.[\w.-]{8,}/g;

/**
 * Returns the token without surrounding white space. Throws `CONFIGURATION` if it cannot be sent in a header. The
 * errors of gRPC and `fetch` for such a value would quote it.
 */
export function checkToken(value: unknown, name: string): string {
  if (typeof value !== "string") {
    throw misconfigured(`${name} must be a string, not of type ${typeof value}`);
  }
  const token = value.trim();
  if (TOKEN_SYNTAX.test(token)) return token;
  throw misconfigured(
    token === ""
      ? `${name} is empty`
      : `${name} contains characters that no token has: pass only the token, without "Bearer" or quotes`,
  );
}

export function bearerAuthorization(token: string): string {
  return `Bearer ${token}`;
}

/** Masks the JWTs in a text that comes from the user or from the application. */
export function withoutTokens(text: string): string {
  return text.replace(JWTS, "[token]");
}

/** Whether the server has ended a stream or a wait because its token expired or lost its key. */
export function isTokenEnded({ details }: ProglogError): boolean {
  return details["reason"] === "token-ended";
}

/** Whether the server has rejected a call because of its token. */
export function isTokenRejected({ details }: ProglogError): boolean {
  return details["reason"] === "token-expired" || details["reason"] === "token-invalid";
}
