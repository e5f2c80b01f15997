import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from "node:http";
import type { Http2ServerRequest } from "node:http2";
import type { Socket } from "node:net";
import { messageOf, NOT_APPENDED_HEADER, quote, WIRE_STATUS } from "#api/codecs";
import { DEFAULT_TOPIC, formatAddress, invalid, ProglogError } from "#base";
import type {
  AppendOrigin,
  CallFacts,
  CallKind,
  CallObserver,
  ObservedCall,
  Observer,
  Sender,
} from "#base";
import { boundedText, failureOf, QuotaTurn } from "#server/service";
import type { CallAccess, Caller, ClientSession, ClientTable, QuotaKey } from "#server/service";
import { checkBody, checkBodyText, declaredLength, paceBody, receiveBody } from "./body.ts";
import type { TooLarge } from "./body.ts";
import { challengeOf } from "./challenge.ts";
import { clientIdIn } from "./client-id.ts";
import type { OpenRequest } from "./connections.ts";
import type { HttpLimits, OpenStream } from "./context.ts";
import * as serviceLimits from "../../server/service/limits.ts";
import { recordBytesMax, topicNameCharsMax } from "../../base/limits.ts";
import { parseTarget } from "./origin.ts";
import type { Headers } from "./origin.ts";

export const JSON_TYPE = "application/json";

/** The origin of a request until `identify` is called. */
const ANONYMOUS: AppendOrigin = { subject: "", deadlineMs: undefined };

/** The state shared by all exchanges of a gateway. */
export interface ExchangeHost {
  readonly limits: HttpLimits;
  readonly observer: Observer;
  readonly calls: CallObserver;
  readonly acceptsPasswords: boolean;
  readonly acceptsTokens: boolean;
  readonly clients: ClientTable;
  /** The responses and waits that a shutdown must end. */
  readonly streams: Set<OpenStream>;
  kindOf(method: string, path: string): CallKind;
  /** The server is shutting down: each connection closes after its current response. */
  readonly closing: boolean;
}

