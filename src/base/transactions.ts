/** Transaction markers, batch attributes and isolation levels. */
import type { ProducerIdentity } from "./records/append.ts";
import { encodeBatch } from "./records/batch-write.ts";
import {
  ATTRIBUTES_LOW_BYTE,
  BATCH_ATTRIBUTES,
  BATCH_CRC_START,
  BATCH_OVERHEAD_BYTES,
} from "./records/batch.ts";
import { crc32c } from "./checksums/crc32c.ts";

export type TransactionResult = "abort" | "commit";

/**
 * One of Kafka's two views of a partition. A read without one is like `committed`, but it gets gap
 * batches for markers too.
 *
 * - `committed` ends at the stable offset. It has the markers, and gap batches for aborted batches.
 * - `uncommitted` ends at the high watermark, and has all batches as they are stored.
 */
export type Isolation = "committed" | "uncommitted";

/** Whether a batch was written in a transaction, or is the marker of one. */
export function isTransactionalBatch(batch: Uint8Array): boolean {
  return ((batch[ATTRIBUTES_LOW_BYTE] as number) & BATCH_ATTRIBUTES.transactional) !== 0;
}

/** Whether a batch is a control batch, which marks the end of a transaction in a partition. */
export function isMarkerBatch(batch: Uint8Array): boolean {
  return ((batch[ATTRIBUTES_LOW_BYTE] as number) & BATCH_ATTRIBUTES.control) !== 0;
}

export interface MarkerOptions {
  readonly result: TransactionResult;
  readonly producer: ProducerIdentity;
  readonly offset: number;
  /** The term of the entry. */
  readonly leaderEpoch: number;
  readonly timestampMs: number;
}

/** The size of every marker. */
export const MARKER_BYTES: number = BATCH_OVERHEAD_BYTES + 17;
const BASE_SEQUENCE_AT = 53;
/** The last byte of the key, which follows five fields of one byte. */
const MARKER_TYPE_AT = BATCH_OVERHEAD_BYTES + 8;

/**
 * A marker as Kafka writes it. Its one record has the key version i16 (0) · type i16 (0 abort, 1
 * commit), and the value version i16 (0) · epoch of the coordinator i32, which is 0 here.
 */
export function markerBatch(options: MarkerOptions): Uint8Array {
  const { result, producer, offset, leaderEpoch, timestampMs } = options;
  const key = Uint8Array.of(0, 0, 0, result === "commit" ? 1 : 0);
  const batch = encodeBatch([{ key, value: new Uint8Array(6) }], {
    stamp: { id: producer.id, epoch: producer.epoch, sequence: 0 },
    baseOffset: offset,
    leaderEpoch,
    nowMs: timestampMs,
  });
  new DataView(batch.buffer, batch.byteOffset).setInt32(BASE_SEQUENCE_AT, -1);
  addAttributes(batch, BATCH_ATTRIBUTES.transactional | BATCH_ATTRIBUTES.control);
  return batch;
}

/** The result that a marker states. */
export function markerResult(marker: Uint8Array): TransactionResult {
  return marker[MARKER_TYPE_AT] === 1 ? "commit" : "abort";
}

/** Sets the bit of a transaction in a batch, in place, and returns the batch. */
export function asTransactional(batch: Uint8Array): Uint8Array {
  addAttributes(batch, BATCH_ATTRIBUTES.transactional);
  return batch;
}

function addAttributes(batch: Uint8Array, attributes: number): void {
  batch[ATTRIBUTES_LOW_BYTE] = (batch[ATTRIBUTES_LOW_BYTE] as number) | attributes;
  const view = new DataView(batch.buffer, batch.byteOffset);
  view.setUint32(BATCH_CRC_START - 4, crc32c(batch, BATCH_CRC_START));
}
