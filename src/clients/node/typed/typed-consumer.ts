import { type ProducerRecord, type RecordHeader } from "#base";
import {
  type Consumer,
  type ConsumerCloseOptions,
  type Delivery,
  failDelivery,
  isTemporary,
  notDecoded,
  notValid,
  type OutputOptions,
  type OutputTopic,
  type RunBatchOptions,
  type RunOptions,
} from "#clients/core";
import type { Codec } from "./codec.ts";

/** A `Delivery` whose value has been decoded and validated. */
export interface TypedDelivery<T> extends Omit<Delivery, "value" | "text" | "json"> {
  readonly value: T;
}

/**
 * A consumer that decodes each record before calling the handler. An invalid record is moved to the dead-letter topic,
 * and reported like a handler error. A temporary codec error counts as one failed attempt to process the record.
 */
export class TypedConsumer<T> implements Consumer<TypedDelivery<T>> {
  readonly #consumer: Consumer;
  readonly #codec: Codec<never, T>;

  constructor(consumer: Consumer, codec: Codec<never, T>) {
    this.#consumer = consumer;
    this.#codec = codec;
  }

  run(handler: (record: TypedDelivery<T>) => unknown, options?: RunOptions): Promise<void> {
    // Let the untyped consumer report the invalid handler.
    if (typeof handler !== "function") return this.#consumer.run(handler, options);
    return this.#consumer.run(async (record) => {
      const typed = await this.#decode(record);
      if (typed !== undefined) await handler(typed);
    }, options);
  }

  runBatch(
    handler: (records: TypedDelivery<T>[]) => unknown,
    options?: RunBatchOptions,
  ): Promise<void> {
    if (typeof handler !== "function") return this.#consumer.runBatch(handler, options);
    return this.#consumer.runBatch(async (records) => {
      const values: TypedDelivery<T>[] = [];
      for (const record of records) {
        const typed = await this.#decode(record);
        if (typed !== undefined) {
          values.push(typed);
        }
        // Fail the batch, so that the consumer splits and retries it until the invalid record is in a batch of its own.
        // Do not run the handler on the valid records now: those that follow the invalid record and share its key would
        // be delivered a second time.
        else if (records.length > 1) {
          throw new Error(`the record at offset ${record.offset} has an invalid value`);
        }
      }
      if (values.length > 0) await handler(values);
    }, options);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<TypedDelivery<T>, void, undefined> {
    for await (const record of this.#consumer) {
      const typed = await this.#decode(record).catch((error: unknown) => {
        failDelivery(record, error);
      });
      if (typed !== undefined) yield typed;
    }
  }

  close(options?: ConsumerCloseOptions): Promise<void> {
    return this.#consumer.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #decode(record: Delivery): Promise<TypedDelivery<T> | undefined> {
    try {
      if (record.value === null) throw new Error("the record has no value");
      return new DeliveredValue(record, await this.#codec.decode(record.value));
    } catch (cause) {
      if (isTemporary(cause)) throw notDecoded(record, cause);
      record.reject(notValid(record, cause));
      return undefined;
    }
  }
}

class DeliveredValue<T> implements TypedDelivery<T> {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: T;
  readonly headers: readonly RecordHeader[];
  readonly attempt: number;
  readonly #record: Delivery;

  constructor(record: Delivery, value: T) {
    this.topic = record.topic;
    this.partition = record.partition;
    this.offset = record.offset;
    this.term = record.term;
    this.timestampMs = record.timestampMs;
    this.key = record.key;
    this.value = value;
    this.headers = record.headers;
    this.attempt = record.attempt;
    this.#record = record;
  }

  get signal(): AbortSignal {
    return this.#record.signal;
  }

  get jobId(): string | undefined {
    return this.#record.jobId;
  }

  progress(value: unknown): Promise<void> {
    return this.#record.progress(value);
  }

  keyText(): string {
    return this.#record.keyText();
  }

  headerText(name: string): string | undefined {
    return this.#record.headerText(name);
  }

  postpone(delayMs: number): void {
    this.#record.postpone(delayMs);
  }

  cancel(topic: string | OutputTopic, id: string): void {
    this.#record.cancel(topic, id);
  }

  reject(reason: string | Error): void {
    this.#record.reject(reason);
  }

  produce(topic: string | OutputTopic, record: unknown, options?: OutputOptions): void {
    // The casts only select an overload: both have the same implementation.
    this.#record.produce(topic as string, record as ProducerRecord, options);
  }
}
