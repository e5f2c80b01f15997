import { closable, type ClosableStream, type ProducerRecord } from "#base";
import type { Consumer, ConsumerOptions, Table, TableOptions } from "#clients/core";
import type { CallOptions } from "../connection/connection.ts";
import type { TopicStream } from "../consume/topic-stream.ts";
import type { TopicProduceAnswer, TopicRecordsOptions } from "../options.ts";
import type { TopicAck } from "../produce/pending-batch.ts";
import type { Producer, ProducerOptions } from "../produce/producer.ts";
import type { Codec } from "./codec.ts";
import { type Consumable, TypedConsumer, type TypedDelivery } from "./typed-consumer.ts";
import {
  decoded,
  encode,
  type RecordMeta,
  type TableOpener,
  tombstone,
  TypedProducer,
  type TypedRecord,
  typedTable,
  validOnes,
  type ValidRecord,
  type ValuesOptions,
} from "./typed-log.ts";

/** The `WholeTopic` below a typed one. */
interface BytesTopic extends Consumable, TableOpener {
  produce(record: ProducerRecord, options: CallOptions): Promise<TopicProduceAnswer>;
  producer(options: ProducerOptions): Producer<TopicAck>;
  records(options: TopicRecordsOptions): TopicStream;
}

export type TypedTopicStream<T> = ClosableStream<T> & Pick<TopicStream, "position">;

/** A whole topic with values of one type. Its methods are those of `TypedLog`. */
export class TypedTopic<Input, Output = Input> {
  readonly #topic: BytesTopic;
  readonly #codec: Codec<Input, Output>;

  /** @private Made by `WholeTopic.typed`. */
  constructor(topic: BytesTopic, codec: Codec<Input, Output>) {
    this.#topic = topic;
    this.#codec = codec;
  }

  async produce(
    value: Input,
    options: RecordMeta<string | Uint8Array> & CallOptions = {},
  ): Promise<TopicProduceAnswer> {
    const { key, headers, timestampMs, ...rest } = options;
    const bytes = await encode(this.#codec, value, key);
    return this.#topic.produce({ value: bytes, key, headers, timestampMs }, rest);
  }

  async delete(key: string | Uint8Array, options: CallOptions = {}): Promise<TopicProduceAnswer> {
    return this.#topic.produce(tombstone(key), options);
  }

  table(options: TableOptions = {}): Promise<Table<Output>> {
    return typedTable(this.#topic, this.#codec, options);
  }

  producer(options: ProducerOptions = {}): TypedProducer<Input, TopicAck> {
    return new TypedProducer(this.#topic.producer(options), this.#codec);
  }

  consumer(group: string, options: ConsumerOptions = {}): Consumer<TypedDelivery<Output>> {
    return new TypedConsumer(this.#topic.consumer(group, options), this.#codec);
  }

  records(options: TopicRecordsOptions = {}): TypedTopicStream<TypedRecord<Output>> {
    const records = this.#topic.records(options);
    return withPosition(decoded(this.#codec, records), records);
  }

  values(
    options: TopicRecordsOptions & Pick<ValuesOptions, "onInvalid">,
  ): TypedTopicStream<ValidRecord<Output>> {
    const { onInvalid, ...range } = options;
    const records = this.#topic.records(range);
    return withPosition(validOnes(decoded(this.#codec, records), onInvalid), records);
  }
}

function withPosition<T>(
  generator: AsyncGenerator<T, void, undefined>,
  records: TopicStream,
): TypedTopicStream<T> {
  const stream = closable(generator, () => records.return());
  return Object.defineProperty(stream, "position", {
    get: () => records.position,
  }) as TypedTopicStream<T>;
}
