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
 * Kafka's isolation level for a read.
 *
 * - `committed` stops at the last stable offset. It returns transaction markers, and replaces aborted batches with gap
 *   batches, which cover the same offsets but have no records.
 * - `uncommitted` stops at the high watermark, and returns all batches as they are stored.
 *
 * A read without an isolation level is like `committed`, but replaces the markers with gap batches too.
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
  /** The Raft term of the log entry that contains the marker. */
  readonly leaderEpoch: number;
  readonly timestampMs: number;
}

/** The size of a transaction marker, which is the same for commits and aborts. */
export const MARKER_BYTES: number = BATCH_OVERHEAD_BYTES + 17;
const BASE_SEQUENCE_AT = 53;
/**
 * The position of the commit/abort byte. It is the last byte of the record's 4-byte key, which starts at record byte 5.
 */
const MARKER_TYPE_AT = BATCH_OVERHEAD_BYTES + 8;

/**
 * Builds a transaction marker in Kafka's format. It is a control batch with one record:
 *
 * - key: version (i16, 0), then type (i16, 0 for abort or 1 for commit)
 * - value: version (i16, 0), then coordinator epoch (i32, always 0 here)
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

/** Returns whether a transaction marker is a commit or an abort. */
export function markerResult(marker: Uint8Array): TransactionResult {
  return marker[MARKER_TYPE_AT] === 1 ? "commit" : "abort";
}

/** Sets the batch's `transactional` attribute in place, and returns the batch. */
export function asTransactional(batch: Uint8Array): Uint8Array {
  addAttributes(batch, BATCH_ATTRIBUTES.transactional);
  return batch;
}

function addAttributes(batch: Uint8Array, attributes: number): void {
  batch[ATTRIBUTES_LOW_BYTE] = (batch[ATTRIBUTES_LOW_BYTE] as number) | attributes;
  const view = new DataView(batch.buffer, batch.byteOffset);
  view.setUint32(BATCH_CRC_START - 4, crc32c(batch, BATCH_CRC_START));
}
