import type { IncomingMessage, ServerResponse } from "node:http";
import { constants, createServer, Http2ServerRequest } from "node:http2";
import type {
  Http2Server,
  Http2ServerResponse,
  IncomingHttpHeaders,
  ServerHttp2Stream,
} from "node:http2";
import type { Duplex } from "node:stream";
import type { Account, ResponseSlots } from "#server/service";
import { OpenRequest } from "./connections.ts";
import type { HttpLimits } from "./context.ts";

/** An HTTP/2 connection. The gRPC server owns it, and forwards its non-gRPC requests to the HTTP gateway. */
interface Http2Connection {
  readonly socket: Duplex;
  readonly account: Account;
  readonly responseSlots: ResponseSlots;
  /** Reports received bytes of a request body to the connection. See `CountedRequest`. */
  received(bytes: number): void;
}

/** The arguments of the `stream` event of Node's HTTP/2 server. */
export type StreamEvent = readonly [
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  flags: number,
  rawHeaders: readonly string[],
];

/** Handles a non-gRPC request on a connection that a gRPC server has accepted. */
export type StreamReceiver = (connection: Http2Connection, ...event: StreamEvent) => void;

/**
 * Handles HTTP/2 and HTTP/1.1 requests alike. Node's types for the two differ, but its compatibility API has everything
 * that is used here.
 */
export type RequestReceiver = (
  request: IncomingMessage,
  response: ServerResponse,
  open: OpenRequest,
  awaitsContinue: boolean,
) => void;

/** The connection of each stream that is handled here. */
const connections = new WeakMap<ServerHttp2Stream, Http2Connection>();

/**
 * Reports each chunk of the request body to the connection. The gRPC server closes connections that receive too many
 * bytes belonging to no request, and an unreported body would count toward that limit.
 */
class CountedRequest extends Http2ServerRequest {
  override push(chunk: Buffer | null): boolean {
    if (chunk !== null) connections.get(this.stream)?.received(chunk.length);
    return super.push(chunk);
  }
}

/**
 * Serves the HTTP API over HTTP/2. The gRPC server owns the connections, and passes every non-gRPC stream to this
 * class. Node's compatibility API wraps each stream in HTTP/1.1-style request and response objects, so the same
 * handlers serve both HTTP versions.
 */
export class Http2Requests {
  readonly #server: Http2Server;
  readonly #limits: HttpLimits;
  readonly #receive: RequestReceiver;

  constructor(limits: HttpLimits, receive: RequestReceiver) {
    this.#limits = limits;
    this.#receive = receive;
    // This server never listens on a port. `receive` emits `stream` events on it, so that Node's compatibility API
    // wraps each stream in a request and a response object.
    this.#server = createServer({ Http2ServerRequest: CountedRequest });
    this.#server.on("request", (request, response) => this.#begin(request, response, false));
    this.#server.on("checkContinue", (request, response) => this.#begin(request, response, true));
  }

  readonly receive: StreamReceiver = (connection, stream, headers, flags, rawHeaders) => {
    if (charsOf(rawHeaders) > this.#limits.headerBytesMax) {
      stream.respond({ ":status": 431 }, { endStream: true });
      return;
    }
    // `:authority` replaces `Host` in HTTP/2 and takes precedence (RFC 9113, section 8.3.1).
    const { ":authority": authority } = headers;
    if (authority !== undefined) headers.host = authority;
    connections.set(stream, connection);
    this.#server.emit("stream", stream, headers, flags, rawHeaders);
  };

  #begin(
    incoming: Http2ServerRequest,
    response: Http2ServerResponse,
    awaitsContinue: boolean,
  ): void {
    const { stream } = incoming;
    const connection = connections.get(stream);
    if (connection === undefined) return;
    const request = incoming as unknown as IncomingMessage;
    const { account, responseSlots, socket } = connection;
    const open = new OpenRequest(account, responseSlots, request, socket);
    response.once("close", () => open.end());
    // `OpenRequest` adds the headers' size to the connection's memory account. If that exceeded the memory limit, the
    // account is now closed, and the request must not start.
    if (connection.account.isClosed) return;
    if (!stream.endAfterHeaders) this.#limitTime(incoming);
    this.#receive(request, asResponse(response), open, awaitsContinue);
  }

  /** Applies the time limit for requests, which Node has only for HTTP/1.1. */
  #limitTime(request: Http2ServerRequest): void {
    const { stream } = request;
    const timer = setTimeout(
      () => stream.close(constants.NGHTTP2_CANCEL),
      this.#limits.requestTimeoutMs,
    );
    timer.unref();
    const stop = (): void => clearTimeout(timer);
    request.once("end", stop);
    stream.once("close", stop);
  }
}

/** Adds or replaces properties that Node's compatibility API lacks or defines differently. */
function asResponse(response: Http2ServerResponse): ServerResponse {
  const { stream } = response;
  return Object.defineProperties(response as unknown as ServerResponse, {
    destroyed: { get: () => stream.destroyed || stream.closed },
    // Node sets `writableFinished` even if the client reset the stream. Do not report such a response as finished.
    writableFinished: { get: () => stream.writableFinished && !stream.aborted },
    // Closing the stream without an error would make a truncated response look complete.
    destroy: { value: () => stream.close(constants.NGHTTP2_INTERNAL_ERROR) },
  });
}

/** Whether the request is gRPC or gRPC-Web. Both have a content type that starts with `application/grpc`. */
export function isGrpc({ "content-type": type }: IncomingHttpHeaders): boolean {
  return type?.startsWith("application/grpc") === true;
}

function charsOf(rawHeaders: readonly string[]): number {
  return rawHeaders.reduce((sum, text) => sum + text.length, 0);
}
