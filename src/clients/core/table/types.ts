/** The public table types, and the interface that a table needs from its client. */
import type { Clock, LinkedServer, DecodedRecord, ProglogError, ValueReader } from "#base";

export interface TableOptions {
  /**
   * The table's memory limit. Usage is counted as the size of the records plus 700 bytes per key. If the limit is
   * exceeded, the table stops, and its methods throw `RESOURCE_EXHAUSTED`. A reload needs additional memory, because
   * the table keeps its old rows until the new ones are loaded.
   *
   * @defaultValue 256 MiB
   */
  readonly bytesMax?: number | undefined;
  /**
   * Called when the connection is lost, a record has no key, a value is invalid, or a fatal error stops the table. If a
   * key's latest value is invalid, the table omits that key.
   *
   * @defaultValue logs a warning
   */
  readonly onError?: ((error: ProglogError) => void) | undefined;
  /** Cancels the initial load. Afterwards, use `close`. */
  readonly signal?: AbortSignal | undefined;
}

export interface DecodingTableOptions<Value> extends TableOptions {
  /**
   * Converts a record to its table value. If it throws, the key is absent, and `onError` gets the reason. A
   * network error, or one with `retryable: true`, is retried instead.
   */
  readonly decode: (record: TableRecord) => Value | Promise<Value>;
}

/** The last record of a key. */
export interface TableRecord extends SourceRecord, ValueReader {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Called when a key changes. `value` is undefined for a deleted key, and `previous` is undefined for a new key. */
export type TableListener<Value> = (
  key: string,
  value: Value | undefined,
  previous: Value | undefined,
) => void;

/**
 * An in-memory map of the latest value of each key in a topic. The table follows all partitions until it is closed.
 * After a fatal error, its methods throw that error instead of returning partial data.
 *
 * - If a key's record is erased or deleted by retention, the table removes it within a minute.
 * - After being offline for half of the topic's `delete.retention.ms`, the table reloads, because it may have missed
 *   deletions.
 * - Keys are strings. To look up a key that is not valid UTF-8, pass its bytes. Iteration returns such a key as the
 *   character U+DC00 followed by its bytes in hex.
 */
export interface Table<Value = TableRecord> extends Iterable<[string, Value]>, AsyncDisposable {
  readonly size: number;
  get(key: string | Uint8Array): Value | undefined;
  has(key: string | Uint8Array): boolean;
  keys(): IterableIterator<string>;
  values(): IterableIterator<Value>;
  entries(): IterableIterator<[string, Value]>;
  forEach(visit: (value: Value, key: string) => void): void;
  /** Calls the listener after each change. Returns a function that removes it. */
  onChange(listener: TableListener<Value>): () => void;
  /**
   * Resolves when the table has all records that were acknowledged to any client before this call. It waits for open
   * transactions that precede those records.
   */
  sync(options?: { readonly signal?: AbortSignal | undefined }): Promise<void>;
  /** Stops following. The table keeps its last values. */
  close(): Promise<void>;
}

export interface SourceRecord extends DecodedRecord {
  readonly partition: number;
}

export interface TopicEnds {
  /** The lowest offset of each partition. */
  readonly starts: readonly number[];
  /** The end offset of each partition, fetched with a linearizable read. */
  readonly ends: readonly number[];
  /** For each partition, the offset up to which it has been compacted. */
  readonly compactedTo: readonly number[];
  /** For each partition, a number that changes with each erasure. */
  readonly lastErasures: readonly number[];
  /** Changes if the topic is deleted and recreated. */
  readonly topicEpoch: number | undefined;
  /** The minimum time that tombstones are retained, or `Infinity` without compaction. */
  readonly tombstoneMs: number;
}

export interface SourceRange {
  /** The offset to start at, indexed by partition. A partition without an element is read from its lowest offset. */
  readonly from: readonly number[];
  /** If false, the read is linearizable, and stops at the topic's current end. */
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

export interface TableSource {
  readonly topic: string;
  readonly clock: Clock;
  readonly testServer?: LinkedServer | undefined;
  warn(text: string): void;
  ends(signal: AbortSignal): Promise<TopicEnds>;
  /** Reads a range of records. Fails with `UNKNOWN_LOG` if the topic's current epoch is not `topicEpoch`. */
  records(range: SourceRange, topicEpoch: number | undefined): AsyncIterable<SourceRecord>;
}
