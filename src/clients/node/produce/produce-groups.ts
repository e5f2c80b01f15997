import {
  decodeProduceGroupResult,
  decodeProduceResponse,
  encodeProduceGroup,
  type RequestedTopic,
} from "#api/codecs";
import {
  type AppendAnswer,
  type AppendOutcome,
  onAbort,
  PendingMap,
  ProglogError,
  type Semaphore,
} from "#base";
import { slotOf, timedOutInQueue } from "../call-limit.ts";
import {
  type Connection,
  decodeAnswer,
  type DuplexCall,
  type OpenCall,
  serverOf,
} from "../connection/connection.ts";
import * as apiLimits from "../../../api/codecs/limits.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { notSent } from "../not-sent.ts";
import type { ProduceAnswer } from "../options.ts";
import {
  Backoff,
  beforeRetry,
  isNotAppended,
  type RetryBudget,
  type RetryPolicy,
} from "../retry.ts";

/** The part of a client's `Calls` that is needed here. */
interface Calls {
  readonly connection: Connection;
  readonly timeoutMs: number;
  readonly retry: RetryPolicy;
  readonly budget: RetryBudget;
  readonly appends: Semaphore;
  acknowledged(target: RequestedTopic, answer: AppendAnswer): void;
}

/** One call of `produce`, with the promise of its caller. */
export interface ProduceCall {
  /** The encoded ProduceRequest. */
  readonly request: Buffer;
  readonly target: RequestedTopic;
  /** It never shares a stream. */
  readonly isUnary: boolean;
  /** A time of `performance.now()`, for all attempts together. */
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
  readonly resolve: (answer: ProduceAnswer) => void;
  readonly reject: (error: unknown) => void;
}

/** One attempt of a call. It holds a slot of `Calls.appends` until it is over. */
interface Attempt {
  readonly call: ProduceCall;
  /** Undefined in the first attempt. */
  readonly backoff: Backoff | undefined;
  state: "queued" | "sent" | "over";
  /** Removes the listener for the caller's signal. */
  forget: (() => void) | undefined;
}

/** A stream, and its groups that are not answered. */
interface OpenStream extends OpenCall<DuplexCall> {
  readonly openedAtMs: number;
  readonly groups: PendingMap<readonly Attempt[]>;
  /** One timer for all calls. It is due at or before the earliest of their deadlines. */
  timer: NodeJS.Timeout | undefined;
  dueAtMs: number;
}

/**
 * Sends calls of Produce on a shared stream. Calls made in the same turn of the event loop are sent
 * together at its end, in their order, so that they share a batch and an fsync. A single call after
 * an idle time is sent as a unary call.
 *
 * Each call has its own outcome. If the stream breaks, the outcome of the sent calls is unknown,
 * unless the server said that it had answered everything it received.
 *
 * A call that succeeds at once has no timer and no promise besides that of its caller: they would
 * cost more than all other work for it.
 */
export class ProduceGroups {
  readonly #calls: Calls;
  #queue: Attempt[] = [];
  #stream: OpenStream | undefined;
  #lastId = 0;
  /** Of the calls that may share a stream: the number of unanswered ones, and the time of the last answer. */
  #unanswered = 0;
  #answeredAtMs = -Infinity;
  /** False for servers before 0.2.0, which do not have the method. */
  #isKnown = true;
  #idle: NodeJS.Timeout | undefined;

  constructor(calls: Calls) {
    this.#calls = calls;
  }

