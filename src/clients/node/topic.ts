import { encodeProduceRequest, type Offsets, type RequestedTarget } from "#api/codecs";
import {
  batchBaseOffset,
  batchEndOffset,
  checkSignal,
  type ClosableStream,
  DEFAULT_TOPIC,
  type ProducerRecord,
  rejectionForCaller,
  type SearchOptions,
  withFields,
} from "#base";
import {
  type Consumer,
  type ConsumerOptions,
  type DecodingTableOptions,
  isScheduled,
  PendingCalls,
  type PendingRecord,
  type RescheduleOptions,
  type ScheduleAnswer,
  type ScheduleOptions,
  SCHEDULING_OPTIONS,
  streamOf,
  type Table,
  type TableOptions,
  withScheduleFields,
} from "#clients/core";
import { checkAppend } from "./arguments.ts";
import type { Calls } from "./calls.ts";
import type { CallOptions } from "./connection/connection.ts";
import { PartitionReader } from "./consume/partition-reader.ts";
import type { BatchSource } from "./consume/read-batches.ts";
import { PARTITION_RECORDS, type ReadRecord } from "./consume/read-record.ts";
import { type MessageSource, RecordStream } from "./consume/record-stream.ts";
import { search, type SearchPages } from "./consume/search.ts";
import { tableOf } from "./consume/table.ts";
import type {
  OffsetsOptions,
  ProduceAnswer,
  ProduceOptions,
  ReadOptions,
  RecordsOptions,
  TopicRecordsOptions,
} from "./options.ts";
import { activeTrace } from "./plain/caller-trace.ts";
import { Producer, type ProducerOptions } from "./produce/producer.ts";
import { adminPorts } from "./topics/administration.ts";
import { type Codec, codecOf, json, type JsonValue } from "./typed/codec.ts";
import { TypedLog } from "./typed/typed-log.ts";
import { warnings } from "./warnings.ts";
import { sendParts } from "./produce/produce-all.ts";
import { withTrace } from "./produce/trace-headers.ts";

type OptionNames<Options> = Readonly<Record<keyof Options, true>>;

