import { located, readable } from "#base";
import type { DecodedRecord, RecordCursor, TopicPartition, ValueReader } from "#base";

/** A record that was read. `text()`, `json()`, `topic` and `partition` are not enumerable. */
export interface EmbeddedRecord extends DecodedRecord, TopicPartition, ValueReader {}

/** The record at the cursor, as an object literal. */
export function plainRecord(cursor: RecordCursor, of: TopicPartition): EmbeddedRecord {
  return located(readable(cursor.record()), of);
}

const prototypes = new WeakMap<TopicPartition, object>();

/** The same, much faster, with a prototype that strict comparisons detect. */
export function sharedRecord(cursor: RecordCursor, of: TopicPartition): EmbeddedRecord {
  let prototype = prototypes.get(of);
  if (prototype === undefined) {
    prototype = located(readable({} as DecodedRecord), of);
    prototypes.set(of, prototype);
  }
  const record = Object.create(prototype) as {
    -readonly [K in keyof EmbeddedRecord]: EmbeddedRecord[K];
  };
  record.offset = cursor.offset;
  record.timestampMs = cursor.timestampMs;
  record.key = cursor.key();
  record.value = cursor.value();
  record.headers = cursor.headers();
  return record;
}
