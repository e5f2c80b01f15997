import type { ClientDuplexStream } from "@grpc/grpc-js";
import { hasErrorInfo } from "#api/codecs";
import { ProglogError } from "#base";
import type { CallToken } from "#clients/core";
import * as limits from "../limits.ts";
import { STREAM_CLOSED_REASON } from "../retry.ts";
import type { Routing } from "./route.ts";
import { TransportCall } from "./transport-call.ts";

export interface StreamParts {
  readonly call: ClientDuplexStream<Buffer, Buffer>;
  readonly release: () => void;
  readonly routing: Routing;
  readonly token: CallToken | undefined;
}

/**
 * A stream that stays open between requests. While it is idle, it does not keep the process alive. It is reused only if
 * a new call would go over the same connection, with the same token.
 *
 * A proxy or the server can end an idle stream while a request is on its way, so each request must be safe to retry.
 */
export class PooledStream {
  readonly call: StreamParts["call"];
  /** Must always be called. Cancels the stream if it is still open. */
  readonly release: () => void;
  readonly #routing: Routing;
  readonly #token: CallToken | undefined;
  /** Times are wall-clock times, because the monotonic clock stops while a machine is suspended. */
  readonly #openedAtMs = Date.now();
  #idleSinceMs: number | undefined;
  #wasIdle = false;
  #isEnded = false;
  #transport: TransportCall | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor({ call, release, routing, token }: StreamParts) {
    this.call = call;
    this.#routing = routing;
    this.#token = token;
    this.release = () => {
      this.#isEnded = true;
      clearTimeout(this.#timer);
      release();
    };
  }

  /** Zero while the stream has a request. */
  get idleMs(): number {
    return this.#idleSinceMs === undefined ? 0 : Math.abs(Date.now() - this.#idleSinceMs);
  }

  /** Call this when every request has its response. */
  setIdle(): void {
    this.#idleSinceMs = Date.now();
    this.#wasIdle = true;
    this.#routing.setIdle?.(true);
    this.#transport ??= TransportCall.of(this.call);
    this.#transport?.unref();
    if (this.#transport?.isOpen !== true) this.end();
    if (this.#isEnded) return;
    this.#timer =
      this.#timer?.refresh() ??
      setTimeout(() => {
        if (this.#idleSinceMs !== undefined) this.end();
      }, limits.streamIdleMs).unref();
  }

  /** Prepares an idle stream for a request. If it must not be reused, ends it and returns false. */
  take(): boolean {
    const isUsable =
      !this.#isEnded &&
      this.idleMs < limits.streamIdleMs &&
      Date.now() - this.#openedAtMs < limits.streamAgeMsMax &&
      this.#transport?.isOpen === true &&
      this.#routing.isCurrent?.() !== false &&
      this.#token?.isCurrent() !== false;
    if (!isUsable) {
      this.end();
      return false;
    }
    this.#idleSinceMs = undefined;
    this.#transport?.ref();
    this.#routing.setIdle?.(false);
    return true;
  }

  /** Ends the client's side. Requests in flight still get their responses. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.call.end();
  }

  /**
   * Returns the error for the requests that were in flight when the stream broke. Proxies end a stream that they take
   * for idle with all kinds of statuses, which say nothing about the request.
   */
  failureOf(caught: unknown, error: ProglogError): ProglogError {
    const isExplained = hasErrorInfo(caught) || error.code === "CLOSED";
    return this.#wasIdle && !isExplained ? streamClosed(error) : error;
  }
}

/** The retry after this error does not count as an attempt. The request may have reached the server. */
export function streamClosed(cause: ProglogError): ProglogError {
  const details = { reason: STREAM_CLOSED_REASON };
  return new ProglogError("UNAVAILABLE", cause.message, { cause, details });
}

/** A proxy may pass only the methods that it knows. The server's own denials have an `ErrorInfo`. */
export function isDeniedByProxy({ code, cause }: ProglogError): boolean {
  return code === "PERMISSION_DENIED" && !hasErrorInfo(cause);
}
