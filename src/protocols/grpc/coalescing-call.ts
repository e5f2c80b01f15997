import { LOG_METHODS } from "#api/codecs";
import type { GrpcConnections } from "./connections.ts";
import { InterceptedCall } from "./intercepted-call.ts";
import type { Interceptor, Next } from "./intercepted-call.ts";
import * as limits from "./limits.ts";
import { limitMessages } from "./message-size.ts";
import type { OpenCall } from "./open-call.ts";

/**
 * Sends several messages of a stream in one write. grpc-js passes the next message to HTTP/2 only after the previous
 * one was sent, which costs a turn of the event loop and a system call for each. Here the next message follows
 * immediately while fewer than `limits.streamWindowBytes` are unsent.
 */
class CoalescingCall extends InterceptedCall {
  readonly #open: OpenCall | undefined;
  /** Bytes that were passed to HTTP/2 and have not been sent yet. */
  #bytes = 0;
  #held: (() => void) | undefined;

  constructor(next: Next, open: OpenCall | undefined) {
    super(next);
    this.#open = open;
  }

  override sendMessage(message: Buffer, callback: () => void): void {
    const { length } = message;
    // The handler stops counting the message in the memory meter when `callback` runs. `isAhead` means that `callback`
    // ran before the message was sent. This class then counts the message in the meter until the send completes.
    let isAhead = false;
    this.#bytes += length;
    super.sendMessage(message, () => {
      this.#bytes -= length;
      if (isAhead) this.#open?.holdResponse(-length);
      if (this.#held === undefined || this.#bytes >= limits.streamWindowBytes) return;
      const held = this.#held;
      this.#held = undefined;
      held();
    });
    // A single `#held` field is enough, because grpc-js does not send the next message until `callback` has run.
    if (this.#bytes < limits.streamWindowBytes) {
      isAhead = true;
      this.#open?.holdResponse(length);
      callback();
    } else {
      this.#held = callback;
    }
  }
}

const STREAMS = new Set(
  Object.values(LOG_METHODS)
    .filter(({ responseStream }) => responseStream)
    .map(({ path }) => path),
);

/** Coalesces the writes of `log.v1.Log` streams, and limits the message size of all calls. */
export function coalescing(connections: GrpcConnections): Interceptor {
  return (method, call) => {
    const limited = limitMessages(call, method.path);
    return STREAMS.has(method.path) ? new CoalescingCall(limited, connections.beginning) : limited;
  };
}
