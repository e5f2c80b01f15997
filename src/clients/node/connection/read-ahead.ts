import type { Readable } from "node:stream";
import * as limits from "../limits.ts";

/**
 * Limits the unread messages of a call to about `clientWindowBytes`, assuming that each has `messageBytes`. grpc-js
 * queues 16 of any size, and has no option for that. Node has no public way to change the limit of an existing stream.
 */
export function fitReadAhead(call: Readable, messageBytes: number): void {
  const { _readableState: state } = call as { _readableState?: { highWaterMark: number } };
  if (state === undefined) return;
  const count = Math.floor(limits.clientWindowBytes / messageBytes);
  state.highWaterMark = Math.max(1, Math.min(count, limits.clientUnreadMessagesMax));
}
