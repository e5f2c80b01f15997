/** The message in which a follower forwards the command of an operator to the leader. */
import { isLeaderMethod } from "#api/methods";
import type { LeaderMethodName } from "#api/methods";
import { ProglogError } from "#base";
import type { Caller } from "#server/service";

/**
 * The method that the leader calls on a server before removing it, so that the server finishes its in-flight appends.
 */
export const DEPART = "Depart";

/**
 * Marks a forwarded command that includes the client's identity, so that the leader checks the client's permissions. It
 * is encoded before the method name.
 */
const CHECKED = "Checked";

/** Means the same as `CHECKED`. A 0.9.0 follower sends it if a deny line may apply. */
const RESTRICTED = "Restricted";

/** A forwarded command: the method name, and the request in the client API's encoding. */
export interface ForwardedCall {
  readonly name: LeaderMethodName | typeof DEPART;
  readonly request: Buffer;
  /**
   * The identity of the client. Sent if the leader must check the client's permissions, or count a new topic or an
   * erasure against the client's share.
   */
  readonly caller?: Pick<Caller, "subject" | "peer"> | undefined;
}

/**
 * Encodes a command as a header followed by the request bytes. The header consists of strings, each prefixed with its
 * length as a u8. Without `caller`, the only string is the method name. With `caller`, there are four: `CHECKED`,
 * `caller.subject`, `caller.peer` and the method name.
 */
export function encodeForwardedCall({ name, request, caller }: ForwardedCall): Uint8Array {
  const texts = caller === undefined ? [name] : [CHECKED, caller.subject, caller.peer, name];
  return Buffer.concat([
    ...texts.flatMap((text) => [Buffer.of(text.length), Buffer.from(text)]),
    request,
  ]);
}

export function decodeForwardedCall(payload: Uint8Array): ForwardedCall {
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  let end = 0;
  const nextText = (): string => {
    const at = end + 1;
    end = at + (bytes[end] ?? 0);
    return bytes.toString("utf8", at, end);
  };
  const first = nextText();
  const hasCaller = first === CHECKED || first === RESTRICTED;
  const caller = hasCaller ? { subject: nextText(), peer: nextText() } : undefined;
  const name = caller === undefined ? first : nextText();
  if (name !== DEPART && !isLeaderMethod(name)) {
    throw new ProglogError(
      "UNKNOWN_METHOD",
      `this version does not support the method ${JSON.stringify(name.slice(0, 64))}`,
    );
  }
  return { name, request: bytes.subarray(end), caller };
}
