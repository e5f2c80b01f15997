import { context, ROOT_CONTEXT } from "@opentelemetry/api";
import {
  type BatchAnswer,
  decodeConsumeResponse,
  decodeGetOffsetsResponse,
  decodeLinearizableOffsets,
  decodeProduceAllResponse,
  decodeProduceResponse,
  encodeConsumeRequest,
  encodeGetOffsetsRequest,
  encodeProduceAllRequest,
  encodeProduceRequest,
  type LogMethodName,
  type Offsets,
  partitionKey,
  type RequestedTarget,
  type RequestedTopic,
  type TopicOffsets,
} from "../api/index.ts";
import {
  closable,
  type ClosableStream,
  DEFAULT_TOPIC,
  endByError,
  offsetOutOfRange,
  ProglogError,
  readable,
  readError,
  reading,
  type RecordInput,
  Semaphore,
} from "../base/index.ts";
import { checkSignal, onAbort } from "./abort.ts";
import { checkAppend, checkOffset, checkRecords } from "./arguments.ts";
import { withinLimit } from "./call-limit.ts";
import { type CallOptions, Connection, decodeAnswer } from "./connection/connection.ts";
import { readBatches, type ReadRange } from "./consume/read-batches.ts";
import type { ReadRecord } from "./consume/read-record.ts";
import { type BatchSource, RecordStream } from "./consume/record-stream.ts";
import * as limits from "./limits.ts";
import type {
  ConnectOptions,
  OffsetsOptions,
  ProduceAnswer,
  ProduceOptions,
  ReadOptions,
  RecordsOptions,
} from "./options.ts";
import { ProduceGroups } from "./produce/produce-groups.ts";
import { Producer, type ProducerOptions } from "./produce/producer.ts";
import { DEFAULT_RETRY, FOLLOW_RETRY, RetryBudget, retrying, type RetryPolicy } from "./retry.ts";
import { type Codec, json, type JsonValue } from "./typed/codec.ts";
import { TypedLog } from "./typed/typed-log.ts";
import { warnOfUnknown } from "./warnings.ts";

const PRODUCE_OPTIONS: Readonly<Record<keyof ProduceOptions, true>> = {
  signal: true,
  expectedOffset: true,
};
const READ_OPTIONS: Readonly<Record<keyof ReadOptions, true>> = {
  signal: true,
  consistency: true,
  minOffset: true,
};
const RECORDS_OPTIONS: Readonly<Record<keyof RecordsOptions, true>> = {
  from: true,
  follow: true,
  limit: true,
  closeSignal: true,
  ...READ_OPTIONS,
};
const OFFSETS_OPTIONS: Readonly<Record<keyof OffsetsOptions, true>> = {
  timestampMs: true,
  consistency: true,
  signal: true,
};

interface AttemptOptions extends CallOptions {
  readonly isRepeatable: (error: ProglogError) => boolean;
  /** Limits how many calls run at once. */
  readonly turns: Semaphore;
}

/** What all topics of a client share. */
export class Calls {
  readonly connection: Connection;
  readonly timeoutMs: number;
  readonly retry: RetryPolicy;
  readonly followRetry: RetryPolicy;
  readonly groups: ProduceGroups;
  /** Separate limits, so that unanswered appends do not delay reads. */
  readonly appends: Semaphore = new Semaphore(limits.clientCallsMax);
  readonly reads: Semaphore = new Semaphore(limits.clientCallsMax);
  readonly #budget = new RetryBudget();
  /** The ends of the partitions that this client has written to. */
  readonly #ownEnds = new Map<string, OwnEnd>();

  constructor(address: string, options: ConnectOptions) {
    checkTimeout(options.timeoutMs);
    this.connection = new Connection(address, options);
    this.groups = new ProduceGroups(this.connection);
    this.timeoutMs = Math.min(options.timeoutMs ?? limits.callTimeoutMs, limits.timerMsMax);
    this.retry = options.retry ?? DEFAULT_RETRY;
    this.followRetry = options.retry ?? FOLLOW_RETRY;
  }

  /** A call that only reads. */
  read<T>(
    name: LogMethodName,
    request: Buffer,
    decode: (bytes: Uint8Array) => T,
    { signal }: CallOptions,
  ): Promise<T> {
    return this.attempts({ signal, isRepeatable: isRetryable, turns: this.reads }, (timeoutMs) =>
      this.connection.unary(name, request, decode, { signal, timeoutMs }),
    );
  }

