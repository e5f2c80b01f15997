import {
  type DecodedRecord,
  located,
  readable,
  type RecordCursor,
  type RecordHeader,
  type TopicPartition,
  type ValueReader,
} from "#base";

/**
 * The data of a record in the log. `client.read` and `client.records` return a `ReadRecord`, which
 * also has `text()` and `json()`.
 */
export interface LogRecord extends DecodedRecord {
  /** The term of the leader that accepted the record. */
  readonly term: number;
}

/**
 * A record returned by a read. `record.text()` returns its value as text, and `record.json<Order>()` parses it as JSON.
 *
 * The byte arrays are views into the server's response, so copy them if you keep them for long. `topic` and `partition`
 * are enumerable only if you read several partitions, or with `partition: "all"`.
 */
export interface ReadRecord extends LogRecord, TopicPartition, ValueReader {}

/** Creates a record object from the cursor's current record. */
export type RecordAt = (cursor: RecordCursor, term: number, of: TopicPartition) => ReadRecord;

/**
 * Two ways to create a record. `plain` returns an object literal. `shared` is ten times cheaper because its methods are
 * on a prototype, but its records fail a strict deep comparison with an object literal.
 */
export interface RecordMakers {
  readonly plain: RecordAt;
  readonly shared: RecordAt;
}

/**
 * Creates the records for single-partition reads. `topic` and `partition` must stay non-enumerable, because existing
 * applications compare and print these records.
 */
export const PARTITION_RECORDS: RecordMakers = {
  plain: (cursor, term, of) => located(readable(dataAt(cursor, term)), of),
  shared: (cursor, term, of) => new SharedRecord(cursor, term, of),
};

export const TOPIC_RECORDS: RecordMakers = {
  plain: (cursor, term, { topic, partition }) => {
    const { offset, timestampMs, key, value, headers } = dataAt(cursor, term);
    return readable({ topic, partition, offset, term, timestampMs, key, value, headers });
  },
  shared: (cursor, term, of) => new SharedTopicRecord(cursor, term, of),
};

function dataAt(cursor: RecordCursor, term: number): LogRecord {
  return {
    offset: cursor.offset,
    term,
    timestampMs: cursor.timestampMs,
    key: cursor.key(),
    value: cursor.value(),
    headers: cursor.headers(),
  };
}

class SharedRecord implements ReadRecord {
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  readonly #of: TopicPartition;
  declare readonly text: ReadRecord["text"];
  declare readonly json: ReadRecord["json"];
  declare readonly keyText: ReadRecord["keyText"];
  declare readonly headerText: ReadRecord["headerText"];

  constructor(cursor: RecordCursor, term: number, of: TopicPartition) {
    this.offset = cursor.offset;
    this.term = term;
    this.timestampMs = cursor.timestampMs;
    this.key = cursor.key();
    this.value = cursor.value();
    this.headers = cursor.headers();
    this.#of = of;
  }

  get topic(): string {
    return this.#of.topic;
  }

  set topic(value: string) {
    setOwn(this, "topic", value);
  }

  get partition(): number {
    return this.#of.partition;
  }

  set partition(value: number) {
    setOwn(this, "partition", value);
  }
}

/**
 * Shadows an accessor with an own property, because existing applications may assign `topic` or `partition` to a
 * record.
 */
function setOwn(record: object, name: string, value: unknown): void {
  Object.defineProperty(record, name, {
    value,
    writable: true,
    enumerable: true,
    configurable: true,
  });
}

class SharedTopicRecord implements ReadRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  declare readonly text: ReadRecord["text"];
  declare readonly json: ReadRecord["json"];
  declare readonly keyText: ReadRecord["keyText"];
  declare readonly headerText: ReadRecord["headerText"];

  constructor(cursor: RecordCursor, term: number, of: TopicPartition) {
    this.topic = of.topic;
    this.partition = of.partition;
    this.offset = cursor.offset;
    this.term = term;
    this.timestampMs = cursor.timestampMs;
    this.key = cursor.key();
    this.value = cursor.value();
    this.headers = cursor.headers();
  }
}

for (const { prototype } of [SharedRecord, SharedTopicRecord]) {
  readable(prototype);
  // Report `Object` as the constructor, so that most test frameworks print and compare a record as an object literal.
  Object.defineProperty(prototype, "constructor", { value: Object });
}
