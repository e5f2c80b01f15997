import type { ClientDuplexStream } from "@grpc/grpc-js";
import { decodeProduceGroupResult, encodeProduceGroup } from "../../api/index.ts";
import { ProglogError } from "../../base/index.ts";
import { abortError, onAbort } from "../abort.ts";
import {
  type CallOptions,
  type Connection,
  decodeAnswer,
  serverOf,
} from "../connection/connection.ts";
import * as limits from "../limits.ts";
import { notSent } from "../not-sent.ts";

/** A request, and the promise of its caller. */
interface Waiting {
  readonly request: Buffer;
  /** Sends the request as a unary call. */
  readonly alone: () => Promise<Uint8Array>;
  readonly resolve: (response: Uint8Array) => void;
  readonly reject: (error: ProglogError) => void;
  readonly timer: NodeJS.Timeout;
  isSettled: boolean;
}

/** A stream, and its groups that are not answered. */
interface OpenStream {
  readonly call: ClientDuplexStream<Buffer, Buffer>;
  readonly release: () => void;
  readonly openedAtMs: number;
  readonly groups: Map<number, readonly Waiting[]>;
}

/**
 * Sends calls of Produce on a shared stream. Calls made in the same turn of the event loop are sent
 * together at its end, in their order, so that they share a batch and an fsync. A single call after
 * an idle time is sent as a unary call.
 *
 * Each call has its own outcome. If the stream breaks, the outcome of the sent calls is unknown,
 * unless the server said that it had answered everything it received.
 */
export class ProduceGroups {
  readonly #connection: Connection;
  #queue: Waiting[] = [];
  #stream: OpenStream | undefined;
  #lastId = 0;
  /** The number of unanswered calls, and the time of the last answer. */
  #unanswered = 0;
  #answeredAtMs = -Infinity;
  /** False for servers before 0.2.0, which do not have the method. */
  #isKnown = true;
  #idle: NodeJS.Timeout | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Sends an encoded ProduceRequest, and resolves with the encoded response. */
  call(
    request: Buffer,
    { signal, timeoutMs }: CallOptions & { readonly timeoutMs: number },
    alone: () => Promise<Uint8Array>,
  ): Promise<Uint8Array> {
    if (signal?.aborted === true) return Promise.reject(notSent(abortError(signal)));
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        waiting.isSettled = true;
        this.#unanswered -= 1;
        this.#answeredAtMs = performance.now();
        clearTimeout(waiting.timer);
        forget();
      };
      const waiting: Waiting = {
        request,
        alone,
        timer: setTimeout(() => this.#late(waiting, timeoutMs), timeoutMs),
        isSettled: false,
        resolve: (response) => {
          if (waiting.isSettled) return;
          settle();
          resolve(response);
        },
        reject: (error) => {
          if (waiting.isSettled) return;
          settle();
          reject(error);
        },
      };
      const forget = onAbort(signal, (error) => {
        waiting.reject(this.#queue.includes(waiting) ? notSent(error) : error);
      });
      this.#unanswered += 1;
      this.#queue.push(waiting);
      // Flushes after the other calls that are made in this turn of the event loop.
      if (this.#queue.length === 1) process.nextTick(() => this.flush());
    });
  }

  /** Sends the calls that wait for the end of the turn. */
  flush(): void {
    const queue = this.#queue.filter(({ isSettled }) => !isSettled);
    this.#queue = [];
    const isAlone =
      queue.length === 1 &&
      this.#unanswered === 1 &&
      performance.now() - this.#answeredAtMs > limits.produceGroupsIdleMs;
    if (isAlone || !this.#isKnown) {
      for (const waiting of queue) sendAlone(waiting);
      return;
    }
    try {
      for (let from = 0; from < queue.length;) {
        const group = firstGroup(queue, from);
        this.#send(group);
        from += group.length;
      }
    } catch (caught) {
      // `duplex` throws if the client is closed.
      const error = notSent(caught);
      for (const waiting of queue) if (!waiting.isSettled) waiting.reject(error);
    }
  }

