import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { reportLimit, silentObserver } from "#base";
import type { Observer } from "#base";
import { ResponseSlots, headersCost, Holding, processMeter } from "#server/service";
import type { Account, ConnectionLimit, Gate, Meter } from "#server/service";
import { clientIdIn } from "./client-id.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

/** The memory that Node and this server use for the objects of one request and its response. */
const REQUEST_BYTES = 8 * 1024;

export interface HttpConnectionsOptions {
  /** The maximum number of pipelined requests per connection. Default: `limits.httpRequestsAheadMax`. */
  readonly requestsAheadMax?: number | undefined;
  readonly observer?: Observer | undefined;
  /** Identifies the subject that a connection is charged to. */
  readonly gate?: Gate | undefined;
  /** Tracks the memory used by client requests. Default: the process-wide meter. */
  readonly meter?: Meter | undefined;
  /** Default: connections are not limited. */
  readonly connectionLimit?: ConnectionLimit | undefined;
}

/** A request, and the memory held for it until its response is closed. */
export class OpenRequest extends Holding {
  readonly account: Account;
  readonly responseSlots: ResponseSlots;
  /** The connection, which identifies the client. */
  readonly socket: Duplex;

  constructor(
    account: Account,
    responseSlots: ResponseSlots,
    request: IncomingMessage,
    socket: Duplex = request.socket,
  ) {
    super(account, REQUEST_BYTES + headersCost(request.rawHeaders) + (request.url ?? "").length);
    this.account = account;
    this.responseSlots = responseSlots;
    this.socket = socket;
  }
}

interface Connection {
  readonly account: Account;
  readonly responseSlots: ResponseSlots;
  /** The response to the newest request, until it is closed. */
  last: ServerResponse | undefined;
  waiting: number;
  /** When the latest response was closed. */
  usedAtMs: number;
}

/**
 * The connections of an HTTP server: the memory held for each, and the order of its requests. Pipelined requests are
 * processed one after the other, as HTTP requires for requests that change something (RFC 9112, section 9.3.2). Node
 * would start all of them concurrently, buffer each response until the earlier ones are sent, and report a disconnected
 * client only to the first.
 */
export class HttpConnections {
  readonly #requestsAheadMax: number;
  readonly #observer: Observer;
  readonly #meter: Meter;
  readonly #gate: Gate | undefined;
  readonly #limit: ConnectionLimit | undefined;
  readonly #bySocket = new WeakMap<Socket, Connection>();

  constructor(options: HttpConnectionsOptions) {
    this.#requestsAheadMax = options.requestsAheadMax ?? limits.httpRequestsAheadMax;
    this.#observer = options.observer ?? silentObserver;
    this.#gate = options.gate;
    this.#meter = options.meter ?? processMeter();
    this.#limit = options.connectionLimit;
  }

  /**
   * Starts a request after the earlier responses are sent, unless the connection closes first. If there is no memory
   * for the request, `open.isRejected` is set. If such a request is pipelined, the connection is closed, because the
   * rejection would have to wait for the earlier responses.
   */
  take(
    request: IncomingMessage,
    response: ServerResponse,
    begin: (open: OpenRequest) => void,
  ): void {
    const { socket } = request;
    // A single socket read may contain more requests after the request that caused the socket to be closed.
    if (socket.destroyed) return;
    const clientId = clientIdIn(request.headers);
    if (this.#limit?.identify(socket, clientId) === false) {
      socket.destroy();
      return;
    }
    const connection = this.#bySocket.get(socket) ?? this.#open(socket);
    const { account, responseSlots, last } = connection;
    account.identify(clientId);
    connection.last = response;
    const open = new OpenRequest(account, responseSlots, request);
    // `OpenRequest` adds the headers' size to the connection's memory account. If that exceeded the memory limit, the
    // account is now closed, and the request must not start.
    if (account.isClosed) return;
    response.once("close", () => {
      connection.usedAtMs = performance.now();
      // The response references the request's headers, which an idle connection must not keep in memory.
      if (connection.last === response) connection.last = undefined;
      open.end();
    });
    // Start the request now if no earlier response is pending. Node sets `response.socket` only when the response is
    // first in line. Checking only the previous response (`last`) is not enough, because this class does not see the
    // responses that Node itself sends to some invalid requests.
    if (response.socket !== null || last === undefined || last.closed) {
      begin(open);
    } else if (open.isRejected || connection.waiting === this.#requestsAheadMax) {
      account.close();
      this.#cut(socket, "the client sent too many requests without reading the responses");
    } else {
      connection.waiting += 1;
      last.once("close", () => {
        connection.waiting -= 1;
        if (response.socket !== null) begin(open);
      });
    }
  }

  #open(socket: Socket): Connection {
    const subject = this.#gate?.callerOf(socket).subject;
    const account: Account = this.#meter.open((reason) => {
      reportLimit(this.#observer, "call_memory", subject && account.subject);
      this.#cut(socket, reason);
    }, subject);
    socket.once("close", () => account.close());
    const connection: Connection = {
      account,
      responseSlots: new ResponseSlots(account),
      last: undefined,
      waiting: 0,
      usedAtMs: performance.now(),
    };
    this.#limit?.watch(socket, {
      get isIdle() {
        const isBusy = connection.last?.closed === false;
        return !isBusy && performance.now() - connection.usedAtMs >= baseLimits.connectionIdleMs;
      },
      evict: () => socket.destroy(),
    });
    this.#bySocket.set(socket, connection);
    return connection;
  }

  #cut(socket: Socket, reason: string): void {
    if (socket.destroyed) return;
    this.#observer.count("connections_cut_total");
    this.#observer.log("warn", "connection.cut", { reason });
    socket.destroy();
  }
}
