import { concatBytes } from "../bytes.ts";
import { invalid, ProglogError } from "../errors.ts";
import { batchRecordsMax, recordBytesMax, recordHeadersMax } from "../limits.ts";
import { isUtf8 } from "../utf8.ts";
import { RecordCursor } from "./batch-read.ts";
import type { ReadBatchOptions } from "./batch-read.ts";
import { correctNewestTime } from "./batch-time.ts";
import {
  BATCH_ATTRIBUTES,
  BATCH_CRC_START,
  BATCH_MAGIC,
  BATCH_PREFIX_BYTES,
  batchLimitOf,
  batchTooLarge,
  corrupt,
  isEmptiedBatch,
  readBatchHeader,
  recordTooLarge,
  tooManyHeaders,
} from "./batch.ts";
import type { BatchHeader } from "./batch.ts";
import { crc32c } from "../checksums/crc32c.ts";

/**
 * Checks that `bytes` are exactly one valid batch: length, magic, CRC-32C, attributes, counts,
 * deltas 0…n−1, complete records, and sizes within the limits. Throws `CORRUPT_BATCH`,
 * `UNSUPPORTED_COMPRESSION`, `BATCH_TOO_LARGE`, `RECORD_TOO_LARGE` or `INVALID_ARGUMENT`. Base
 * offset and leader epoch are not checked, because the leader overwrites them.
 */
export function validateBatch(bytes: Uint8Array, options: ReadBatchOptions = {}): BatchHeader {
  const header = validateBatchHeader(bytes);
  const cursor = new RecordCursor(options);
  cursor.open(bytes);
  while (cursor.next()) checkRecordAt(cursor, recordBytesMax);
  return header;
}

/** Validates an uncompressed batch like `validateBatch`, and corrects its `maxTimestamp`. */
export function admitBatch(
  bytes: Uint8Array,
  isTransactional = false,
  recordLimit: number = recordBytesMax,
): BatchHeader {
  const header = validateBatchHeader(bytes, isTransactional, recordLimit);
  const cursor = new RecordCursor();
  cursor.open(bytes);
  let newestMs = -Infinity;
  while (cursor.next()) {
    checkRecordAt(cursor, recordLimit);
    if (cursor.timestampMs > newestMs) newestMs = cursor.timestampMs;
  }
  correctNewestTime(bytes, header, newestMs);
  return header;
}

/**
 * Runs the checks of `validateBatch` that do not parse the records, so the batch need not be decompressed. The batch's
 * `transactional` attribute must equal `isTransactional`.
 */
export function validateBatchHeader(
  bytes: Uint8Array,
  isTransactional = false,
  recordLimit: number = recordBytesMax,
): BatchHeader {
  const bytesMax = batchLimitOf(recordLimit);
  if (bytes.length > bytesMax) throw batchTooLarge(bytes.length, bytesMax);
  const header = readBatchHeader(bytes);
  checkEnvelope(bytes, header);
  checkAttributes(header.attributes, isTransactional);
  checkCounts(header);
  checkNumbers(header);
  // The log would mistake a header-only batch for one whose records were removed.
  if (isEmptiedBatch(bytes)) throw corrupt("a batch does not contain any data after its header");
  return header;
}

function checkEnvelope(bytes: Uint8Array, header: BatchHeader): void {
  const size = BATCH_PREFIX_BYTES + header.batchLength;
  if (size !== bytes.length) {
    throw corrupt(`a batch is ${bytes.length} bytes long, but its header says ${size}`);
  }
  if (header.magic !== BATCH_MAGIC) {
    throw corrupt(`a batch has magic ${header.magic}; only ${BATCH_MAGIC} is supported`);
  }
  checkBatchChecksum(bytes, header);
}

/** Throws `CORRUPT_BATCH` if the checksum of a batch is wrong. */
export function checkBatchChecksum(bytes: Uint8Array, header: BatchHeader): void {
  const crc = crc32c(bytes, BATCH_CRC_START);
  if (crc === header.crc) return;
  throw corrupt(`a batch has the wrong checksum: ${hex(crc)} instead of ${hex(header.crc)}`);
}

function checkAttributes(attributes: number, isTransactional: boolean): void {
  if (((attributes & BATCH_ATTRIBUTES.transactional) !== 0) !== isTransactional) {
    throw invalid(
      isTransactional
        ? "a batch in a transaction must have the transactional attribute"
        : "a batch is transactional; only Kafka producers with a transactional id can write such batches",
    );
  }
  if ((attributes & BATCH_ATTRIBUTES.control) !== 0) {
    throw invalid("clients cannot write control batches");
  }
  if ((attributes & ~BATCH_ATTRIBUTES.knownMask) !== 0) {
    throw invalid(`a batch has unknown attributes (${hex(attributes & 0xffff)})`);
  }
}

function checkCounts(header: BatchHeader): void {
  const { recordCount, lastOffsetDelta } = header;
  if (recordCount < 1) {
    throw invalid(`a batch has ${recordCount} records; at least one is required`);
  }
  if (recordCount !== lastOffsetDelta + 1) {
    throw corrupt(
      `a batch has ${recordCount} records, but the last offset delta is ${lastOffsetDelta}`,
    );
  }
  if (recordCount > batchRecordsMax) {
    throw new ProglogError(
      "BATCH_TOO_LARGE",
      `a batch has ${recordCount} records; at most ${batchRecordsMax} are allowed`,
    );
  }
}

