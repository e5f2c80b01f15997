import { ProglogError, type ProglogErrorOptions } from "./errors.ts";

const REASON = "shutting-down";

/**
 * Do not change this text. Releases 0.4.0 to 0.6.0 lack `details.reason`, so their clients recognize a shutdown error
 * by its message.
 */
const MESSAGE = "the server is shutting down";

/** The error for a call that this server cannot start or finish because of a graceful shutdown. */
export function shutdownError({
  notAppended = false,
}: Pick<ProglogErrorOptions, "notAppended"> = {}): ProglogError {
  return new ProglogError("UNAVAILABLE", MESSAGE, { details: { reason: REASON }, notAppended });
}

/** Recognises a `shutdownError` from a server of any release. */
export function isShutdownError({ details, message }: ProglogError): boolean {
  return details["reason"] === REASON || message === MESSAGE;
}