export const CALL_OPTIONS: OptionNames<CallOptions> = { signal: true };
const PRODUCE_OPTIONS: OptionNames<ProduceOptions> = {
  signal: true,
  expectedOffset: true,
  ...SCHEDULING_OPTIONS,
};
const READ_OPTIONS: OptionNames<ReadOptions> = {
  signal: true,
  consistency: true,
  minOffset: true,
  decode: true,
};
export const TOPIC_RECORDS_OPTIONS: OptionNames<TopicRecordsOptions> = {
  from: true,
  follow: true,
  limit: true,
  closeSignal: true,
  onIncomplete: true,
  decode: true,
  signal: true,
  consistency: true,
};
const RECORDS_OPTIONS: OptionNames<RecordsOptions> = { ...TOPIC_RECORDS_OPTIONS, minOffset: true };
export const OFFSETS_OPTIONS: OptionNames<OffsetsOptions> = {
  timestampMs: true,
  consistency: true,
  signal: true,
};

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

  /** Appends a record later, by a schedule, or unless it is a duplicate. Resolves when that is durable. */
  produce(input: ProducerRecord, options: ScheduleOptions): Promise<ScheduleAnswer>;
  /**
   * Appends one record, and resolves when it is durable. The client retries through a leader change,
   * and the record is stored once. With `expectedOffset` or servers up to 0.5.0, it retries only if it is
   * certain that nothing was appended.
   *
   * If the call fails, `error.notAppended` is true when the record is certainly not in the log.
   * When it is false, the record may have been appended.
   * A server of version 0.1.0 stores a null value as an empty one.
   */
  produce(input: ProducerRecord, options?: ProduceOptions): Promise<ProduceAnswer>;
  produce(
    input: ProducerRecord,
    options: ProduceOptions = {},
  ): Promise<ProduceAnswer | ScheduleAnswer> {
    const answer = new Promise<ProduceAnswer | ScheduleAnswer>((resolve) => {
      if (isScheduled(options, this.name)) {
        this.#calls.unnamed.used(this.#target);
        resolve(
          this.#calls.schedules.produce(this.#target, this.#target.partition ?? 0, input, options),
        );
        return;
      }
      warnings.ofAppendOptions("produce()", options, PRODUCE_OPTIONS);
      const { expectedOffset, signal } = options;
      const record = withTrace(
        checkAppend(input, expectedOffset, this.#calls.recordBytesMax),
        this.#calls.traceHeaders(),
      );
      checkSignal(signal);
      const target = this.#target;
      this.#calls.unnamed.used(target);
      const { log, partition, create, partitionCount } = target;
      const stamp = undefined;
      const request = encodeProduceRequest({
        log,
        partition,
        create,
        partitionCount,
        record,
        expectedOffset,
        stamp,
      });
      const deadlineMs = performance.now() + this.#calls.timeoutMs;
      this.#calls.plain.begin({
        request,
        target,
        timestampMs: record.timestampMs,
        isConditional: expectedOffset !== undefined,
        trace: activeTrace(),
        deadlineMs,
        signal,
        resolve,
        reject: (error) => resolve(rejectionForCaller(error)),
      });
    });
    return withScheduleFields(options, answer);
  }

  /** Removes the pending record or the schedule with this id. Afterwards, it is in the topic already, or never will be. */
  async cancel(id: string, options: CallOptions = {}): Promise<void> {
    warnings.ofOptions("cancel()", options, CALL_OPTIONS);
    await this.#calls.schedules.change(this.#target, { id, cancel: true }, options.signal);
  }

  /** The pending record or the schedule with this id, or undefined. It needs the permission to consume. */
  pending(id: string, options: CallOptions = {}): Promise<PendingRecord | undefined> {
    return this.#pending().get(id, options);
  }

  /** Gives a pending record another time; with `delayMs: 0`, releases it. Resolves with whether it was pending. */
  reschedule(id: string, options: RescheduleOptions): Promise<boolean> {
    return this.#pending().reschedule(id, options);
  }

  /** Like `cancel`, and resolves with whether the record was pending. With very many pending records, it is slower. */
  tryCancel(id: string, options: CallOptions = {}): Promise<boolean> {
    return this.#pending().tryCancel(id, options);
  }

  /** @private For `proglog mirror`: appends RecordBatches to a topic, from this offset on or not at all. */
  async produceBatches(
    batches: readonly Uint8Array[],
    firstOffset: number,
    signal?: AbortSignal,
  ): Promise<void> {
    const { log, partition, create } = this.#target;
    let next = firstOffset;
    const parts = batches.map((batch) => {
      const expectedOffset = next;
      next += batchEndOffset(batch) - batchBaseOffset(batch);
      return { log, partition, create, batch, expectedOffset };
    });
    await sendParts(this.#calls, parts, signal);
  }

  /**
   * Reads the record at one offset, or the next one if that offset has none. The error
   * `OFFSET_OUT_OF_RANGE` has `lowest` and `next` in its details.
   */
  read(offset: number, options: ReadOptions = {}): Promise<ReadRecord> {
    warnings.ofOptions("read()", options, READ_OPTIONS);
    return this.#reader().read(offset, options);
  }

  /**
   * Records in the order of the log, each once, up to the current end of the log; with
   * `follow: true` also new ones. To end a loop, use `break`, `close()` of the stream, or
   * `closeSignal`.
   */
  records(options: RecordsOptions = {}): RecordStream {
    warnings.ofOptions("records()", options, RECORDS_OPTIONS);
    const open = (signal: AbortSignal): MessageSource => this.#messages(options, signal);
    return new RecordStream(open, options, PARTITION_RECORDS, options.limit);
  }

  /**
   * Like `records`, but returns whole RecordBatches as the server stores them: one array for each
   * message. Checksums are not verified. The first batch may begin before the range, and the last
   * one may end after it. Batches without records take the place of aborted records and of markers.
   */
  batches(options: RecordsOptions = {}): ClosableStream<readonly Uint8Array[]> {
    warnings.ofOptions("batches()", options, RECORDS_OPTIONS);
    return streamOf(options, (signal) => this.#batches(options, signal));
  }

  /**
   * The records that contain a text, or with `newestFirst` the newest ones. The server searches, and
   * answers in pages, which tell the progress and can be empty. Leave the loop to stop.
   */
  search(options: SearchOptions = {}): SearchPages {
    const { log, partition = 0 } = this.#target;
    this.#calls.unnamed.used(this.#target);
    return search(this.#calls, { log, partition }, options);
  }

  /** Opens a producer, which packs records into batches. Its `close` reports what could not be stored. */
  producer(options: ProducerOptions = {}): Producer {
    return new Producer(this.#calls, this.#target, options);
  }

  /**
   * A worker of the group, whose progress the servers store. It covers all partitions, so it throws if
   * one was selected. Nothing is sent before `run` or a `for await` loop.
   */
  consumer(group: string, options: ConsumerOptions = {}): Consumer {
    return this.#calls.consumers.open(this.#target, group, options);
  }

  /** Like `table()`, with the values that `decode` returns. */
  table<Value>(options: DecodingTableOptions<Value>): Promise<Table<Value>>;
  /**
   * The last value of each key, in memory and up to date. It covers all partitions, so it rejects if one
   * was selected. Resolves when it has all acknowledged records. A record with `value: null` deletes its key.
   */
  table(options?: TableOptions): Promise<Table>;
  table(options: TableOptions = {}): Promise<Table<unknown>> {
    return tableOf(this.#calls, this.#target, options);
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
    return new TypedLog(this, codecOf(codec), this.#calls);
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
    warnings.ofOptions("offsets()", options, OFFSETS_OPTIONS);
    return this.#reader().offsets(options);
  }

  async *#batches(options: RecordsOptions, signal: AbortSignal): BatchSource {
    const reader = this.#reader();
    yield* reader.batches(await reader.resolve(withFields(options, { signal })));
  }

  async *#messages(options: RecordsOptions, signal: AbortSignal): MessageSource {
    const reader = this.#reader();
    const range = await reader.resolve(withFields(options, { signal }));
    const { topic, partition } = reader;
    const progress = { topic, partition, position: range.from, end: range.end };
    for await (const batches of reader.batches(range)) yield [{ progress, batches }];
  }

  #reader(): PartitionReader {
    this.#calls.unnamed.used(this.#target);
    return new PartitionReader(this.#calls, this.#target);
  }

  #pending(): PendingCalls {
    return new PendingCalls(adminPorts(this.#calls), this.name, this.#target.create);
  }
}