/** Checks that the timestamps and the producer id are safe integers, and that the producer stamp is valid. */
function checkNumbers(header: BatchHeader): void {
  const { baseTimestamp, maxTimestamp, producerId, producerEpoch, baseSequence } = header;
  if (!Number.isSafeInteger(baseTimestamp) || !Number.isSafeInteger(maxTimestamp)) {
    throw invalid("a batch has a timestamp outside ±2^53 milliseconds");
  }
  const stamped = producerId >= 0;
  if (stamped ? producerEpoch < 0 || baseSequence < 0 : producerId !== -1) {
    throw invalid(
      `a batch has invalid producer metadata (id ${producerId}, epoch ${producerEpoch}, sequence ${baseSequence})`,
    );
  }
  if (!Number.isSafeInteger(producerId)) throw invalid("a batch has a producer id beyond 2^53");
}

/** Checks the headers and the size of the cursor's current record. */
function checkRecordAt(cursor: RecordCursor, bytesMax: number): void {
  // For a null key or value, both positions are −1.
  let size = cursor.keyEnd - cursor.keyStart + (cursor.valueEnd - cursor.valueStart);
  if (cursor.headerCount > 0) size += checkHeaders(cursor);
  if (size > bytesMax) throw recordTooLarge(size, bytesMax);
}

/** Checks the headers of the current record and returns their size in bytes. */
function checkHeaders(cursor: RecordCursor): number {
  if (cursor.headerCount > recordHeadersMax) {
    throw tooManyHeaders(cursor.headerCount);
  }
  let size = 0;
  cursor.forEachHeader((keyStart, keyEnd, valueStart, valueEnd) => {
    if (!isUtf8(cursor.bytes, keyStart, keyEnd)) throw invalid("a header's key is not UTF-8");
    size += keyEnd - keyStart + (valueEnd - valueStart);
  });
  return size;
}

function hex(value: number): string {
  return `0x${value.toString(16)}`;
}

const VARINT_BYTES_MAX = 10;
/**
 * An upper bound on a record's encoding overhead: two length prefixes per header, plus the record's own lengths,
 * attributes and deltas.
 */
const RECORD_OVERHEAD_BYTES_MAX = VARINT_BYTES_MAX * (2 * recordHeadersMax + 8);

/**
 * Validates a compressed batch's records during decompression, like `validateBatch`. It holds only one record and one
 * chunk in memory, and an invalid record stops the decompression early.
 */
export class StreamingBatchCheck {
  readonly #cursor: RecordCursor = new RecordCursor();
  readonly #visit: (cursor: RecordCursor) => void;
  readonly #recordLimit: number;
  /** The buffered chunks of a record that has not been received completely yet. */
  #parts: Uint8Array[] = [];
  /** The number of bytes received so far, counted from the start of the first record that is not validated yet. */
  #bytes = 0;
  /** The value that `#bytes` must reach before validation can continue. */
  #neededBytes: number = VARINT_BYTES_MAX;

  /**
   * `header` must have been accepted by `validateBatchHeader`. `visit` is called for each validated
   * record.
   */
  constructor(
    header: BatchHeader,
    visit: (cursor: RecordCursor) => void = () => undefined,
    recordLimit: number = recordBytesMax,
  ) {
    this.#recordLimit = recordLimit;
    this.#visit = visit;
    this.#cursor.openInChunks(header);
  }

  /** Validates all records that end in this chunk. Throws the same errors as `validateBatch`. */
  add(chunk: Uint8Array): void {
    this.#bytes += chunk.length;
    // An oversized record's bytes are counted but not kept. It is not rejected yet, because it may turn out to be
    // truncated, which is a different error.
    if (!this.#isTooLarge) this.#parts.push(chunk);
    if (this.#bytes < this.#neededBytes) return;
    if (this.#isTooLarge) throw recordTooLarge(this.#neededBytes, this.#recordLimit);
    this.#readOn();
  }

  /**
   * Validates the remaining bytes after the last chunk. Throws `CORRUPT_BATCH` for missing records or trailing bytes.
   */
  end(): void {
    const cursor = this.#cursor;
    cursor.continueIn(joined(this.#parts));
    while (cursor.next()) this.#checkAndVisit();
  }

  get #isTooLarge(): boolean {
    return this.#neededBytes > this.#recordLimit + RECORD_OVERHEAD_BYTES_MAX;
  }

  #checkAndVisit(): void {
    checkRecordAt(this.#cursor, this.#recordLimit);
    this.#visit(this.#cursor);
  }

  #readOn(): void {
    const cursor = this.#cursor;
    const bytes = joined(this.#parts);
    cursor.continueIn(bytes);
    this.#neededBytes = VARINT_BYTES_MAX;
    while (cursor.unreadBytes >= VARINT_BYTES_MAX) {
      const size = cursor.nextRecordBytes;
      if (size > cursor.unreadBytes) {
        this.#neededBytes = size;
        break;
      }
      // `next` throws for an invalid length, and for bytes after the last record.
      if (cursor.next()) this.#checkAndVisit();
    }
    this.#bytes = cursor.unreadBytes;
    this.#parts = [bytes.subarray(bytes.length - this.#bytes)];
  }
}

/** Concatenates the parts. A single part is returned without copying. */
function joined(parts: readonly Uint8Array[]): Uint8Array {
  const [first] = parts;
  return parts.length === 1 && first !== undefined ? first : concatBytes(parts);
}
