/** The header `Authorization` with the scheme Basic (RFC 7617). */
import { misconfigured } from "../errors.ts";

/** The credentials for a server with a users file. The password is sent only over TLS. */
export interface PasswordOptions {
  /** A user from the server's `--kafka-users-file`. */
  readonly username?: string | undefined;
  /**
   * The user's password, which is sent only over TLS. Setting it turns on TLS in the Node client. The browser client
   * requires an `https:` URL.
   */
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