  /** Sends a call when there is a slot for it, and repeats it while it certainly appended nothing. */
  begin(call: ProduceCall, backoff?: Backoff): void {
    const slot = slotOf(this.#calls.appends, call.signal);
    if (slot === undefined) this.#attempt(call, backoff);
    else slot.then(() => this.#attempt(call, backoff), call.reject);
  }

  #attempt(call: ProduceCall, backoff: Backoff | undefined): void {
    const attempt: Attempt = { call, backoff, state: "queued", forget: undefined };
    const { isUnary, signal } = call;
    if (isUnary) {
      // Sends the waiting calls first, to keep the order of the calls as far as the network does.
      this.#flush();
      if (this.#isDue(attempt, performance.now())) this.#sendAlone(attempt);
      return;
    }
    this.#unanswered += 1;
    // Flushes after the other calls that are made in this turn of the event loop.
    if (this.#queue.push(attempt) === 1) process.nextTick(this.#flush);
    if (signal !== undefined) this.#watch(attempt, signal);
  }

  #watch(attempt: Attempt, signal: AbortSignal): void {
    attempt.forget = onAbort(signal, (error) => {
      this.#fail(attempt, attempt.state === "queued" ? notSent(error) : error);
    });
  }

  /** Whether an attempt is still to be sent. Fails it if its time limit has passed. */
  #isDue(attempt: Attempt, nowMs: number): boolean {
    if (attempt.call.deadlineMs <= nowMs) this.#fail(attempt, timedOutInQueue());
    return attempt.state === "queued";
  }

  /** Sends the calls that wait for the end of the turn. */
  readonly #flush = (): void => {
    const nowMs = performance.now();
    const queue = this.#queue.filter((attempt) => this.#isDue(attempt, nowMs));
    this.#queue = [];
    const isAlone =
      queue.length === 1 &&
      this.#unanswered === 1 &&
      nowMs - this.#answeredAtMs > limits.produceGroupsIdleMs;
    if (isAlone || !this.#isKnown) {
      for (const attempt of queue) this.#sendAlone(attempt);
      return;
    }
    try {
      for (let from = 0; from < queue.length;) {
        const group = firstGroup(queue, from);
        this.#send(this.#current(nowMs), group);
        from += group.length;
      }
    } catch (caught) {
      // `duplex` throws if the client is closed.
      const error = notSent(caught);
      for (const attempt of queue) if (attempt.state === "queued") this.#fail(attempt, error);
    }
  };