/** One request and its response. */
export class HttpExchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly path: string;
  /** The query string, without the `?`. */
  readonly search: string;
  /**
   * Whether the handler has submitted its append or other change. While this is false, the request has had no effect,
   * so every error response to a POST has the header `proglog-not-appended`. Once it is true, the header is sent only
   * if the error has `notAppended`.
   */
  proposed = false;
  /** Identifies the client on whose behalf this request appends. */
  origin: AppendOrigin = ANONYMOUS;
  /**
   * The client that this request authenticated as, if the server accepts passwords. It takes precedence over the
   * connection's identity.
   */
  caller: Caller | undefined;
  /** Set by `identify`. */
  client: ClientSession | undefined;
  /** The caller's permissions, or undefined without access control. */
  access: CallAccess | undefined;
  /** Headers that are added to any response. */
  headers: Headers = {};
  /** Builds the JSON body of an error response. */
  errorBody: (failure: ProglogError) => unknown = errorBody;
  /** Telemetry of this request. */
  readonly call: ObservedCall;
  /** The memory held for this request. */
  readonly open: OpenRequest;
  readonly #host: ExchangeHost;
  readonly #peer: string;
  /** When the quota admitted this request, if it is an append. */
  #appendedAtMs: number | undefined;
  #error: string | undefined;
  /** The client waits for `100 Continue` before it sends its body. */
  #awaitsContinue: boolean;
  #bodyRejected = false;
  /** Set if the response is a stream. */
  #stream: OpenStream | undefined;
  /** Set if the caller's permission was revoked. */
  #revoked: ProglogError | undefined;
  /** Ends the wait in `unlessRevoked`. */
  #endWait: ((error: ProglogError) => void) | undefined;

  constructor(
    host: ExchangeHost,
    request: IncomingMessage,
    response: ServerResponse,
    open: OpenRequest,
    awaitsContinue: boolean,
  ) {
    this.#host = host;
    this.open = open;
    this.request = request;
    this.response = response;
    this.#awaitsContinue = awaitsContinue;
    const { path, search } = parseTarget(request.url ?? "");
    this.path = path;
    this.search = search;
    const facts = new RequestFacts(request);
    this.#peer = facts.peer();
    this.call = host.calls.begin(host.kindOf(request.method ?? "", this.path), facts);
    response.once("close", () => this.#ended());
  }

  get sender(): Sender {
    return this.client?.sender ?? this.origin;
  }

  /** Counts the request for its client, and sets `origin`. */
  identify(subject: string): void {
    const { headers } = this.request;
    const sessions = this.#host.clients.connectionOf(this.open.socket);
    const client = sessions.session(subject, clientIdIn(headers), headers["user-agent"]);
    client.count(1, 0, 0);
    this.client = client;
    const { clientId } = client;
    this.origin = { subject, clientId, deadlineMs: undefined, connection: this.#peer };
  }

  /** Waits until the client's quota allows an append of this size, and charges it. */
  admitAppend(bytes: number): Promise<void> | undefined {
    return this.#inTurn("producer_byte_rate", (client) => {
      client.produced(bytes);
      this.#appendedAtMs = client.clock.monotonic();
    });
  }

  /** Waits until the client's quota allows a read. Charge the read with `consumed`. */
  admitRead(): Promise<void> | undefined {
    return this.#inTurn("consumer_byte_rate", (client) => {
      this.response.once("close", () => {
        if (this.response.statusCode >= 400) client.chargeRead(0);
      });
    });
  }

  produced(topic: string, bytes: number): void {
    this.client?.countTopic(boundedText(topic, topicNameCharsMax), bytes, 0);
  }

  consumed(topic: string, bytes: number): void {
    this.client?.consumed(boundedText(topic || DEFAULT_TOPIC, topicNameCharsMax), bytes);
  }

  /** Returns undefined if there is no need to wait. Rejects if the request ends, or its permission is revoked. */
  #inTurn(key: QuotaKey, admitted: (client: ClientSession) => void): Promise<void> | undefined {
    const { client, response } = this;
    if (client === undefined) return undefined;
    if (client.throttle(key)?.isOpen !== false) {
      admitted(client);
      return undefined;
    }
    return new Promise((resolve, reject) => {
      const end = (error?: ProglogError): void => {
        turn.cancel();
        response.off("close", onClose);
        this.#host.streams.delete(wait);
        const failure = error ?? this.#revoked;
        if (failure === undefined) {
          admitted(client);
          resolve();
        } else {
          reject(failure);
        }
      };
      const onClose = (): void => end(new ProglogError("CANCELLED", "the client has disconnected"));
      const wait = { stop: end };
      const turn = new QuotaTurn(client, key, end);
      response.on("close", onClose);
      this.#host.streams.add(wait);
      if (response.destroyed) onClose();
      else if (turn.take()) end();
    });
  }

  /** Aborted when the client disconnects. */
  get signal(): AbortSignal {
    return signalOf(this.request.socket);
  }

  /**
   * Reads the whole body into memory. If the body exceeds the size limit, throws an error with the code that `tooLarge`
   * selects. The size limit is `bodyBytesMax`, scaled by the ratio of `recordLimit` to the default record size limit.
   */
  async readBody(tooLarge: TooLarge, recordLimit: number = recordBytesMax): Promise<Buffer> {
    const bodyBytesMax = Math.floor(
      this.#host.limits.bodyBytesMax * (recordLimit / recordBytesMax),
    );
    let body: Buffer;
    try {
      checkBody(this.request, bodyBytesMax, tooLarge);
      if (this.#awaitsContinue) {
        this.#awaitsContinue = false;
        this.response.writeContinue();
      }
      const receiving = receiveBody(this.request, bodyBytesMax, tooLarge, this.open);
      paceBody(this.request, bodyBytesMax, this.open, this.sender);
      body = await receiving;
      this.throwIfRevoked();
      this.call.received(body.length);
      this.client?.count(0, body.length, 0);
    } catch (error) {
      this.#bodyRejected = true;
      throw error;
    }
    // The whole body has arrived, so the connection stays usable after this error.
    checkBodyText(body);
    return body;
  }

  json(status: number, value: unknown, headers?: Headers): void {
    this.respond(status, JSON_TYPE, `${JSON.stringify(value)}\n`, headers);
  }

  respond(status: number, contentType: string, text: string | Buffer, headers?: Headers): void {
    const { response } = this;
    if (response.destroyed) return;
    const length = Buffer.byteLength(text);
    this.call.sent(length);
    this.client?.count(0, 0, length);
    this.open.holdResponse(length);
    const own: OutgoingHttpHeaders = {
      "content-type": contentType,
      "content-length": length,
      "x-content-type-options": "nosniff",
    };
    const challenge = challengeOf(status, this.request, this.access?.caller, this.#host);
    if (challenge !== undefined) own["www-authenticate"] = challenge;
    response.writeHead(status, this.#completed(own, headers));
    if (this.#receivesBody) linger(this.request, response, text, this.#host.limits);
    else response.end(text);
  }

  /** Responds to a request that changes nothing, once there is memory for the response. `read` may run twice. */
  query<Result>(read: () => Promise<Result>, respond: (result: Result) => void): Promise<void> {
    const caller = { signal: () => this.signal, sender: this.sender };
    return this.open.responseSlots.query(caller, read, (result) => {
      this.throwIfRevoked();
      respond(result);
    });
  }

  /** Sends a response without a body. */
  empty(status: number, headers?: Headers): void {
    this.response.writeHead(status, this.#completed({}, headers));
    this.response.end();
  }

  /** Adds the common response headers and `headers` to `own`. */
  #completed(own: OutgoingHttpHeaders, headers: Headers | undefined): OutgoingHttpHeaders {
    Object.assign(own, this.headers, headers);
    if (this.#lastOfConnection) own.connection = "close";
    return own;
  }

  /** Starts a response of unknown length. The caller writes the body. */
  startStream(contentType: string): void {
    // Drain the request, because Node reports a client disconnect only after the request has been fully read.
    this.request.resume();
    this.response.writeHead(200, {
      "content-type": contentType,
      "cache-control": "no-store",
      // Tells proxies such as nginx not to buffer the stream.
      "x-accel-buffering": "no",
      ...this.headers,
    });
    this.response.flushHeaders();
  }

  /** Registers the stream that continues this response, so that `revoke` can end it. */
  follows(stream: OpenStream): void {
    this.#stream = stream;
  }

  /**
   * Throws if the client's permission was revoked after the request began. Call it after any wait that the client can
   * prolong, or a client could stall its request and have it executed after losing the permission.
   */
  throwIfRevoked(): void {
    if (this.#revoked !== undefined) throw this.#revoked;
  }

  /** Awaits work that changes nothing, but rejects as soon as the client's permission is revoked or its token ends. */
  unlessRevoked<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#endWait = reject;
      work.then(resolve, reject);
      this.throwIfRevoked();
    });
  }

  /**
   * Marks the client's permission as revoked. If the response is a stream, ends it with `error`, and closes the
   * connection unless the client reads the rest within `revokedLingerMs`.
   */
  revoke(error: ProglogError): void {
    this.#revoked = error;
    this.#endWait?.(error);
    if (this.#stream === undefined) return;
    this.#stream.stop(error);
    const timer = setTimeout(() => this.response.destroy(), serviceLimits.revokedLingerMs);
    this.response.once("close", () => clearTimeout(timer));
  }

  fail(caught: unknown, headers?: Headers): void {
    const failure = this.access?.shown(failureOf(caught)) ?? failureOf(caught);
    const { code } = failure;
    const status = WIRE_STATUS[code].http;
    this.#error = failure.message;
    if (status === 500) {
      this.#host.observer.log("error", "http.request-failed", {
        method: this.request.method,
        path: this.path.slice(0, 100),
        code,
        reason: failure.message,
      });
    }
    if (this.response.headersSent) {
      this.response.destroy();
      return;
    }
    const nothing = failure.notAppended || (!this.proposed && this.request.method === "POST");
    const own: Record<string, string> = {};
    if (nothing) own[NOT_APPENDED_HEADER] = "1";
    this.json(status, this.errorBody(failure), Object.assign(own, headers));
  }

  #ended(): void {
    const { writableFinished, statusCode } = this.response;
    if (this.#appendedAtMs !== undefined) {
      this.client?.countWait(this.client.clock.monotonic() - this.#appendedAtMs);
    }
    // 499 is nginx's status for a client that disconnected before the response.
    this.call.end(writableFinished ? String(statusCode) : "499", this.#error);
  }

  get #lastOfConnection(): boolean {
    // HTTP/2 has no `Connection: close` header: its connections end with GOAWAY.
    if (this.request.httpVersionMajor > 1) return false;
    return this.#host.closing || this.#receivesBody;
  }

  /**
   * Whether the unread rest of the request body prevents reusing the connection. This is the case if the body was
   * rejected. It is also the case for an incomplete body whose length is unknown or above the limit, or whose client is
   * still waiting for `100 Continue`.
   */
  get #receivesBody(): boolean {
    if (this.#bodyRejected) return true;
    if (this.request.complete) return false;
    const length = declaredLength(this.request);
    if (length === 0) return false;
    return this.#awaitsContinue || length === undefined || length > this.#host.limits.bodyBytesMax;
  }
}