  #send(group: readonly Waiting[]): void {
    const { call, groups } = this.#current();
    const id = ++this.#lastId;
    groups.set(id, group);
    call.write(encodeProduceGroup({ id, parts: group.map(({ request }) => request) }));
  }

  /**
   * The stream for new calls. It is replaced regularly, because another server may have become the
   * leader.
   */
  #current(): OpenStream {
    const stream = this.#stream;
    if (stream !== undefined && performance.now() - stream.openedAtMs < limits.produceGroupsMs) {
      return stream;
    }
    this.#end();
    return (this.#stream = this.#open());
  }

  #open(): OpenStream {
    const { call, release } = this.#connection.duplex("ProduceGroups");
    const groups = new Map<number, readonly Waiting[]>();
    const stream: OpenStream = { call, release, openedAtMs: performance.now(), groups };
    const over = (caught: unknown): void => {
      this.#leave(stream);
      release();
      const error = this.#connection.errorOf(caught);
      const waiting = [...groups.values()].flat().filter(({ isSettled }) => !isSettled);
      groups.clear();
      if (error.code === "UNKNOWN_METHOD") {
        this.#isKnown = false;
        for (const each of waiting) sendAlone(each);
      } else {
        for (const each of waiting) each.reject(error);
      }
    };
    call.on("data", (message: Buffer) => {
      try {
        this.#answered(stream, message);
      } catch (error) {
        over(error);
      }
    });
    call.on("error", over);
    call.on("end", () => over(new ProglogError("UNAVAILABLE", "the server ended the stream")));
    return stream;
  }

  #answered(stream: OpenStream, message: Buffer): void {
    const { id, parts } = decodeAnswer(decodeProduceGroupResult, message);
    const group = stream.groups.get(id) ?? [];
    stream.groups.delete(id);
    for (const [at, waiting] of group.entries()) {
      if (waiting.isSettled) continue;
      const result =
        parts[at] ?? new ProglogError("INTERNAL", "the server's response has too few results");
      if (!(result instanceof ProglogError)) {
        waiting.resolve(result);
        continue;
      }
      waiting.reject(result);
      // Another server may be the leader now.
      if (result.retryable) this.#leave(stream);
    }
    if (stream.groups.size > 0) return;
    if (stream === this.#stream) this.#endWhenIdle();
    else stream.release();
  }

  /** Fails a call that was not answered in time. New calls use another stream. */
  #late(waiting: Waiting, timeoutMs: number): void {
    const isSent = !this.#queue.includes(waiting);
    const server = serverOf(this.#stream?.call);
    const message = `${server} has not answered within ${timeoutMs / 1_000} s`;
    waiting.reject(new ProglogError("DEADLINE_EXCEEDED", message, { notAppended: !isSent }));
    if (this.#stream !== undefined) this.#leave(this.#stream);
  }

  /** New calls use another stream. Calls on this one are still answered. */
  #leave(stream: OpenStream): void {
    if (stream !== this.#stream) return;
    this.#stream = undefined;
    clearTimeout(this.#idle);
  }

  #endWhenIdle(): void {
    clearTimeout(this.#idle);
    this.#idle = setTimeout(() => {
      if (this.#stream?.groups.size === 0) this.#end();
    }, limits.produceGroupsIdleMs);
  }

  #end(): void {
    const stream = this.#stream;
    if (stream === undefined) return;
    this.#leave(stream);
    stream.call.end();
  }
}

/** The unary call has its own time limit. */
function sendAlone({ alone, resolve, reject, timer }: Waiting): void {
  clearTimeout(timer);
  alone().then(resolve, (caught: unknown) => reject(ProglogError.from(caught)));
}

/** The next requests that fit into one message; at least one. */
function firstGroup(queue: readonly Waiting[], from: number): readonly Waiting[] {
  let bytes = 0;
  let end = from;
  while (end < queue.length && end - from < limits.produceGroupMax) {
    bytes += (queue[end] as Waiting).request.length;
    if (end > from && bytes > limits.produceGroupBytesMax) break;
    end += 1;
  }
  return queue.slice(from, end);
}