  /** The unary call watches the time limit and the signal itself. */
  #sendAlone(attempt: Attempt): void {
    const { request, signal, deadlineMs } = attempt.call;
    const timeoutMs = deadlineMs - performance.now();
    attempt.state = "sent";
    const settle = (outcome: AppendOutcome): void => {
      if (!attempt.call.isUnary) this.#answeredAtMs = performance.now();
      if (outcome instanceof ProglogError) this.#fail(attempt, outcome);
      else this.#succeed(attempt, outcome);
    };
    this.#calls.connection
      .unary("Produce", request, decodeProduceResponse, { signal, timeoutMs })
      .then(settle, (caught: unknown) => settle(ProglogError.from(caught)));
  }

  #send(stream: OpenStream, group: readonly Attempt[]): void {
    const id = ++this.#lastId;
    stream.groups.set(id, group);
    let dueAtMs = Infinity;
    for (const attempt of group) {
      attempt.state = "sent";
      dueAtMs = Math.min(dueAtMs, attempt.call.deadlineMs);
    }
    this.#checkAt(stream, dueAtMs);
    stream.call.write(encodeProduceGroup({ id, parts: group.map(({ call }) => call.request) }));
  }

  #succeed(attempt: Attempt, answer: AppendAnswer): void {
    if (!this.#finish(attempt)) return;
    const { target, resolve } = attempt.call;
    this.#calls.acknowledged(target, answer);
    const { baseOffset, term, timestampMs, duplicate } = answer;
    resolve({ offset: baseOffset, term, timestampMs, duplicate });
  }

  #fail(attempt: Attempt, error: ProglogError): void {
    if (!this.#finish(attempt)) return;
    const { call, backoff = new Backoff(this.#calls.retry) } = attempt;
    const { deadlineMs, signal } = call;
    const options = { budget: this.#calls.budget, deadlineMs, isRepeatable: isNotAppended, signal };
    beforeRetry(options, backoff, error).then(() => this.begin(call, backoff), call.reject);
  }

  /** Returns false if the attempt was already over. */
  #finish(attempt: Attempt): boolean {
    if (attempt.state === "over") return false;
    attempt.state = "over";
    attempt.forget?.();
    if (!attempt.call.isUnary) this.#unanswered -= 1;
    this.#calls.appends.release();
    return true;
  }

  /**
   * The stream for new calls. It is replaced regularly, because another server may have become the
   * leader.
   */
  #current(nowMs: number): OpenStream {
    const stream = this.#stream;
    if (stream !== undefined && nowMs - stream.openedAtMs < limits.produceGroupsMs) return stream;
    this.#end();
    return (this.#stream = this.#open(nowMs));
  }

  #open(openedAtMs: number): OpenStream {
    const { connection } = this.#calls;
    const { call, release } = connection.duplex("ProduceGroups");
    const groups = new PendingMap<readonly Attempt[]>();
    const stream: OpenStream = {
      call,
      release,
      openedAtMs,
      groups,
      timer: undefined,
      dueAtMs: Infinity,
    };
    const over = (caught: unknown): void => {
      this.#leave(stream);
      clearTimeout(stream.timer);
      release();
      const error = connection.errorOf(caught);
      const attempts = unansweredOf(stream);
      groups.takeAll();
      if (error.code === "UNKNOWN_METHOD") {
        this.#isKnown = false;
        for (const attempt of attempts) this.#sendAlone(attempt);
      } else {
        for (const attempt of attempts) this.#fail(attempt, error);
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
    const group = stream.groups.take(id) ?? [];
    this.#answeredAtMs = performance.now();
    group.forEach((attempt, at) => {
      const outcome =
        parts[at] ?? new ProglogError("INTERNAL", "the server's response has too few results");
      if (!(outcome instanceof ProglogError)) {
        this.#succeed(attempt, outcome);
        return;
      }
      this.#fail(attempt, outcome);
      // Another server may be the leader now.
      if (outcome.retryable) this.#leave(stream);
    });
    if (stream.groups.size > 0) return;
    if (stream === this.#stream) this.#endWhenIdle();
    else stream.release();
  }

  /** Looks for late calls at this time of `performance.now()`, or before. */
  #checkAt(stream: OpenStream, dueAtMs: number): void {
    if (dueAtMs >= stream.dueAtMs) return;
    stream.dueAtMs = dueAtMs;
    clearTimeout(stream.timer);
    const delayMs = Math.max(1, Math.ceil(dueAtMs - performance.now()));
    stream.timer = setTimeout(
      () => this.#failLate(stream),
      Math.min(delayMs, baseLimits.timerMsMax),
    );
  }

  /** Fails the calls that were not answered in time. New calls then use another stream. */
  #failLate(stream: OpenStream): void {
    const nowMs = performance.now();
    let dueAtMs = Infinity;
    for (const attempt of unansweredOf(stream)) {
      const { deadlineMs } = attempt.call;
      if (deadlineMs > nowMs) {
        dueAtMs = Math.min(dueAtMs, deadlineMs);
        continue;
      }
      const message = `${serverOf(stream.call)} has not answered within ${this.#calls.timeoutMs / 1_000} s`;
      this.#fail(attempt, new ProglogError("DEADLINE_EXCEEDED", message));
      this.#leave(stream);
    }
    stream.dueAtMs = Infinity;
    this.#checkAt(stream, dueAtMs);
  }

  /** New calls use another stream. Calls on this one are still answered. */
  #leave(stream: OpenStream): void {
    if (stream !== this.#stream) return;
    this.#stream = undefined;
    clearTimeout(this.#idle);
    this.#idle = undefined;
  }

  #endWhenIdle(): void {
    this.#idle =
      this.#idle?.refresh() ??
      setTimeout(() => {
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

function unansweredOf({ groups }: OpenStream): Attempt[] {
  return [...groups].flatMap(([, group]) => group).filter(({ state }) => state !== "over");
}

/** The next requests that fit into one message; at least one. */
function firstGroup(queue: readonly Attempt[], from: number): readonly Attempt[] {
  let bytes = 0;
  let end = from;
  while (end < queue.length && end - from < apiLimits.produceGroupMax) {
    bytes += (queue[end] as Attempt).call.request.length;
    if (end > from && bytes > limits.produceGroupBytesMax) break;
    end += 1;
  }
  return queue.slice(from, end);
}
