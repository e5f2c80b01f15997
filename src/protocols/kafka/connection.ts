import type { Socket } from "node:net";
import { assert, Deque, freeChunk, invalid, ProglogError, reportLimit } from "#base";
import type { CallKind, CallObserver, ObservedCall, Sender } from "#base";
import { ClientTable, ConnectionDebts, inFlightAppendsOf, WORKAROUNDS } from "#server/service";
import type { Account, ClientConnection, ClientSession, ShortSteps } from "#server/service";
import { AppendQueue } from "./append-queue.ts";
import { KafkaCall } from "./call.ts";
import type { ConnectionState, KafkaServices } from "./call.ts";
import { KAFKA_ERROR } from "./errors.ts";
import { ReadAhead } from "./fetch/read-ahead.ts";
import { Redirects } from "./fetch/redirects.ts";
import { leadsToRedirect } from "./fetch/route.ts";
import { FetchSession } from "./fetch/session.ts";
import { Frames } from "./frames.ts";
import type { KnownClients } from "./known-clients.ts";
import * as baseLimits from "../../base/limits.ts";
import * as serviceLimits from "../../server/service/limits.ts";
import * as limits from "./limits.ts";
import { KafkaLogin, TOKEN_ENDED } from "./login.ts";
import {
  API_VERSIONS,
  HEARTBEAT,
  PRODUCE,
  SASL_AUTHENTICATE,
  decodeRequestHeader,
  encodeResponseHeader,
} from "./messages/index.ts";
import type { RequestHeader } from "./messages/index.ts";
import { ResponseOutbox } from "./outbox.ts";
import { ProducerOrder } from "./producer-order.ts";
import { HANDLERS, supportedVersions } from "./requests/index.ts";
import type { DecodedRequest, Handler, WriteResponse } from "./requests/index.ts";
import { RequestMemory } from "./request-memory.ts";
import type { KafkaMemory } from "./request-memory.ts";
import { decodeInTurns } from "./decode-in-turns.ts";
import { areStepsWaiting, ownTurn } from "./long-steps.ts";
import { ProducePace } from "./throttling.ts";
import { Timeouts } from "./timeouts.ts";
import { WireReader, WireWriter } from "./wire.ts";

export interface ConnectionOptions {
  readonly services: KafkaServices;
  readonly calls: CallObserver;
  readonly memory: KafkaMemory;
  readonly steps: Pick<ShortSteps, "tryTake" | "defer">;
  readonly knownClients: KnownClients;
  /** See `ConnectionState.number`. */
  readonly number: number;
  /** Closes the connection with RST. */
  readonly reset: () => void;
  /** Called once if the server closes the connection to reject the client or one of its requests. */
  readonly onRejected: (reason: string, client: string) => void;
}

/** A request from its arrival until its response is in the outbox. */
interface KafkaExchange {
  /** The raw request. Replaced with `NO_BYTES` when its handler starts. */
  frame: Buffer;
  readonly bytes: number;
  /** Undefined for a raw SASL token, which has no Kafka header. */
  readonly header: RequestHeader | undefined;
  readonly headerBytes: number;
  readonly handler: Handler;
  /** The client that the header names, under the principal that the connection had when the request arrived. */
  readonly session: ClientSession;
  readonly memory: RequestMemory;
  /** A `waiting` request waits for earlier requests, and a `queued` request waits for memory. */
  state: "waiting" | "queued" | "running" | "done";
  /** Undefined if the client expects no response. */
  response: Buffer[] | undefined;
}

/** Either processing has begun, or the request must first wait for `workBytes` of memory. */
type Attempt =
  | { readonly hasCapacity: true; readonly response: Promise<WriteResponse | undefined> }
  | { readonly hasCapacity: false; readonly workBytes: number };

const NO_LEADER = "this server has no known leader, but the other servers may have one";
const TOO_MANY = "the client has reached its connection limit";
const NO_BYTES: Buffer = Buffer.alloc(0);
/** The position of the client id's length in a request header. */
const CLIENT_ID_AT = 8;
/** Enough of a request for the part of its client id that counts. A character has up to three bytes. */
const PEEKED_BYTES = CLIENT_ID_AT + 2 + 3 * baseLimits.clientIdCharsMax;

const kinds = new Map<Handler, CallKind>(
  [...HANDLERS.values()].map((handler) => [
    handler,
    { system: "kafka", service: "kafka", method: handler.name, isStream: handler.isWaiting },
  ]),
);

