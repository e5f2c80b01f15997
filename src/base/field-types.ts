/**
 * The hand-written types of message fields whose application type differs from their wire type. `gen/messages.ts`
 * imports them, so they must not depend on generated types.
 */
import type { ProglogError } from "./errors.ts";
import type { RecordHeader } from "./records/batch.ts";

/**
 * A record to append. Only `value` is required. `Bytes` is the type of keys and values: the client
 * accepts `string | Uint8Array` and stores strings as UTF-8.
 */
export interface RecordInput<Bytes = Uint8Array> {
  /** Null is stored as null, which is different from an empty value. */
  readonly value: Bytes | null;
  readonly key?: Bytes | null | undefined;
  /** A list of `{ key, value }`. The same key may occur several times. */
  readonly headers?: readonly RecordHeader<Bytes>[] | undefined;
  /** Milliseconds since 1970. If undefined or 0, the server's clock is used. */
  readonly timestampMs?: number | undefined;
}

/** A position in a partition: its start or end, an offset, or the first record since a time. */
export type GroupPosition = "start" | "end" | number | Date;

/** The position at which a new consumer group starts reading. An array gives one start offset per partition. */
export type ConsumerStart = "start" | "end" | Date | readonly number[];

/** The options by which a handler delays an output record, or cancels a delayed record. */
export interface Delay {
  /** The delayed record's id. A pending record with the same id is replaced. By default, a new id is generated. */
  readonly id?: string | undefined;
  /** How long from now until the record is due. */
  readonly delayMs?: number | undefined;
  /** When the record is due, in milliseconds since 1970. */
  readonly atMs?: number | undefined;
  /** Drops the output while the newest job with this id is unfinished. It needs no delay. */
  readonly jobId?: string | undefined;
  /** With `jobId`: replaces that job, unless it is running. */
  readonly replace?: boolean | undefined;
  readonly tenant?: string | undefined;
  /** Removes the pending record with `id`. */
  readonly cancel?: boolean | undefined;
}

/**
 * A record that a consumer's handler produces. One log entry both appends this output and marks the input record as
 * finished, so the output is appended exactly once.
 */
export interface WorkOutput {
  readonly topic: string;
  /** The partition to append to. By default it is chosen by the record's key, or arbitrarily if there is no key. */
  readonly partition?: number | undefined;
  /** Whether the client assumed that the topic has priorities when it chose the partition. The leader checks that. */
  readonly assumesPriorities?: boolean | undefined;
  readonly record: RecordInput;
  /** Delays the output. If `delay.cancel` is set, a pending record is cancelled instead, and `record` is ignored. */
  readonly delay?: Delay | undefined;
}

export interface LeasedRecord {
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

/**
 * Tells a worker that the leader could not apply one of its results as reported. The worker no longer has the lease.
 */
export interface WorkRefusal {
  readonly lease: string;
  /**
   * `LEASE_LOST`, or the error that prevented one of the handler's outputs from being appended. In the second case, the
   * attempt to process the input record counts as failed.
   */
  readonly error: ProglogError;
}
