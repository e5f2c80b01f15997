import { onAbort, ProglogError } from "#base";
import type { Connection, DuplexCall } from "../connection/connection.ts";
import * as limits from "../limits.ts";

type Method = "WorkStream" | "ScheduleStream";

interface Waiter {
  readonly resolve: (response: Buffer) => void;
  readonly reject: (caught: unknown) => void;
}

/**
 * A pool of gRPC streams for frequent `Work` or `Schedule` requests. Reusing a stream avoids the cost of a
 * unary call, which takes more CPU time than handling 64 records. A stream carries one request at a time, and closes
 * after an error or a short idle period.
 */
export class WorkStreams {
  readonly #connection: Connection;
  readonly #method: Method;
  readonly #idle = new Set<ClientWorkStream>();

  constructor(connection: Connection, method: Method = "WorkStream") {
    this.#method = method;
    this.#connection = connection;
  }

  /** Sends one request. There is no timeout, so the caller must abort the signal to give up. */
  async call(request: Buffer, signal: AbortSignal): Promise<Buffer> {
    const [idle] = this.#idle;
    const stream = idle ?? new ClientWorkStream(this.#connection, this.#method, this.#idle);
    const unsubscribe = onAbort(signal, () => stream.cancel());
    try {
      return await stream.send(request);
    } catch (caught) {
      throw this.#connection.errorOf(caught, signal);
    } finally {
      unsubscribe();
    }
  }

  endIdle(): void {
    for (const stream of this.#idle) stream.end();
  }
}

class ClientWorkStream {
  readonly cancel: () => void;
  readonly #call: DuplexCall;
  /** The pool of idle streams. It contains this stream while it can take a call. */
  readonly #idle: Set<ClientWorkStream>;
  readonly #timer: NodeJS.Timeout;
  #waiter: Waiter | undefined;

  constructor(connection: Connection, method: Method, idle: Set<ClientWorkStream>) {
    const { call, release } = connection.duplex(method);
    this.#call = call;
    this.#idle = idle;
    this.cancel = release;
    this.#timer = setTimeout(() => this.end(), limits.workStreamIdleMs).unref();
    call.on("data", (response: Buffer) => this.#onResponse(response));
    call.on("error", (error) => this.#ended(error));
    call.on("end", () => {
      this.#ended(new ProglogError("UNAVAILABLE", "the server ended the stream"));
    });
  }

  send(request: Buffer): Promise<Buffer> {
    this.#idle.delete(this);
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
      this.#call.write(request);
    });
  }

  /** Ends the stream if it is idle. */
  end(): void {
    if (this.#idle.delete(this)) this.#call.end();
  }

  #onResponse(response: Buffer): void {
    const waiter = this.#waiter;
    if (waiter === undefined) return;
    this.#waiter = undefined;
    this.#idle.add(this);
    this.#timer.refresh();
    waiter.resolve(response);
  }

  #ended(caught: unknown): void {
    this.#idle.delete(this);
    clearTimeout(this.#timer);
    this.cancel();
    this.#waiter?.reject(caught);
    this.#waiter = undefined;
  }
}
