/** The errors about tokens. Clients decide by `details.reason` whether another token could help. */
import { ProglogError } from "#base";

function tokenError(
  code: "UNAUTHENTICATED" | "UNAVAILABLE",
  reason: string,
  message: string,
): ProglogError {
  return new ProglogError(code, message, { notAppended: true, details: { reason } });
}

export function invalidToken(why: string): ProglogError {
  return tokenError("UNAUTHENTICATED", "token-invalid", `the token is invalid: ${why}`);
}

export function expiredToken(): ProglogError {
  return tokenError("UNAUTHENTICATED", "token-expired", "the token has expired: get a new one");
}

/** The token may be valid, so the error is retriable. Kafka clients treat a failed login as fatal. */
export function uncheckedToken(why: string): ProglogError {
  const message = `the token cannot be checked now, because ${why}: retry later`;
  return tokenError("UNAVAILABLE", "token-unchecked", message);
}

/** Ends a call that began with a valid token. */
export function endedToken(): ProglogError {
  const message = "the call's token has expired, or its key was withdrawn: retry with a new token";
  return tokenError("UNAVAILABLE", "token-ended", message);
}
