import { abortError, onAbort, ProglogError } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { activeTrace, withinTrace } from "../plain/caller-trace.ts";
import { isDeniedByProxy, type PooledStream, streamClosed } from "./pooled-stream.ts";
import { Deadline, type ThrottledTime } from "./throttling.ts";

/** What a pool needs from its connection. */
export interface PoolHost {
  readonly open: () => PooledStream;
  /** Set if a quota can delay the requests. */
  readonly throttled: Pick<ThrottledTime, "totalMs"> | undefined;
  readonly errorOf: (caught: unknown) => ProglogError;
  readonly timeoutMessage: (waitedMs: number, call: { getPeer(): string }) => string;
}

interface RequestOptions {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs: number;
  readonly latestMs?: number | undefined;
}

/** A stream, and the receiver of its request's outcome. */
interface Member {
  readonly stream: PooledStream;
  settle: ((outcome: Buffer | ProglogError) => void) | undefined;
}

/**
 * Makes the calls of one unary method on streams, which saves the client and the server much of a call's CPU time. A
 * stream carries one request at a time, and ends after an error. The calls must be safe to retry (see `PooledStream`).
 *
 * A call is unary unless another has succeeded within `streamIdleMs`, because its stream would probably not be reused.
 * So is the retry after an error, which therefore does not depend on a stream.
 */
export class StreamPool {
  readonly #host: PoolHost;
  /** The last stream is reused first, so that surplus streams stay idle and end. */
  readonly #idle: Member[] = [];
  #succeededAtMs = -Infinity;
  #unsupportedUntilMs = -Infinity;
  #trimming: NodeJS.Timeout | undefined;

  constructor(host: PoolHost) {
    this.#host = host;
  }

  /** Makes one attempt, either on a stream or with `unary`. */
  async call<T>(
    request: Buffer,
    options: RequestOptions,
    decode: (response: Buffer) => T,
    unary: () => Promise<T>,
  ): Promise<T> {
    try {
      const streamed = this.#usesStream(options) ? await this.#send(request, options) : undefined;
      const response = streamed === undefined ? await unary() : decode(streamed);
      this.#succeededAtMs = performance.now();
      return response;
    } catch (error) {
      if (options.signal?.aborted !== true) this.#succeededAtMs = -Infinity;
      throw error;
    }
  }

  endIdle(): void {
    for (const { stream } of this.#idle.splice(0)) stream.end();
  }

  /** Only a unary call carries a trace, and a deadline that the server observes. */
  #usesStream({ latestMs = Infinity, signal }: RequestOptions): boolean {
    const nowMs = performance.now();
    if (nowMs < this.#unsupportedUntilMs || latestMs < Infinity || signal?.aborted) return false;
    const pauseMsMax = activeTrace() === undefined ? limits.streamIdleMs : limits.streamBurstMs;
    return nowMs - this.#succeededAtMs < pauseMsMax;
  }

  /** Resolves with undefined if the server does not have the stream. */
  async #send(request: Buffer, { signal, timeoutMs }: RequestOptions): Promise<Buffer | undefined> {
    const member = this.#take();
    const { stream } = member;
    const fail = (error: ProglogError): void => {
      settle(member, error);
      stream.release();
    };
    const deadline = new Deadline(timeoutMs, this.#host.throttled);
    let dueAtMs = deadline.atMs;
    const check = (): void => {
      const postponedMs = deadline.atMs - dueAtMs;
      dueAtMs += postponedMs;
      if (postponedMs >= 1) {
        timer = setTimeout(check, Math.ceil(postponedMs));
      } else {
        const message = this.#host.timeoutMessage(timeoutMs, stream.call);
        fail(new ProglogError("DEADLINE_EXCEEDED", message));
      }
    };
    let timer = setTimeout(check, Math.min(Math.ceil(timeoutMs), baseLimits.timerMsMax));
    const unsubscribe = onAbort(signal, fail);
    const outcome = await new Promise<Buffer | ProglogError>((resolve) => {
      member.settle = resolve;
      stream.call.write(request);
    });
    clearTimeout(timer);
    unsubscribe();
    if (!(outcome instanceof ProglogError)) return outcome;
    if (signal?.aborted) throw abortError(signal);
    const isDenied = isDeniedByProxy(outcome);
    if (outcome.code !== "UNKNOWN_METHOD" && !isDenied) throw outcome;
    this.#unsupportedUntilMs = performance.now() + limits.streamFallbackMs;
    if (isDenied) throw streamClosed(outcome);
    return undefined;
  }

  #take(): Member {
    for (let member = this.#idle.pop(); member !== undefined; member = this.#idle.pop()) {
      if (member.stream.take()) return member;
    }
    // The stream outlasts the call that opens it, so it must not join that call's trace.
    const stream = withinTrace(undefined, () => this.#host.open());
    const member: Member = { stream, settle: undefined };
    const over = (caught: unknown): void => {
      const at = this.#idle.indexOf(member);
      if (at >= 0) this.#idle.splice(at, 1);
      settle(member, stream.failureOf(caught, this.#host.errorOf(caught)));
      stream.release();
    };
    stream.call.on("data", (response: Buffer) => {
      if (member.settle === undefined) return;
      settle(member, response);
      stream.setIdle();
      if (this.#idle.push(member) > limits.idleStreamsMax) this.#trimLater();
    });
    stream.call.on("error", over);
    stream.call.on("end", () =>
      over(new ProglogError("UNAVAILABLE", "the server ended the stream")),
    );
    return member;
  }

  /** Ends the surplus streams once a burst is over. */
  #trimLater(): void {
    this.#trimming ??= setTimeout(() => {
      this.#trimming = undefined;
      const surplus = this.#idle.slice(0, -limits.idleStreamsMax);
      const unused = surplus.filter(({ stream }) => stream.idleMs >= limits.streamBurstMs);
      for (const { stream } of this.#idle.splice(0, unused.length)) stream.end();
      if (unused.length < surplus.length) this.#trimLater();
    }, limits.streamBurstMs).unref();
  }
}

function settle(member: Member, outcome: Buffer | ProglogError): void {
  member.settle?.(outcome);
  member.settle = undefined;
}