  attempts<T>(
    { signal, isRepeatable, turns }: AttemptOptions,
    call: (timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    checkSignal(signal);
    const deadlineMs = performance.now() + this.timeoutMs;
    const [policy, budget] = [this.retry, this.#budget];
    // A call that may be repeated has a shorter time limit for each attempt, so that an
    // unresponsive server does not use up the whole time.
    const attemptMsMax = isRepeatable === isRetryable ? limits.attemptTimeoutMs : Infinity;
    const attempt = (): Promise<T> => {
      const timeoutMs = Math.min(deadlineMs - performance.now(), attemptMsMax);
      if (timeoutMs <= 0) throw timedOutInQueue();
      return call(timeoutMs);
    };
    return retrying({ policy, budget, isRepeatable, deadlineMs, signal }, () =>
      withinLimit(turns, signal, attempt),
    );
  }

  acknowledged(
    target: RequestedTopic,
    {
      baseOffset,
      recordCount,
      topicEpoch,
    }: Pick<BatchAnswer, "baseOffset" | "recordCount" | "topicEpoch">,
  ): void {
    const key = partitionKey(target);
    const known = this.ownEnd(target);
    const end = laterEnd(known, { next: baseOffset + recordCount, topicEpoch });
    // The oldest are forgotten first. The last used ones matter for reading what was just written.
    this.#ownEnds.delete(key);
    this.#ownEnds.set(key, end);
    if (this.#ownEnds.size <= limits.clientPartitionsMax) return;
    for (const [oldest] of this.#ownEnds) {
      this.#ownEnds.delete(oldest);
      return;
    }
  }

  ownEnd(target: RequestedTopic): OwnEnd {
    return this.#ownEnds.get(partitionKey(target)) ?? NOTHING_WRITTEN;
  }
}

/** How far a client has written to a partition. */
interface OwnEnd {
  /** One past the highest acknowledged offset; 0: none. */
  readonly next: number;
  /** A topic that was created again has a higher epoch, and its offsets begin at 0. */
  readonly topicEpoch?: number | undefined;
}

const NOTHING_WRITTEN: OwnEnd = { next: 0 };

/** Answers can arrive in another order than that of their records. */
function laterEnd(a: OwnEnd, b: OwnEnd): OwnEnd {
  const { topicEpoch: epochOfA = 0 } = a;
  const { topicEpoch: epochOfB = 0 } = b;
  if (epochOfA === epochOfB) return a.next > b.next ? a : b;
  return epochOfA > epochOfB ? a : b;
}

/**
 * One partition of a topic, over gRPC. Every failure is a `ProglogError` with a `code` and
 * `retryable`.
 */
export class Topic {
  readonly #calls: Calls;
  readonly #target: RequestedTarget;

  /** @private Use `Client.topic`. */
  constructor(calls: Calls, target: RequestedTarget) {
    this.#calls = calls;
    this.#target = target;
  }

  /** The name of the topic. */
  get name(): string {
    return this.#target.log || DEFAULT_TOPIC;
  }

  /**
   * Appends one record, and resolves when it is durable. The client retries only if it is certain
   * that nothing was appended.
   *
   * If the call fails, `error.notAppended` is true when the record is certainly not in the log.
   * When it is false, the record may have been appended; use a `producer` if you need safe retries.
   * A server of version 0.1.0 stores a null value as an empty one.
   */
  async produce(
    input: RecordInput<string | Uint8Array>,
    options: ProduceOptions = {},
  ): Promise<ProduceAnswer> {
    warnOfUnknown("produce()", options, PRODUCE_OPTIONS);
    const { expectedOffset } = options;
    const record = checkAppend(input, expectedOffset);
    const stamp = undefined;
    const request = encodeProduceRequest({ ...this.#target, record, expectedOffset, stamp });
    const { signal } = options;
    const response = await this.#calls.attempts(
      { signal, isRepeatable: isNotAppended, turns: this.#calls.appends },
      (timeoutMs) =>
        this.#produceOnce(request, { signal, timeoutMs }, expectedOffset === undefined),
    );
    const answer = decodeAnswer(decodeProduceResponse, response);
    this.#calls.acknowledged(this.#target, answer);
    const { baseOffset, term, timestampMs, duplicate } = answer;
    return { offset: baseOffset, term, timestampMs, duplicate };
  }

  /** @private For `proglog mirror`: appends a RecordBatch to a topic, at this offset or not at all. */
  async produceBatch(
    batch: Uint8Array,
    expectedOffset: number,
    signal?: AbortSignal,
  ): Promise<void> {
    const request = encodeProduceAllRequest([{ ...this.#target, batch, expectedOffset }]);
    const { connection, appends: turns } = this.#calls;
    const answers = await this.#calls.attempts(
      { signal, isRepeatable: isNotAppended, turns },
      (timeoutMs) =>
        connection.unary("ProduceAll", request, decodeProduceAllResponse, { signal, timeoutMs }),
    );
    for (const answer of answers) this.#calls.acknowledged(this.#target, answer);
  }

  /**
   * Calls that are made together share a stream. A call with an expected offset, or within a trace,
   * is a separate unary call.
   */
  async #produceOnce(
    request: Buffer,
    options: CallOptions & { readonly timeoutMs: number },
    mayShare: boolean,
  ): Promise<Uint8Array> {
    const alone = (): Promise<Uint8Array> =>
      this.#calls.connection.unary("Produce", request, (bytes) => bytes, options);
    if (mayShare && context.active() === ROOT_CONTEXT) {
      return this.#calls.groups.call(request, options, alone);
    }
    // Sends the waiting calls first, to keep the order of the calls as far as the network does.
    this.#calls.groups.flush();
    return alone();
  }

  /**
   * Reads the record at one offset. The error `OFFSET_OUT_OF_RANGE` has `lowest` and `next` in its
   * details.
   */
  read(offset: number, options: ReadOptions = {}): Promise<ReadRecord> {
    warnOfUnknown("read()", options, READ_OPTIONS);
    return reading(async () => {
      checkOffset(offset);
      if (options.minOffset !== undefined) checkOffset(options.minOffset, "minOffset");
      const range = this.#range(options, offset, offset + 1, undefined);
      const request = encodeConsumeRequest({ ...range, offset, maxRecords: 0, maxBytes: 0 });
      return readable(await this.#calls.read("Consume", request, decodeConsumeResponse, options));
    });
  }

  /**
   * Records in the order of the log, each once, up to the current end of the log; with
   * `follow: true` also new ones. To end a loop, use `break`, `close()` of the stream, or
   * `closeSignal`.
   */
  records(options: RecordsOptions = {}): RecordStream {
    warnOfUnknown("records()", options, RECORDS_OPTIONS);
    const source = {
      resolve: (signal: AbortSignal) => this.#resolve({ ...options, signal }),
      read: (range: ReadRange) => this.#read(range),
    };
    return new RecordStream(source, options);
  }

  /**
   * Like `records`, but returns whole RecordBatches as the server stores them: one array for each
   * message. Checksums are not verified. The first batch may begin before the range, and the last
   * one may end after it.
   */
  batches(options: RecordsOptions = {}): ClosableStream<readonly Uint8Array[]> {
    warnOfUnknown("batches()", options, RECORDS_OPTIONS);
    const stop = new AbortController();
    return closable(this.#batches(options, stop), () => stop.abort());
  }

  /** Opens a producer, which packs records into batches. Close it before the client. */
  producer(options: ProducerOptions = {}): Producer {
    const { connection, timeoutMs, retry } = this.#calls;
    const context = {
      connection,
      timeoutMs,
      retry,
      target: this.#target,
      answered: (answer: BatchAnswer, target: RequestedTopic) =>
        this.#calls.acknowledged(target, answer),
    };
    return new Producer(context, options);
  }

  /** The log with JSON values, without validation. */
  typed(): TypedLog<JsonValue>;
  /**
   * The log with JSON values of a TypeScript type: `typed<Order>()`. Values are not checked when
   * they are read.
   */
  typed<Value>(): TypedLog<Value>;
  /** The log with values of a codec: `json(schema)`, `text`, `bytes`, or your own. */
  typed<Input, Output>(codec: Codec<Input, Output>): TypedLog<Input, Output>;
  typed(codec: Codec<never, unknown> = json()): unknown {
    return new TypedLog(this, codec);
  }

  /**
   * The lowest offset, the next offset, and with `timestampMs` the first offset appended at or
   * after that time.
   *
   * By default one server answers from its own copy, which may be behind. With `consistency:
   * "linearizable"`, `next` includes every record acknowledged before the call. The offset for
   * `timestampMs` may then be slightly too early, but never too late.
   */
  async offsets(options: OffsetsOptions = {}): Promise<Offsets> {
    warnOfUnknown("offsets()", options, OFFSETS_OPTIONS);
    const { lowest, next: nextHere, atTimestamp } = await this.#offsetsOfOneServer(options);
    const known = { lowest, next: nextHere, atTimestamp };
    if (options.consistency !== "linearizable") return known;
    const next = Math.max(known.next, await this.#linearizableEnd(options));
    // The server cannot tell the time of records that it does not have: the first of them is the
    // answer.
    const isAsked = options.timestampMs !== undefined && next > known.next;
    return { ...known, next, atTimestamp: known.atTimestamp ?? (isAsked ? known.next : undefined) };
  }

  /** The offsets of one server's copy. */
  #offsetsOfOneServer(options: OffsetsOptions): Promise<TopicOffsets> {
    const { topicEpoch: topicEpochMin } = this.#ownEnd;
    const { timestampMs } = options;
    const request = encodeGetOffsetsRequest({ ...this.#target, topicEpochMin, timestampMs });
    return reading(() =>
      this.#calls.read("GetOffsets", request, decodeGetOffsetsResponse, options),
    );
  }

  /** Ends at the end of the range, on `stop`, or on one of the caller's signals. */
  async *#batches(options: RecordsOptions, stop: AbortController): BatchSource {
    const forget = onAbort(options.signal, (error) => stop.abort(error));
    const forgetClose = onAbort(options.closeSignal, () => stop.abort());
    try {
      yield* this.#read(await this.#resolve({ ...options, signal: stop.signal }));
    } catch (error) {
      const isReturned = stop.signal.aborted && options.signal?.aborted !== true;
      if (!isReturned) throw readError(error);
    } finally {
      forget();
      forgetClose();
    }
  }

  #read(range: ReadRange): BatchSource {
    const { connection, timeoutMs, followRetry, retry } = this.#calls;
    return readBatches(connection, range, range.follow ? followRetry : retry, timeoutMs);
  }

  /** Converts a position to offsets. Calls the server only if necessary. */
  async #resolve(options: RecordsOptions): Promise<ReadRange> {
    checkRecords(options);
    const { from = "start", follow = false, limit = Infinity } = options;
    if (typeof from === "number" && follow)
      return this.#range(options, from, from + limit, undefined);
    const timestampMs = from instanceof Date ? from.getTime() : undefined;
    const { lowest, next, atTimestamp, topicEpoch } = await this.#offsetsOfOneServer({
      ...options,
      timestampMs,
    });
    // The server may not have the records yet that another server acknowledged to this client.
    const own = this.#ownEnd;
    const ownNext = own.topicEpoch === topicEpoch ? own.next : 0;
    let logEnd = Math.max(next, ownNext, (options.minOffset ?? -1) + 1);
    // Records acknowledged to other clients matter only in these two cases, which need a
    // linearizable read.
    const isShort = typeof from === "number" && from > logEnd;
    if (isShort || options.consistency === "linearizable") {
      logEnd = Math.max(logEnd, await this.#linearizableEnd(options));
    }
    let start: number;
    if (typeof from === "number") start = from;
    else if (from === "start") start = lowest;
    else if (from === "end") start = logEnd;
    // If the server has no record since then, the first record that it lacks may be the one.
    else start = atTimestamp ?? next;
    if (start > logEnd || start < lowest) {
      throw offsetOutOfRange(start, { lowestOffset: lowest, highWatermark: logEnd });
    }
    const end = Math.min(start + limit, follow ? Infinity : logEnd);
    return this.#range(options, start, end, topicEpoch);
  }

  /** One past the last record that was acknowledged to any client before this call. */
  async #linearizableEnd({ signal }: CallOptions): Promise<number> {
    const request = encodeGetOffsetsRequest({
      ...this.#target,
      timestampMs: undefined,
      linearizable: true,
    });
    const offsets = await reading(() =>
      this.#calls.read("GetOffsets", request, decodeLinearizableOffsets, { signal }),
    );
    return offsets?.next ?? (await this.#endByError(signal));
  }

  /** The same for a server of version 0.1.0, which has no linearizable `GetOffsets`. */
  #endByError(signal: AbortSignal | undefined): Promise<number> {
    return endByError((offset) => this.read(offset, { signal }));
  }

  get #ownEnd(): OwnEnd {
    return this.#calls.ownEnd(this.#target);
  }

  #range(
    options: RecordsOptions,
    from: number,
    end: number,
    topicEpoch: number | undefined,
  ): ReadRange {
    const { minOffset } = options;
    const own = minOffset === undefined && this.#ownEnd.next > 0 ? this.#ownEnd : undefined;
    return {
      topicEpoch,
      topicEpochMin: own?.topicEpoch,
      from,
      end,
      follow: options.follow ?? false,
      log: this.#target.log,
      partition: this.#target.partition,
      linearizable: options.consistency === "linearizable",
      minOffset: own === undefined ? minOffset : own.next - 1,
      signal: options.signal,
    };
  }
}

function checkTimeout(timeoutMs: number | undefined): void {
  if (timeoutMs === undefined || (typeof timeoutMs === "number" && timeoutMs >= 0)) return;
  const message = `timeoutMs must be a number of milliseconds from 0 on, not ${String(timeoutMs)}`;
  throw new ProglogError("INVALID_ARGUMENT", message);
}

function timedOutInQueue(): ProglogError {
  const message = "the time limit passed while earlier calls of this client were running";
  return new ProglogError("DEADLINE_EXCEEDED", message, { notAppended: true });
}

function isRetryable(error: ProglogError): boolean {
  return error.retryable;
}

/** Whether an append may be repeated: it certainly appended nothing. */
export function isNotAppended(error: ProglogError): boolean {
  return error.retryable && error.notAppended;
}
