/**
 * Reads the compressed batches stored in a log. Such a batch may have been stored without validating its records, so
 * all its records are validated before any is returned. All readers therefore agree on whether a batch is readable.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  BATCH_OVERHEAD_BYTES,
  batchBaseOffset,
  batchCodec,
  batchEndOffset,
  isCompressed,
  ProglogError,
  RecordCursor,
} from "#base";
import type { Sharer } from "#base";
import { inflateWhole } from "./inflate.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

/**
 * Error codes which mean that the batch itself is unreadable. Other errors, such as running out of memory, may be
 * transient.
 */
const UNREADABLE: ReadonlySet<string> = new Set([
  "BATCH_TOO_LARGE",
  "CORRUPT_BATCH",
  "UNSUPPORTED_COMPRESSION",
]);

export interface InflatedBatch {
  readonly records: Uint8Array;
  /** Whether any record exceeds the size limit or header count limit that applies to appended records. */
  readonly hasOversizedRecord: boolean;
}

/**
 * Decompresses and validates a batch without blocking the event loop. If the batch is corrupt, too large or in an
 * unsupported codec, rejects with an error that satisfies `isUnreadable`. That error's details `from_offset` and
 * `to_offset` give the batch's offset range.
 */
export async function inflateBatch(
  batch: Uint8Array,
  bytesMax: number = baseLimits.readableBatchBytesMax,
  sender?: Sharer,
): Promise<InflatedBatch> {
  try {
    const block = batch.subarray(BATCH_OVERHEAD_BYTES);
    const records = await inflateWhole(block, bytesMax, batchCodec(batch), sender);
    const cursor = cursorIn(batch, records);
    let hasOversizedRecord = false;
    for (let pauseAt = records.length - limits.inflatedChunkBytes; cursor.next();) {
      hasOversizedRecord ||= cursor.isOversized;
      if (cursor.unreadBytes > pauseAt) continue;
      pauseAt = cursor.unreadBytes - limits.inflatedChunkBytes;
      await nextTurn();
    }
    return { records, hasOversizedRecord };
  } catch (caught) {
    throw isUnreadable(caught) ? withOffsets(caught, batch) : caught;
  }
}

/** Like `inflateBatch`, but returns undefined if the decompressed size exceeds `baseLimits.smallInflatedBytesMax`. */
export async function inflateSmallBatch(
  batch: Uint8Array,
  sender?: Sharer,
): Promise<InflatedBatch | undefined> {
  try {
    return await inflateBatch(batch, baseLimits.smallInflatedBytesMax, sender);
  } catch (caught) {
    if (isUnreadable(caught) && caught.code === "BATCH_TOO_LARGE") return undefined;
    throw caught;
  }
}

/**
 * Returns a cursor positioned before the batch's first record, decompressing the batch if necessary. Rejects with the
 * same errors as `inflateBatch`.
 */
export async function openBatch(batch: Uint8Array): Promise<RecordCursor> {
  return cursorIn(batch, isCompressed(batch) ? (await inflateBatch(batch)).records : undefined);
}

/**
 * Returns a cursor positioned before the batch's first record. If the batch is compressed, the caller must pass its
 * decompressed content as `records`.
 */
export function cursorIn(batch: Uint8Array, records: Uint8Array | undefined): RecordCursor {
  const cursor = new RecordCursor({ inflate: records && (() => records) });
  cursor.open(batch);
  return cursor;
}

/** Whether an error of `inflateBatch` means that the batch can never be read. */
export function isUnreadable(caught: unknown): caught is ProglogError {
  return caught instanceof ProglogError && UNREADABLE.has(caught.code);
}

function withOffsets(cause: ProglogError, batch: Uint8Array): ProglogError {
  const from = batchBaseOffset(batch);
  const to = batchEndOffset(batch);
  const offsets = to - from === 1 ? `offset ${from}` : `offsets ${from} to ${to - 1}`;
  const message =
    `${offsets} cannot be read: ${cause.message}. Continue at offset ${to}, or erase the whole ` +
    `batch: proglog cluster erase ${from} ${to} --topic <its topic> --partition <its partition>`;
  const details = { ...cause.details, from_offset: String(from), to_offset: String(to) };
  return new ProglogError(cause.code, message, { cause, details });
}