/**
 * One connection of a Kafka client. Responses are sent in request order.
 *
 * As in Kafka, requests are processed one at a time. The exceptions are consecutive Produce requests and consecutive
 * OffsetCommit requests, which are pipelined so that they can share an fsync. Produce and OffsetCommit never run
 * concurrently, because an offset commit must not overtake records that the client sent earlier.
 *
 * For backpressure, the server accepts the next request only when it could start and there is memory for it
 * (`request-memory.ts`). It accepts no requests while the client is not reading its responses. A Produce request that
 * a quota delays stays in the socket, so that it holds no memory that other clients need.
 */
export class KafkaConnection {
  readonly #socket: Socket;
  readonly #options: ConnectionOptions;
  readonly #login: KafkaLogin;
  readonly #account: Account;
  readonly #frames = new Frames();
  readonly #exchanges = new Deque<KafkaExchange>();
  readonly #outbox: ResponseOutbox;
  /** The memory of a large request that has not arrived completely. */
  #arriving: RequestMemory | undefined;
  /** The total size of the requests that await a response. */
  #bytes = 0;
  #timeoutMs: number = limits.kafkaIdleMs;
  /**
   * Detects a stalled client. `bytes` is the connection's total traffic when it last made progress. `stalledMs` is how
   * long the connection has since been holding memory that other requests are waiting for.
   */
  #progress = { bytes: 0, stalledMs: 0 };
  #clientId = "";
  #lastSender: Sender | undefined;
  readonly #clients: ClientConnection;
  /** The session that has been told the client's software. */
  #described: ClientSession | undefined;
  /** The latest Heartbeat request, and when it was last run. See `#repeatHeartbeat`. */
  #heartbeat: { readonly frame: Buffer; readonly header: RequestHeader; atMs: number } | undefined;
  readonly #clientHost: string;
  #loginTimer: NodeJS.Timeout | undefined;
  #willProceed = false;
  /** When the latest request arrived or finished. */
  #usedAtMs = performance.now();
  #awaitsTurn = false;
  /** True until the connection completes its first request, not counting ApiVersions and SASL requests. */
  #isNew = true;
  /** The handler of the newest response in the outbox. No request is taken while an earlier read is still there. */
  #responded: Handler | undefined;
  readonly #state: ConnectionState;
  /** Aborted when the connection closes or the server starts to shut down. Waiting requests then stop waiting. */
  readonly #ending = new AbortController();
  /** Mirrors `#ending`, because each request checks it a dozen times, and the signal's getters are slow. */
  #isEnding = false;