const signals = new WeakMap<Socket, AbortSignal>();

/**
 * Returns a signal that aborts when the connection closes, which is how an HTTP/1.1 client cancels a request. All
 * requests of a connection share the signal, because creating one per request would double the cost of an append.
 */
function signalOf(socket: Socket): AbortSignal {
  const known = signals.get(socket);
  if (known !== undefined) return known;
  const controller = new AbortController();
  const abort = (): void => {
    controller.abort(new ProglogError("CANCELLED", "the client has disconnected"));
  };
  if (socket.destroyed) abort();
  else socket.once("close", abort);
  signals.set(socket, controller.signal);
  return controller.signal;
}

/** The JSON form of an error, in a response and within a stream. */
export function errorBody(failure: ProglogError): unknown {
  return { error: { code: failure.code, message: messageOf(failure), details: failure.details } };
}

export type Query = ReadonlyMap<string, string>;

const NOTHING: Query = new Map();

/** The query parameters. Throws `INVALID_ARGUMENT` for unknown and repeated ones. */
export function readQuery(search: string, known: readonly string[]): Query {
  if (search === "") return NOTHING;
  const query = new Map<string, string>();
  for (const [name, value] of new URLSearchParams(search)) {
    if (!known.includes(name)) {
      const names = known.length === 0 ? "none" : known.join(", ");
      throw invalid(`unknown query parameter ${quote(name)}; supported parameters: ${names}`);
    }
    if (query.has(name)) throw invalid(`the query parameter "${name}" is specified more than once`);
    query.set(name, value);
  }
  return query;
}

