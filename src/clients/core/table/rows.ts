/** Stores a table's rows, and tracks the next offset to apply from each partition. */
import {
  describeValue,
  getUtf8,
  isUtf8,
  limits,
  ProglogError,
  readable,
  type RecordHeader,
} from "#base";
import type { SourceRecord, TableRecord } from "./types.ts";

export interface Row<Value> {
  readonly value: Value;
  readonly partition: number;
  readonly offset: number;
  readonly timestampMs: number;
  readonly bytes: number;
}

/** Marks keys that are not UTF-8. Decoded UTF-8 never has a lone surrogate, so they cannot collide with text keys. */
const BINARY_PREFIX = "\udc00";

export function nameOfKey(key: string | Uint8Array): string {
  if (typeof key === "string") return key;
  if (!ArrayBuffer.isView(key)) {
    throw new ProglogError(
      "INVALID_ARGUMENT",
      `a key must be a string or bytes, not ${describeValue(key)}`,
    );
  }
  if (isUtf8(key, 0, key.length)) return getUtf8(key, 0, key.length);
  return BINARY_PREFIX + Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export class Rows<Value> {
  readonly byKey: Map<string, Row<Value>> = new Map<string, Row<Value>>();
  /** The next offset of each partition. */
  readonly position: number[] = [];
  readonly #topic: string;
  readonly #bytesMax: number;
  #bytes = 0;
  #starts: readonly number[] = [];

  constructor(topic: string, bytesMax: number) {
    this.#topic = topic;
    this.#bytesMax = bytesMax;
  }

  covers(partition: number, offset: number): boolean {
    return offset < (this.position[partition] ?? 0);
  }

  advance(partition: number, next: number): void {
    while (this.position.length <= partition) this.position.push(0);
    if (!this.covers(partition, next)) this.position[partition] = next;
  }

  /**
   * Sets the row of a key, or deletes it if there is no value. Returns whether that changed the table.
   * Throws `RESOURCE_EXHAUSTED`.
   */
  put(key: string, record: SourceRecord, value: Value | undefined): boolean {
    const { partition, offset, timestampMs } = record;
    const previous = this.byKey.get(key);
    // Adding partitions can map a key to another partition, so a key can have records in several. Offsets are not
    // comparable across partitions, so keep the record with the later timestamp.
    if (previous && previous.partition !== partition && previous.timestampMs > timestampMs) {
      return false;
    }
    const bytes = value === undefined ? 0 : bytesOf(record);
    this.#bytes += bytes - (previous?.bytes ?? 0);
    if (value === undefined) return this.byKey.delete(key);
    if (this.#bytes > this.#bytesMax) {
      throw new ProglogError(
        "RESOURCE_EXHAUSTED",
        `the table for "${this.#topic}" exceeded its limit of ${this.#bytesMax} bytes after loading ${this.byKey.size} keys: raise bytesMax in table(), or delete keys`,
        { details: { topic: this.#topic, retryable: "false" } },
      );
    }
    this.byKey.set(key, { value, partition, offset, timestampMs, bytes });
    return true;
  }

  /** Deletes the rows whose records are below the start of their partition, and returns them. */
  deleteBelow(starts: readonly number[]): [string, Row<Value>][] {
    const hasMoved = starts.some((start, partition) => start > (this.#starts[partition] ?? 0));
    this.#starts = starts;
    if (!hasMoved) return [];
    const deleted: [string, Row<Value>][] = [];
    for (const [key, row] of this.byKey) {
      if (row.offset >= (starts[row.partition] ?? 0)) continue;
      this.byKey.delete(key);
      this.#bytes -= row.bytes;
      deleted.push([key, row]);
    }
    return deleted;
  }
}

function bytesOf({ key, value, headers }: SourceRecord): number {
  // The key counts twice, because it is also stored as a string.
  let bytes = limits.tableRowBytes + 2 * (key?.length ?? 0) + (value?.length ?? 0);
  for (const each of headers) {
    bytes += limits.tableRowBytes / 2 + each.key.length + (each.value?.length ?? 0);
  }
  return bytes;
}

const NO_HEADERS: readonly RecordHeader[] = Object.freeze([]);

/**
 * A record stored in a table. It copies the bytes, because a view would keep the server's whole response in memory.
 */
export class KeptRecord implements TableRecord {
  readonly partition: number;
  readonly offset: number;
  readonly timestampMs: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly headers: readonly RecordHeader[];
  declare readonly text: TableRecord["text"];
  declare readonly json: TableRecord["json"];
  declare readonly keyText: TableRecord["keyText"];
  declare readonly headerText: TableRecord["headerText"];

  constructor(record: SourceRecord, key: Uint8Array, value: Uint8Array) {
    this.partition = record.partition;
    this.offset = record.offset;
    this.timestampMs = record.timestampMs;
    this.key = new Uint8Array(key);
    this.value = new Uint8Array(value);
    this.headers = record.headers.length === 0 ? NO_HEADERS : record.headers.map(copyOfHeader);
  }
}
readable(KeptRecord.prototype);

function copyOfHeader({ key, value }: RecordHeader): RecordHeader {
  return { key, value: value && new Uint8Array(value) };
}