  constructor(socket: Socket, options: ConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#login = new KafkaLogin(socket, options.services, (reason) =>
      options.onRejected(reason, this.#clientId),
    );
    const { remoteAddress = "", remotePort = 0 } = socket;
    this.#account = options.memory.meter.open((reason) => {
      reportLimit(options.services.observer, "call_memory", this.#account.subject);
      this.#reject(reason);
    });
    this.#clients = (options.services.clients ?? new ClientTable()).connectionOf(socket);
    this.#clientHost = `/${remoteAddress}`;
    this.#state = {
      name: `${remoteAddress}:${remotePort}`,
      number: options.number,
      client: { isConnected: true },
      appends: new AppendQueue(inFlightAppendsOf(options.services.topics)),
      order: new ProducerOrder(),
      timeouts: new Timeouts(),
      pace: new ProducePace(() => {
        this.#repeatHeartbeat();
        this.#proceed();
      }),
      debts: new ConnectionDebts(),
      ahead: new ReadAhead(options.memory, this.#account, this.#ending.signal),
      fetchSession: new FetchSession(options.memory, this.#account, this.#ending.signal),
      redirects: new Redirects(performance.now()),
      knownClients: options.knownClients,
      lastCommit: undefined,
      hasEnded: false,
    };
    this.#outbox = new ResponseOutbox(socket, () => this.#proceed());
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    // Keep the socket open after the client's FIN, so that the requests already received can still be processed.
    socket.allowHalfOpen = true;
    socket.on("end", () => {
      this.#state.hasEnded = true;
      // A held Produce request keeps the socket open for as long as the debt lasts, although the client has gone.
      this.#state.debts.close();
      // When a proxy or a large client restarts, thousands of connections end in the same turn.
      this.#proceedInTurn();
    });
    const unwatch = options.memory.whileCrowded(() => this.#giveWay());
    const forget = this.#login.onRevoked(() =>
      this.#reject("the client's user account was changed or removed"),
    );
    const forgetToken = this.#login.onTokenEnded(() => this.#endRead());
    this.#checkLogin();
    socket.on("close", () => {
      this.#state.client.isConnected = false;
      forget();
      forgetToken();
      clearTimeout(this.#loginTimer);
      unwatch();
      this.#account.close();
      this.#state.pace.close();
      this.#state.debts.close();
      this.#state.timeouts.close();
      this.#beginToEnd();
      this.#releaseMemory();
    });
    socket.on("timeout", () => this.#timedOut());
    socket.setTimeout(this.#timeoutMs);
    this.#countForSubject();
  }

  /**
   * Once the client has authenticated, counts this connection towards the client's connection and memory limits.
   * Disconnects the client if it has too many connections.
   */
  #countForSubject(): void {
    const { isOpen, caller } = this.#login;
    if (!isOpen || caller === undefined || this.#account.subject === caller.subject) return;
    this.#account.subject = caller.subject;
    const { connectionLimit } = this.#options.services;
    if (connectionLimit?.admit(this.#socket, caller.subject) !== false) return;
    this.#options.onRejected(TOO_MANY, this.#clientId);
    this.disconnect();
  }

  /** See `EvictableConnection`. */
  get isIdle(): boolean {
    const isBusy = this.#exchanges.length > 0 || this.#frames.isPartial || this.#outbox.isBehind;
    return !isBusy && performance.now() - this.#usedAtMs >= baseLimits.connectionIdleMs;
  }

  /** Closes the idle connection as Kafka does after `connections.max.idle.ms`, which all clients expect. */
  evict(): void {
    this.#socket.destroy();
  }

  /**
   * Closes the connection in a way that makes the client retry. A new connection is closed with RST, because franz-go
   * interprets an early FIN as a TLS or SASL mismatch. It would fail the request without a retry, and a group member
   * would lose its partitions.
   */
  disconnect(): void {
    if (this.#isNew) this.#options.reset();
    else this.#socket.destroy();
  }

  /** Closes the connection once its running requests have finished, or after `timeoutMs`, whichever comes first. */
  drain(timeoutMs: number): void {
    this.#beginToEnd();
    this.#proceed();
    const timer = setTimeout(() => this.#socket.destroy(), timeoutMs);
    this.#socket.on("close", () => clearTimeout(timer));
  }

  #beginToEnd(): void {
    this.#isEnding = true;
    this.#ending.abort();
  }

  #checkLogin(): void {
    const { isOpen, remainingMs } = this.#login;
    if (isOpen) return;
    if (remainingMs > 0) this.#loginTimer = setTimeout(() => this.#checkLogin(), remainingMs);
    else this.#reject("the client did not authenticate in time");
  }

  /**
   * Call it when the client's token has ended. Closes the connection if a read has begun, and its response is not sent
   * completely. Otherwise the connection stays open, so that the client can still re-authenticate.
   */
  #endRead(): void {
    const first = this.#exchanges.peek();
    const isReading = first !== undefined && first.state !== "waiting" && isRead(first.handler);
    const isSending = this.#outbox.isBehind && isRead(this.#responded);
    if (this.#socket.destroyed || !(isReading || isSending)) return;
    this.#options.onRejected(TOKEN_ENDED, this.#clientId);
    this.disconnect();
  }

  #receive(chunk: Buffer): void {
    if (this.#isEnding) return;
    this.#account.hold(chunk.length);
    if (this.#arriving?.mayArrive === true) this.#frames.gather();
    const isCopied = this.#frames.copies(chunk);
    this.#frames.add(chunk);
    if (isCopied) freeChunk(chunk);
    this.#proceedInTurn();
  }

  /** Sends finished responses, starts the next requests, and decides whether to read more. */
  #proceed(): void {
    const socket = this.#socket;
    this.#usedAtMs = performance.now();
    try {
      do this.#sendResponses();
      while (this.#startLast() || this.#takeNext());
    } catch (error) {
      this.#reject(ProglogError.from(error).message);
    }
    if (socket.destroyed) return;
    if (!this.#mayRead) socket.pause();
    else if (socket.isPaused()) socket.resume();
    const timeoutMs = this.#awaitsRest ? limits.kafkaRequestSilentMs : limits.kafkaIdleMs;
    if (timeoutMs !== this.#timeoutMs) socket.setTimeout((this.#timeoutMs = timeoutMs));
    if (!this.#isFinished) return;
    if (this.#isNew && this.#isEnding) this.disconnect();
    else socket.end();
  }

  /** Like `#proceed`, but in a later turn if many connections have work in this one. */
  #proceedInTurn(): void {
    if (!this.#awaitsTurn && this.#options.steps.tryTake()) {
      this.#proceed();
      return;
    }
    if (!this.#mayRead) this.#socket.pause();
    if (this.#awaitsTurn) return;
    this.#awaitsTurn = true;
    this.#options.steps.defer(this.#sender, () => {
      this.#awaitsTurn = false;
      if (!this.#socket.destroyed) this.#proceed();
    });
  }

  /** Defers `#proceed` to the next tick, so that the responses of one fsync share a socket write. */
  #proceedSoon(): void {
    if (this.#willProceed) return;
    this.#willProceed = true;
    process.nextTick(() => {
      this.#willProceed = false;
      if (!this.#socket.destroyed) this.#proceedInTurn();
    });
  }

  get #mayRead(): boolean {
    // During shutdown the server discards incoming data, but must keep reading to see the client's FIN.
    if (this.#isEnding) return true;
    if (this.#login.hasFailed) return false;
    if (this.#arriving !== undefined) return this.#arriving.mayArrive && !this.#frames.hasMessage;
    return this.#frames.bytes < Frames.LENGTH_BYTES + this.#aheadBytes;
  }

  /**
   * How many bytes the connection may buffer without reserving pool memory. Before authentication, this equals the
   * maximum request size. An unauthenticated client therefore cannot tie up pool memory by sending an incomplete
   * request.
   */
  get #aheadBytes(): number {
    return this.#login.isOpen ? limits.kafkaReadAheadBytes : limits.kafkaLoginBytesMax;
  }

  /** Whether a request has arrived only in part, and the delay is due to the client rather than to backpressure. */
  get #awaitsRest(): boolean {
    if (this.#state.pace.isHolding) return false;
    return this.#arriving?.mayArrive ?? (this.#frames.isPartial && this.#mayTake);
  }

  get #isFinished(): boolean {
    if (this.#outbox.isBehind) return false;
    if (this.#isEnding) return !this.#has(({ state }) => state === "running");
    // After the client's FIN, first finish the buffered and pipelined requests. A producer with acks=0 may close the
    // connection right after sending, and its records would otherwise be lost.
    if (!this.#state.hasEnded || (this.#frames.hasMessage && !this.#isOver)) return false;
    return !this.#has(({ handler }) => handler.isPipelined);
  }

  #has(holds: (exchange: KafkaExchange) => boolean): boolean {
    for (const exchange of this.#exchanges) if (holds(exchange)) return true;
    return false;
  }

  get #isOver(): boolean {
    return this.#socket.destroyed || this.#isEnding || this.#login.hasFailed;
  }

  /**
   * Whether the connection may take another request from its receive buffer. If requests are in flight, this requires
   * that the newest one has started and allows pipelining. Whether the next request uses the same API, as pipelining
   * requires, is checked later by `#startLast`.
   */
  get #mayTake(): boolean {
    if (this.#isOver || this.#outbox.isBehind) return false;
    const last = this.#exchanges.peekLast();
    if (last === undefined) return true;
    const hasBegun = last.state === "running" || last.state === "done";
    const isFull =
      this.#exchanges.length >= limits.kafkaRequestsAheadMax ||
      this.#bytes > limits.kafkaRequestBytesMax;
    return last.handler.isPipelined && hasBegun && !isFull;
  }

  /**
   * Moves the next complete request from the receive buffer to `#exchanges`, and returns whether it did. If the request
   * is large and still incomplete, reserves memory for it so that the rest can be read from the socket.
   */
  #takeNext(): boolean {
    if (!this.#frames.isPartial || !this.#mayTake) return false;
    const { requestBytesMax } = this.#login;
    if (this.#state.pace.mayHold && this.#arriving === undefined && this.#awaitsQuota()) {
      return false;
    }
    const frame = this.#frames.next(requestBytesMax);
    if (frame === undefined) {
      const length = this.#frames.nextLength(requestBytesMax) ?? 0;
      if (this.#arriving !== undefined || length <= this.#aheadBytes) return false;
      this.#checkFits(length);
      this.#arriving = new RequestMemory(this.#options.memory, this.#account, this.#sender);
      this.#arriving.expect(length, () => this.#proceed());
      return false;
    }
    const reader = new WireReader(frame);
    const { header, handler } = this.#identify(reader);
    const session = this.#sessionOf(this.#clientId);
    if (handler.needsLogin && header !== undefined && this.#login.isOpen) {
      this.#count(session, header, frame);
    }
    const memory =
      this.#arriving ?? new RequestMemory(this.#options.memory, this.#account, this.#sender);
    const bytes = frame.length;
    this.#arriving = undefined;
    this.#bytes += bytes;
    this.#exchanges.push({
      frame,
      bytes,
      header,
      headerBytes: bytes - reader.remaining,
      handler,
      session,
      memory,
      state: "waiting",
      response: undefined,
    });
    this.#account.hold(-bytes - Frames.LENGTH_BYTES);
    memory.arrived(bytes);
    return true;
  }

  /** Whether the next request is a Produce request that the client's quota delays, or too incomplete to tell. */
  #awaitsQuota(): boolean {
    const length = this.#frames.nextLength(this.#login.requestBytesMax);
    if (length === undefined || length < CLIENT_ID_AT + 2 || !this.#login.isOpen) return false;
    this.#checkFits(length);
    const from = CLIENT_ID_AT + 2;
    if (this.#frames.bytes < Frames.LENGTH_BYTES + from) return true;
    if (this.#frames.peekInt16() !== PRODUCE.key) return false;
    const start = this.#frames.peek(Math.min(length, PEEKED_BYTES));
    const end = Math.min(from + Math.max(0, start.readInt16BE(CLIENT_ID_AT)), length, PEEKED_BYTES);
    if (start.length < end) return true;
    return this.#state.pace.holds(this.#sessionOf(start.toString("utf8", from, end)));
  }

  #sessionOf(clientId: string): ClientSession {
    const session = this.#clients.session(this.#login.caller?.subject ?? "", clientId);
    this.#lastSender = session.sender;
    return session;
  }

  /** The sender of the latest request. It stands in for that of a request whose header is not decoded yet. */
  get #sender(): Sender {
    const { subject } = this.#account;
    if (this.#lastSender?.subject === subject) return this.#lastSender;
    return { subject, clientId: this.#clientId };
  }

  /**
   * Counts a request of an authenticated client. Earlier requests must not count: the client has no principal yet, and
   * could use up the quota of any client id.
   */
  #count(session: ClientSession, header: RequestHeader, frame: Buffer): void {
    const { software, pace, debts } = this.#state;
    session.count(1, Frames.LENGTH_BYTES + frame.length, 0);
    if (software !== undefined && this.#described !== session) {
      this.#described = session;
      session.setSoftware(`${software.name}/${software.version}`);
    }
    if (header.apiKey === PRODUCE.key) {
      pace.charge(session, frame.length);
      if (pace.mark !== undefined) debts.add(pace.mark.throttle, frame.length);
    } else if (header.apiKey === HEARTBEAT.key && frame.length <= PEEKED_BYTES) {
      this.#heartbeat = { frame: Buffer.from(frame), header, atMs: performance.now() };
    }
  }

  /**
   * Keeps a group member alive while a quota delays a Produce request on the connection of its heartbeats. The next
   * heartbeat may be behind that request, where the server cannot read it. Once the client has closed the connection,
   * its session must be able to expire.
   */
  #repeatHeartbeat(): void {
    const last = this.#heartbeat;
    if (last === undefined || this.#state.hasEnded || this.#login.hasTokenEnded) return;
    if (performance.now() - last.atMs < limits.kafkaHeldHeartbeatMs) return;
    last.atMs = performance.now();
    const { frame, header } = last;
    const handler = HANDLERS.get(HEARTBEAT.key) as Handler;
    const memory = new RequestMemory(this.#options.memory, this.#account, this.#sender);
    const reader = new WireReader(frame);
    decodeRequestHeader(reader);
    const session = this.#sessionOf(header.clientId ?? "");
    const call = this.#callOf({ handler, session, memory, bytes: frame.length }, header);
    // The client's own next heartbeat reports any error.
    handler
      .decode(reader, header.apiVersion)
      .respond(call)
      .catch(() => undefined);
  }

  /**
   * Rejects a request that is larger than the process's entire request memory. Without this check, `Meter` would still
   * close the connection, but only after the request had used up the memory that other requests need.
   */
  #checkFits(length: number): void {
    const { bytesMax } = this.#options.memory.meter;
    if (length <= bytesMax) return;
    // Leave the request's length out of the error text. The server logs only a limited number of distinct messages, and
    // attempts with different lengths would use up that limit.
    throw invalid(
      `a request exceeds the ${Math.floor(bytesMax)} bytes of memory available for requests: increase the server's memory, or reduce the client's maximum request size`,
    );
  }

  #identify(reader: WireReader): Pick<KafkaExchange, "header" | "handler"> {
    if (this.#login.isBare) {
      return { header: undefined, handler: HANDLERS.get(SASL_AUTHENTICATE.key) as Handler };
    }
    const header = decodeRequestHeader(reader);
    const { apiKey, apiVersion, clientId } = header;
    this.#clientId = clientId ?? "";
    this.#account.identify(this.#clientId);
    const handler = HANDLERS.get(apiKey);
    if (
      handler !== undefined &&
      (handler.api.supports(apiVersion) || apiKey === API_VERSIONS.key)
    ) {
      return { header, handler };
    }
    const what = handler === undefined ? `API ${apiKey}` : handler.name;
    throw invalid(
      `the client uses ${what} version ${apiVersion}, which this server does not support`,
    );
  }

  #sendResponses(): void {
    for (let first = this.#exchanges.peek(); first?.state === "done";) {
      // The token's timer may be late.
      if (isRead(first.handler) && this.#login.hasTokenEnded) {
        this.#endRead();
        return;
      }
      this.#responded = first.handler;
      this.#exchanges.shift();
      this.#bytes -= first.bytes;
      if (first.response === undefined) first.memory.end();
      else this.#outbox.add(first.response, first.memory);
      first = this.#exchanges.peek();
    }
    this.#outbox.flush();
  }

  /**
   * Starts the newest request if it is waiting and may run now, and returns whether it did. Older requests need no
   * check, because a request is accepted only after the previous one has started.
   */
  #startLast(): boolean {
    const last = this.#exchanges.peekLast();
    if (last?.state !== "waiting" || this.#isOver) return false;
    const { handler, header } = last;
    // Only requests of the same API may run concurrently. Otherwise an OffsetCommit could take effect before the
    // records of an earlier Produce request.
    if (this.#exchanges.peek()?.handler !== handler) return false;
    const loginEnd = this.#login.endBefore(handler.api.key);
    const rejection = loginEnd ?? this.#rejectionOf(header);
    if (rejection !== undefined) {
      // Delay the reset until the earlier pipelined requests have their responses.
      if (this.#exchanges.length > 1) return false;
      // Reset the connection (RST) to make the client try another server. No Metadata error code has that effect on all
      // clients, and kafkajs moves on to its next bootstrap server only after a reset.
      this.#options.onRejected(rejection, this.#clientId);
      if (loginEnd === undefined) this.#options.reset();
      // A reset could discard responses that are still on their way.
      else this.drain(serviceLimits.drainTimeoutMs);
      return false;
    }
    if (handler.needsLogin && !this.#login.isOpen) {
      const remedy = "configure SASL or a client certificate";
      const message = `the client sent ${handler.name} before it authenticated: ${remedy}`;
      throw new ProglogError("UNAUTHENTICATED", message);
    }
    if (header === undefined || handler.api.supports(header.apiVersion)) {
      void this.#run(last);
      return true;
    }
    // The client sent an unsupported version of ApiVersions. That is normal, because clients try their newest version
    // first. Respond in version 0 with the list of supported versions, so that the client can retry with one of them.
    const writer = newFrame();
    const { apiKey, correlationId } = header;
    encodeResponseHeader(writer, { apiKey, apiVersion: 0, correlationId });
    API_VERSIONS.encodeResponse(writer, supportedVersions(KAFKA_ERROR.unsupportedVersion), 0);
    finish(last, framed(writer));
    return true;
  }

  /** Returns the reason why the client should use another server, if there is one. */
  #rejectionOf(header: RequestHeader | undefined): string | undefined {
    const { topics, availability, connectionLimit } = this.#options.services;
    if (connectionLimit?.identify(this.#socket, this.#clientId) === false) return TOO_MANY;
    if (header !== undefined && leadsToRedirect(header, this.#options.services)) return undefined;
    if (availability?.isCutOff() === true) return NO_LEADER;
    const needsLeader =
      header?.apiKey === API_VERSIONS.key &&
      WORKAROUNDS.rejectHandshakeWithoutLeader({ version: header.apiVersion });
    if (needsLeader && !topics.servers().servers.some(({ isLeader }) => isLeader)) return NO_LEADER;
    return topics.readRejection?.()?.message;
  }

  async #run(exchange: KafkaExchange): Promise<void> {
    const { handler, header, memory } = exchange;
    exchange.state = "queued";
    const observed = this.#observe(handler);
    observed.received(exchange.bytes);
    try {
      const response = await (header === undefined
        ? this.#authenticate(exchange)
        : this.#respond(exchange, header));
      const bytes = finish(exchange, response);
      if (handler.needsLogin) this.#isNew = false;
      if (response !== undefined) observed.sent(bytes);
      observed.end("OK");
    } catch (caught) {
      const error = ProglogError.from(caught);
      observed.end(error.code, error.message);
      // A request that was cancelled before its handler started is not the client's fault: the connection began to
      // close while the request waited for memory. Drop such a request without reporting a rejection.
      const isDropped = error.code === "CANCELLED" && exchange.frame !== NO_BYTES;
      if (!isDropped) this.#reject(error.message);
      memory.end();
      return;
    }
    if (this.#socket.destroyed) {
      memory.end();
      return;
    }
    if (this.#exchanges.length > 1) this.#proceedSoon();
    else this.#proceedInTurn();
    this.#countForSubject();
    // Give the client time to read the authentication error. On a busy server, its turn could come after the timer.
    if (this.#login.hasFailed) {
      this.#sendResponses();
      setTimeout(() => this.#socket.destroy(), baseLimits.loginFailedMs);
    }
  }

  async #authenticate(exchange: KafkaExchange): Promise<Buffer[] | undefined> {
    exchange.state = "running";
    const { errorCode, authBytes } = await this.#login.authenticate(exchange.frame);
    if (errorCode !== KAFKA_ERROR.none) return undefined;
    // A raw SASL response is only a length prefix followed by the token, which is exactly what `writer.bytes` writes.
    const writer = new WireWriter();
    writer.bytes(authBytes, false);
    return writer.finish();
  }

  async #respond(exchange: KafkaExchange, header: RequestHeader): Promise<Buffer[] | undefined> {
    const sender = this.#sender;
    const { handler, memory } = exchange;
    // Decoding a large request is slow, so it queues behind other long steps (see `long-steps.ts`).
    const isLarge = exchange.bytes > limits.kafkaReadAheadBytes;
    let hasWaited = false;
    if (isLarge && areStepsWaiting()) {
      hasWaited = true;
      await ownTurn(sender);
    }
    let begun = this.#tryToBegin(exchange, header);
    if (begun instanceof Promise) {
      hasWaited = true;
      begun = await begun;
    }
    if (!begun.hasCapacity) {
      hasWaited = true;
      await memory.waitToWork(begun.workBytes);
      if (isLarge) await ownTurn(sender);
      begun = await this.#tryToBegin(exchange, header);
      assert(begun.hasCapacity, "a request keeps the capacity that it has waited for");
    }
    // While this request waited, later requests were held back to keep appends and offset commits in order. Now that it
    // has started, let them proceed.
    if (hasWaited) this.#proceed();
    const write = await begun.response;
    const session = handler.needsLogin ? exchange.session : undefined;
    if (header.apiKey === PRODUCE.key) session?.countWait(performance.now() - memory.arrivedAtMs);
    if (write === undefined) return undefined;
    const writer = newFrame();
    encodeResponseHeader(writer, header);
    for (const steps = write(writer); steps.next().done !== true;) await ownTurn(sender);
    session?.count(0, 0, writer.length);
    return framed(writer);
  }

  /**
   * Decodes the request and starts its handler. The memory that the handler needs is known only after decoding. If that
   * memory is unavailable, returns the amount to wait for. The request is then decoded again after the wait, because
   * its decoded form is much larger than its raw bytes.
   */
  #tryToBegin(exchange: KafkaExchange, header: RequestHeader): Attempt | Promise<Attempt> {
    const { handler, frame, headerBytes } = exchange;
    const checkOpen = (): void => {
      if (this.#isOver) throw new ProglogError("CANCELLED", "the connection is being closed");
    };
    checkOpen();
    const request = decodeInTurns(
      { handler, frame, headerBytes, version: header.apiVersion },
      this.#sender,
      checkOpen,
    );
    return request instanceof Promise
      ? request.then((decoded) => this.#begin(exchange, header, decoded))
      : this.#begin(exchange, header, request);
  }

  #begin(exchange: KafkaExchange, header: RequestHeader, request: DecodedRequest): Attempt {
    const { handler, memory } = exchange;
    const { workBytes } = request;
    if (!memory.tryToWork(workBytes)) return { hasCapacity: false, workBytes };
    exchange.state = "running";
    exchange.frame = NO_BYTES;
    const response = request.respond(this.#callOf(exchange, header));
    if (handler.isHandedOver) memory.end();
    return { hasCapacity: true, response };
  }

  #callOf(
    {
      handler,
      session,
      memory,
      bytes,
    }: Pick<KafkaExchange, "handler" | "session" | "memory" | "bytes">,
    header: RequestHeader,
  ): KafkaCall {
    this.#state.firstCorrelationId ??= header.correlationId;
    return new KafkaCall(this.#options.services, this.#login, {
      api: handler.name,
      version: header.apiVersion,
      clientId: header.clientId ?? "",
      clientHost: this.#clientHost,
      session,
      connection: this.#state,
      ending: this.#ending.signal,
      frameBytes: Frames.LENGTH_BYTES + bytes,
      memory,
    });
  }

  /**
   * Frees memory for requests that are waiting for it. Discards prefetched batches, and makes a fetch that is waiting
   * for records respond early. Closes the connection if its client ties up memory by not reading or not sending.
   */
  #giveWay(): void {
    const { ahead, fetchSession } = this.#state;
    ahead.clear();
    if (fetchSession.isInTheWay) fetchSession.evict();
    const first = this.#exchanges.peek()?.memory;
    if (
      first !== undefined &&
      (first.isInTheWay || fetchSession.isInTheWay) &&
      performance.now() - first.arrivedAtMs >= limits.kafkaGiveWayMs
    ) {
      first.giveWay?.();
    }
    const bytes = this.#socket.bytesRead + this.#outbox.sentBytes;
    if (bytes - this.#progress.bytes >= limits.kafkaProgressBytes) {
      this.#progress = { bytes, stalledMs: 0 };
    }
    const isUnread = this.#outbox.isBehind;
    if (!isUnread && !this.#awaitsRest) {
      this.#progress.stalledMs = 0;
      return;
    }
    if (!this.#outbox.isInTheWay && this.#arriving?.isInTheWay !== true) return;
    // Count checks instead of elapsed time, so that a server pause is not blamed on the client.
    this.#progress.stalledMs += limits.kafkaCrowdedCheckMs;
    if (this.#progress.stalledMs < (isUnread ? limits.kafkaUnreadMs : limits.kafkaUnsentMs)) return;
    const what = isUnread ? "read its responses" : "send the rest of its request";
    this.#reject(
      `the client is taking too long to ${what} and is holding memory that other requests need`,
    );
  }

  /** Releases the connection's memory. A running request keeps its memory until it finishes. */
  #releaseMemory(): void {
    this.#arriving?.end();
    this.#outbox.close();
    this.#state.appends.close();
    this.#state.ahead.clear();
    for (const { memory, state } of this.#exchanges) {
      if (state === "waiting" || state === "done") memory.end();
      else memory.cancel();
    }
    this.#exchanges.clear();
  }

  #observe(handler: Handler): ObservedCall {
    return this.#options.calls.begin(kinds.get(handler) as CallKind, {
      peer: () => this.#state.name,
      header: () => undefined,
    });
  }

  /** Closes the connection, which is the only way to reject a request that cannot be understood. */
  #reject(reason: string): void {
    if (this.#socket.destroyed) return;
    this.#options.onRejected(reason, this.#clientId);
    this.#socket.destroy();
  }

  #timedOut(): void {
    // Ignore the idle timeout while the client is waiting for the server, as in a fetch that waits for records. The
    // timeout still applies if the client has stopped reading earlier responses.
    const isBusy =
      this.#exchanges.length > 0 ||
      this.#arriving?.mayArrive === false ||
      this.#state.pace.isHolding;
    if (isBusy && this.#socket.writableLength === 0) return;
    if (this.#awaitsRest) this.#reject("the rest of a request did not arrive in time");
    else this.#socket.destroy();
  }
}

/** Whether the response may contain records or other data that only an authenticated client may see. */
function isRead(handler: Handler | undefined): boolean {
  return handler !== undefined && handler.needsLogin && !handler.isChange;
}

/** Marks the request as done, and returns the size of its response. */
function finish(exchange: KafkaExchange, response: Buffer[] | undefined): number {
  const bytes = response?.reduce((sum, { length }) => sum + length, 0) ?? 0;
  exchange.frame = NO_BYTES;
  exchange.response = response;
  exchange.state = "done";
  exchange.memory.responded(bytes);
  return bytes;
}

/** Returns a writer that starts with a placeholder for the frame's length prefix. `framed` fills in the length. */
function newFrame(): WireWriter {
  const writer = new WireWriter();
  writer.int32(0);
  return writer;
}

function framed(writer: WireWriter): Buffer[] {
  const length = writer.length - Frames.LENGTH_BYTES;
  const chunks = writer.finish();
  (chunks[0] as Buffer).writeInt32BE(length);
  return chunks;
}