/**
 * True for `true`, `1` and an empty value, false for `false` and `0`, undefined if the parameter is
 * absent.
 */
export function readFlag(query: Query, name: string): boolean | undefined {
  const text = query.get(name);
  switch (text) {
    case undefined:
      return undefined;
    case "":
    case "1":
    case "true":
      return true;
    case "0":
    case "false":
      return false;
    default:
      throw invalid(`"${name}" must be true or false, not ${quote(text)}`);
  }
}

/**
 * Responds to a client that is still sending its body.
 *
 * Over HTTP/2 the response is complete immediately. If the rest of the body is too long, the stream is then closed
 * without an error (RFC 9113, section 8.1).
 *
 * Over HTTP/1.1 the connection is closed after the response. Closing it immediately would reset the connection, and the
 * reset may arrive before the response. So the complete response is sent first, and received data is discarded for a
 * short time.
 */
function linger(
  request: IncomingMessage,
  response: ServerResponse,
  text: string | Buffer,
  limits: HttpLimits,
): void {
  const isStream = request.httpVersionMajor > 1;
  if (isStream) {
    response.end(text);
  } else {
    response.write(text);
    response.flushHeaders();
  }
  let bytes = 0;
  const close = (): void => {
    clearTimeout(timer);
    if (isStream) (request as unknown as Http2ServerRequest).stream.close();
    else response.end();
  };
  const timer = setTimeout(close, limits.lingerMs);
  request.on("data", (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes > limits.lingerBytesMax) close();
  });
  request.once("end", close);
  response.once("close", () => clearTimeout(timer));
  request.resume();
}

/** The client's address and headers. */
class RequestFacts implements CallFacts {
  readonly #request: IncomingMessage;
  readonly #peer: string;

  constructor(request: IncomingMessage) {
    this.#request = request;
    // Read the address now, because a closed socket no longer has one.
    const { remoteAddress = "", remotePort = 0 } = request.socket;
    this.#peer = formatAddress(remoteAddress, remotePort);
  }

  peer(): string {
    return this.#peer;
  }

  header(name: string): string | undefined {
    const value = this.#request.headers[name];
    return Array.isArray(value) ? value[0] : value;
  }
}
