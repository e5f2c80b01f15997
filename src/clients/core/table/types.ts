/** The public table types, and the interface that a table needs from its client. */
import type { Clock, LinkedServer, DecodedRecord, ProglogError, ValueReader } from "#base";

export interface TableOptions {
  /**
   * The memory limit, which counts the records plus 700 bytes per key. Above it, the table stops, and its
   * methods throw `RESOURCE_EXHAUSTED`. During a reload, it also holds its previous rows.
   * @defaultValue 256 MiB
   */
  readonly bytesMax?: number | undefined;
  /**
   * Receives errors for lost connections, records without a key, invalid values, and the error that stops the table. A
   * key with an invalid value is absent.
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

/** `value` is undefined if the key was deleted, and `previous` if it is new. */
export type TableListener<Value> = (
  key: string,
  value: Value | undefined,
  previous: Value | undefined,
) => void;

/**
 * The latest value of each key in a topic, in memory. It follows all partitions until it is closed. After
 * a fatal error, its methods throw that error instead of returning partial data.
 *
 * - Keys that retention has deleted, and erased values, leave the table within a minute.
 * - After being offline for half of the topic's `delete.retention.ms`, it reloads, because it may have
 *   missed deletions.
 * - Keys are strings. A key that is not UTF-8 is found by its bytes, and listed as U+DC00 and its hex
 *   digits.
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
  /** The next offset of each partition, linearizable. */
  readonly ends: readonly number[];
  /** The end of the last compaction round in each partition. */
  readonly compactedTo: readonly number[];
  /** For each partition, a number that changes with each erasure. Always 0 from a 0.3.0 server. */
  readonly lastErasures: readonly number[];
  /** Changes if the topic is deleted and recreated. */
  readonly topicEpoch: number | undefined;
  /** The minimum time that tombstones are retained, or `Infinity` without compaction. */
  readonly tombstoneMs: number;
}

export interface SourceRange {
  /** The start offset of each partition. Partitions beyond the end of the list are read from their lowest offset. */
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
  /** Fails with `UNKNOWN_LOG` if the topic has a different epoch. */
  records(range: SourceRange, topicEpoch: number | undefined): AsyncIterable<SourceRecord>;
}
