import { createHash } from "node:crypto";
import {
  BATCH_OVERHEAD_BYTES,
  batchCodec,
  isCompressed,
  StreamingBatchCheck,
  readBatchHeader,
  RecordCursor,
  unsupportedCompression,
} from "#base";
import type { InflateInChunks } from "#base";
import * as baseLimits from "../../../base/limits.ts";

const BUFFER_BYTES = 64 * 1024;

/**
 * A digest of the keys, values and headers of a batch's records, independent of compression. Timestamps are excluded:
 * if the client sends none, the server assigns different ones to each retry. The hash is cryptographic, so that a
 * client cannot craft different records with the same digest and have them acknowledged as a duplicate.
 */
class RecordsDigest {
  readonly #hash = createHash("sha256");
  /** Collects small fields, because calling the hash for each would dominate the cost. */
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #used = 0;

  add(cursor: RecordCursor): void {
    const { bytes } = cursor;
    this.#field(bytes, cursor.keyStart, cursor.keyEnd);
    this.#field(bytes, cursor.valueStart, cursor.valueEnd);
    this.#number(cursor.headerCount);
    if (cursor.headerCount === 0) return;
    cursor.forEachHeader((keyStart, keyEnd, valueStart, valueEnd) => {
      this.#field(bytes, keyStart, keyEnd);
      this.#field(bytes, valueStart, valueEnd);
    });
  }

  end(): string {
    this.#flush();
    return this.#hash.digest("base64");
  }

  /** Writes the length and the bytes; null has the length −1. */
  #field(bytes: Uint8Array, start: number, end: number): void {
    this.#number(start < 0 ? -1 : end - start);
    if (end - start > BUFFER_BYTES) {
      this.#flush();
      this.#hash.update(bytes.subarray(start, end));
      return;
    }
    for (let at = start; at < end; at++) {
      if (this.#used === BUFFER_BYTES) this.#flush();
      this.#buffer[this.#used++] = bytes[at] as number;
    }
  }

  #number(value: number): void {
    if (this.#used + 4 > BUFFER_BYTES) this.#flush();
    this.#used = this.#buffer.writeInt32LE(value, this.#used);
  }

  #flush(): void {
    this.#hash.update(this.#buffer.subarray(0, this.#used));
    this.#used = 0;
  }
}

/** The digest of an uncompressed batch. */
export function digestOfPlain(batch: Uint8Array): string {
  const digest = new RecordsDigest();
  const cursor = new RecordCursor();
  cursor.open(batch);
  while (cursor.next()) digest.add(cursor);
  return digest.end();
}

/**
 * The digest of any batch. Compressed batches are decompressed off the event loop; `signal` aborts
 * this.
 */
export async function digestOf(
  batch: Uint8Array,
  inflate: InflateInChunks | undefined,
  signal: AbortSignal,
): Promise<string> {
  if (!isCompressed(batch)) return digestOfPlain(batch);
  const header = readBatchHeader(batch);
  const codec = batchCodec(batch);
  if (inflate === undefined) throw unsupportedCompression(codec);
  const digest = new RecordsDigest();
  const check = new StreamingBatchCheck(
    header,
    (cursor) => digest.add(cursor),
    baseLimits.largeRecordBytesMax,
  );
  await inflate(batch.subarray(BATCH_OVERHEAD_BYTES), {
    codec,
    bytesMax: baseLimits.largeBatchBytesMax,
    take: (chunk) => {
      signal.throwIfAborted();
      check.add(chunk);
    },
  });
  check.end();
  return digest.end();
}
