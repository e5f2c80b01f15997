/** Encodes records for HTTP streams. Streams that use the same `RecordFormat` object share the encoded bytes. */
import { recordToJson, recordToJsonChunks } from "#api/codecs";
import type { RecordCursor, TopicPartition } from "#base";
import type { PartitionReader, RecordFormat } from "#server/service";

export type StreamKind = "ndjson" | "sse";

/**
 * The formats for single-partition streams. Their records have no `topic` and `partition` fields, because the request
 * names both, and a program may append such a record unchanged to another topic.
 */
export const FORMATS: Readonly<Record<StreamKind, RecordFormat>> = {
  ndjson: lineFormat(undefined),
  // One event per record, as in WHATWG's server-sent events. The id is the offset, so that a client
  // can resume.
  sse: {
    kind: "records",
    encode: (cursor) => Buffer.from(`id: ${cursor.offset}\ndata: ${encodeRecordJson(cursor)}\n\n`),
    encodeInChunks: (cursor, bytes) =>
      framed(`id: ${cursor.offset}\ndata: `, recordToJsonChunks(cursor, bytes), "\n\n"),
  },
};
const withSource = new WeakMap<PartitionReader, RecordFormat>();

/** The format for whole-topic streams, in which each line includes its topic and partition. */
export function lineFormatOf(log: PartitionReader): RecordFormat {
  let format = withSource.get(log);
  if (format === undefined) {
    format = lineFormat({ topic: log.topic, partition: log.partition });
    withSource.set(log, format);
  }
  return format;
}

function lineFormat(source: TopicPartition | undefined): RecordFormat {
  return {
    kind: "records",
    encode: (cursor) => Buffer.from(`${encodeRecordJson(cursor, source)}\n`),
    encodeInChunks: (cursor, bytes) => framed("", recordToJsonChunks(cursor, bytes, source), "\n"),
  };
}

/** Encodes the record at the cursor as JSON, without a line end. */
function encodeRecordJson(cursor: RecordCursor, source?: TopicPartition): string {
  const record = {
    offset: cursor.offset,
    timestampMs: cursor.timestampMs,
    key: cursor.keyStart < 0 ? null : cursor.key(),
    value: cursor.value(),
    headers: cursor.headerCount === 0 ? [] : cursor.headers(),
  };
  return recordToJson(record, source);
}

function* framed(head: string, chunks: Iterable<string>, tail: string): Generator<Buffer, void> {
  if (head !== "") yield Buffer.from(head);
  for (const chunk of chunks) yield Buffer.from(chunk);
  yield Buffer.from(tail);
}
