import type { Calls } from "../calls.ts";
import type { TopicRecordsOptions } from "../options.ts";
import { TOPIC_RECORDS } from "./read-record.ts";
import { RecordStream } from "./record-stream.ts";
import { WholeTopicReader } from "./whole-topic-reader.ts";

/** The records of all partitions of a topic. */
export class TopicStream extends RecordStream {
  readonly #reader: WholeTopicReader;

  /** @private Made by `WholeTopic.records`. */
  constructor(calls: Calls, topic: string, options: TopicRecordsOptions, topicEpoch?: number) {
    const reader = new WholeTopicReader(calls, topic, options, topicEpoch);
    super((signal) => reader.messages(signal), options, TOPIC_RECORDS, options.limit);
    this.#reader = reader;
  }

  /**
   * For each partition, the offset after the last record that was returned. Pass it as `from` to
   * continue. Before reading has begun, it is the list in `from`, or empty.
   */
  get position(): number[] {
    return this.#reader.position;
  }
}
