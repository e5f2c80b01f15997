/** The encodings of records in streams. Streams share encoded records if they use the same object. */
import { recordToJson, recordToJsonPieces } from "../api/index.ts";
import { DEFAULT_TOPIC } from "../base/index.ts";
import type { RecordCursor, TopicPartition } from "../base/index.ts";
import type { PartitionReader, RecordFormat } from "../service/index.ts";

export type StreamKind = "ndjson" | "sse";

type Formats = Readonly<Record<StreamKind, RecordFormat>>;

/** Released programs compare the records of `default`, so these do not name their source. */
const OF_DEFAULT = createFormats(undefined);
const withSource = new WeakMap<PartitionReader, Formats>();

/** For a stream of one partition. */
export function formatOf(log: PartitionReader, kind: StreamKind): RecordFormat {
  return (log.topic === DEFAULT_TOPIC ? OF_DEFAULT : formatsWithSource(log))[kind];
}

/** For a stream of a whole topic: lines that name their source. */
export function lineFormatOf(log: PartitionReader): RecordFormat {
  return formatsWithSource(log).ndjson;
}

function formatsWithSource(log: PartitionReader): Formats {
  let formats = withSource.get(log);
  if (formats === undefined) {
    formats = createFormats({ topic: log.topic, partition: log.partition });
    withSource.set(log, formats);
  }
  return formats;
}

function createFormats(source: TopicPartition | undefined): Formats {
  return {
    // One line per record.
    ndjson: {
      kind: "records",
      encode: (cursor) => Buffer.from(`${encodeRecordJson(cursor, source)}\n`),
      encodeInPieces: (cursor, bytes) =>
        framed("", recordToJsonPieces(cursor, bytes, source), "\n"),
    },
    // One event per record, as in WHATWG's server-sent events. The id is the offset, so that a client
    // can resume.
    sse: {
      kind: "records",
      encode: (cursor) =>
        Buffer.from(`id: ${cursor.offset}\ndata: ${encodeRecordJson(cursor, source)}\n\n`),
      encodeInPieces: (cursor, bytes) =>
        framed(`id: ${cursor.offset}\ndata: `, recordToJsonPieces(cursor, bytes, source), "\n\n"),
    },
  };
}

/** Encodes the record at the cursor as JSON, without a line end. */
function encodeRecordJson(cursor: RecordCursor, source: TopicPartition | undefined): string {
  const record = {
    offset: cursor.offset,
    timestampMs: cursor.timestampMs,
    key: cursor.keyStart < 0 ? null : cursor.key(),
    value: cursor.value(),
    headers: cursor.headerCount === 0 ? [] : cursor.headers(),
  };
  return recordToJson(record, source);
}

function* framed(head: string, pieces: Iterable<string>, tail: string): Generator<Buffer, void> {
  if (head !== "") yield Buffer.from(head);
  for (const piece of pieces) yield Buffer.from(piece);
  yield Buffer.from(tail);
}
