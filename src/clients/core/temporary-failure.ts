/**
 * Distinguishes temporary failures of an application's `decode` function, such as an unreachable schema registry, from
 * failures caused by an invalid record.
 */
import { errorText, ProglogError, readError } from "#base";

/** Network error codes from Node's sockets, resolver and `fetch`, and from axios. */
const NETWORK_CODES =
  /^(ECONN(REFUSED|RESET|ABORTED)|E(HOST|NET)(UNREACH|DOWN)|ENETRESET|ETIMEDOUT|EPIPE|EADDRNOTAVAIL|ENOTFOUND|EAI_AGAIN|UND_ERR_(SOCKET|\w+_TIMEOUT)|ERR_(NETWORK|SOCKET_CONNECTION_TIMEOUT))$/;
/** `fetch` reports a network error as a `TypeError`. These are its messages in Node, Chrome, Firefox and Safari. */
const FETCH_MESSAGES: readonly unknown[] = [
  "fetch failed",
  "Failed to fetch",
  "NetworkError when attempting to fetch resource.",
  "Load failed",
];
/** Bounds the search, because an error's causes can form a cycle. */
const CAUSES_MAX = 16;

/**
 * Whether the error or one of its causes is a network error, or has `retryable: true`. Any other error means that the
 * record is invalid. Messages are not searched for keywords, because parser errors quote the record.
 */
export function isTemporary(thrown: unknown): boolean {
  const errors = [thrown];
  for (let at = 0; at < errors.length && at < CAUSES_MAX; at++) {
    const error = errors[at];
    if (typeof error !== "object" || error === null) continue;
    const { retryable, code, name, message, cause } = error as Record<string, unknown>;
    if (retryable === true || name === "TimeoutError") return true;
    if (typeof code === "string" && NETWORK_CODES.test(code)) return true;
    if (name === "TypeError" && FETCH_MESSAGES.includes(message)) return true;
    errors.push(cause);
    if (name === "AggregateError") errors.push((error as Partial<AggregateError>).errors?.[0]);
  }
  return false;
}

/** The error that a reader reports for a temporary failure. */
export function notDecoded(
  { partition, offset }: { readonly partition: number; readonly offset: number },
  cause: unknown,
): ProglogError {
  const message = `the record at offset ${offset} of partition ${partition} could not be decoded because of a temporary failure: ${errorText(cause)}`;
  const details = { partition: String(partition), offset: String(offset) };
  return readError(new ProglogError("UNAVAILABLE", message, { cause, details }));
}

/** The error with which a worker rejects a record whose value is invalid. */
export function notValid({ offset }: { readonly offset: number }, cause: unknown): ProglogError {
  const message = `invalid value: ${ProglogError.from(cause).message}`;
  return new ProglogError("INVALID_ARGUMENT", message, {
    cause,
    details: { offset: String(offset) },
  });
}
