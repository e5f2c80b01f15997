import {
  readable,
  type RecordCursor,
  type RecordHeader,
  type ValueReader,
} from "../../base/index.ts";

/**
 * The data of a record in the log. `client.read` and `client.records` return a `ReadRecord`, which
 * also has `text()` and `json()`.
 */
export interface LogRecord {
  readonly offset: number;
  /** The term of the leader that accepted the record. */
  readonly term: number;
  /** Milliseconds since 1970. */
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

/**
 * A record that was read. `record.text()` returns its value as text, `record.json<Order>()` as
 * JSON. The byte arrays are views of the received message: copy them if you keep them for long.
 */
export interface ReadRecord extends LogRecord, ValueReader {}

/** The record at the cursor. */
export function recordAt(cursor: RecordCursor, term: number): ReadRecord {
  return readable({
    offset: cursor.offset,
    term,
    timestampMs: cursor.timestampMs,
    key: cursor.key(),
    value: cursor.value(),
    headers: cursor.headers(),
  });
}

/**
 * Like `recordAt` at a tenth of the cost. The methods are on the prototype, which strict
 * comparisons detect.
 */
export function sharedRecordAt(cursor: RecordCursor, term: number): ReadRecord {
  return new SharedRecord(cursor, term);
}

class SharedRecord implements ReadRecord {
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  declare readonly text: ReadRecord["text"];
  declare readonly json: ReadRecord["json"];

  constructor(cursor: RecordCursor, term: number) {
    this.offset = cursor.offset;
    this.term = term;
    this.timestampMs = cursor.timestampMs;
    this.key = cursor.key();
    this.value = cursor.value();
    this.headers = cursor.headers();
  }
}
readable(SharedRecord.prototype);
// With this constructor, most test frameworks print and compare it like an object literal.
Object.defineProperty(SharedRecord.prototype, "constructor", { value: Object });
