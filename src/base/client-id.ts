/** How gRPC and HTTP clients name themselves, and how they learn that a quota delays them. */
import { invalid } from "./errors.ts";
import { describeValue } from "./input/describe-value.ts";
import { clientIdCharsMax } from "./limits.ts";

/** The request header with the client id, as percent-encoded UTF-8. */
export const CLIENT_ID_HEADER = "proglog-client-id";
/**
 * A gRPC client sends this header if it understands throttle notices. The server then repeats it in the response
 * headers of a unary call as soon as a quota delays that call, and sends `throttleNotice` on a delayed stream.
 */
export const THROTTLE_HEADER = "proglog-throttle";
/** A gRPC client sends this header with a stream that it keeps for later requests, and that the server may end. */
export const POOLED_HEADER = "proglog-pooled";
/** The `details.reason` of the error for a call whose deadline would pass while a quota delays it. */
export const THROTTLED_REASON = "throttled";

/** Checks the `clientId` option, and returns its form for a header. */
export function encodeClientId(clientId: unknown): string {
  if (typeof clientId !== "string" || clientId.length > clientIdCharsMax) {
    const given = describeValue(clientId);
    throw invalid(
      `clientId must be a string of at most ${clientIdCharsMax} characters, not ${given}`,
    );
  }
  // Replace unpaired surrogates, for which `encodeURIComponent` throws.
  return encodeURIComponent(clientId.replace(/\p{Surrogate}/gu, "\ufffd"));
}

/** A value with invalid percent-encoding is taken literally. */
export function decodeClientId(header: string | readonly string[] | undefined): string {
  if (typeof header !== "string") return "";
  try {
    return header.includes("%") ? decodeURIComponent(header) : header;
  } catch {
    return header;
  }
}

/** The protobuf tag of field 2047 as a `fixed32`. No response has such a field. */
const NOTICE_TAG = 0xfd7f;
const NOTICE_BYTES = 6;

/** The message that tells a client for how long its stream was delayed since the previous notice. */
export function throttleNotice(ms: number): Uint8Array {
  const view = new DataView(new ArrayBuffer(NOTICE_BYTES));
  view.setUint16(0, NOTICE_TAG);
  view.setUint32(2, ms, true);
  return new Uint8Array(view.buffer);
}

/** Returns the delay in a throttle notice, or undefined for any other message. */
export function throttledMsIn(message: Uint8Array): number | undefined {
  if (message.length !== NOTICE_BYTES) return undefined;
  const view = new DataView(message.buffer, message.byteOffset, NOTICE_BYTES);
  return view.getUint16(0) === NOTICE_TAG ? view.getUint32(2, true) : undefined;
}
