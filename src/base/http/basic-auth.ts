/** The header `Authorization` with the scheme Basic (RFC 7617). */
import { misconfigured } from "../errors.ts";

/** A user of `--kafka-users-file`, for servers with `--basic-auth`. A password is sent only over TLS. */
export interface PasswordOptions {
  /** A user from `--kafka-users-file`, for servers with `--basic-auth`. */
  readonly username?: string | undefined;
  /** Sent only over TLS: the Node client enables TLS, and the browser client needs an `https:` URL. */
  readonly password?: string | undefined;
}

/**
 * Replaces `:` in a user name, because Basic authentication uses the colon to separate the name from the password. The
 * escape is unambiguous, because user names cannot contain `%`.
 */
export const ESCAPED_COLON = "%3A";

/**
 * Returns the `Authorization` header's value, or undefined if there are no credentials. Throws `CONFIGURATION` if only
 * one of `username` and `password` is set.
 */
export function basicAuthorization({ username, password }: PasswordOptions): string | undefined {
  if (username === undefined && password === undefined) return undefined;
  if (!username || !password) {
    const missing = username ? "password" : "username";
    throw misconfigured(`the client's ${missing} is missing: set both a username and a password`);
  }
  const bytes = new TextEncoder().encode(`${username.replaceAll(":", ESCAPED_COLON)}:${password}`);
  return `Basic ${btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))}`;
}

export function isBasic(authorization: string | undefined): authorization is string {
  return authorization !== undefined && /^basic /i.test(authorization);
}
