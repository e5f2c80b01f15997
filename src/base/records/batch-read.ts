import { ProglogError } from "../errors.ts";
import {
  inflatedBatchBytesMax,
  readableHeadersMax,
  recordBytesMax,
  recordHeadersMax,
} from "../limits.ts";
import { getUtf8 } from "../utf8.ts";
import {
  BATCH_ATTRIBUTES,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  type BatchHeader,
  batchSizeAt,
  corrupt,
  type Inflate,
  readBatchHeader,
  type RecordHeader,
} from "./batch.ts";
import { VarintReader } from "./varint.ts";

export interface DecodedRecord {
  readonly offset: number;
  /** Milliseconds since 1970. */
  readonly timestampMs: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

export interface ReadBatchOptions {
  /** If undefined, compressed batches are rejected with `UNSUPPORTED_COMPRESSION`. */
  readonly inflate?: Inflate | undefined;
}

const NO_HEADERS: readonly RecordHeader[] = [];
const NO_BYTES: Uint8Array = new Uint8Array(0);

/**
 * Iterates over the records of a batch without allocating. After each `next()`, the cursor's fields give the positions
 * of the current record's parts in `bytes`. For a compressed batch, `bytes` holds the decompressed data.
 *
 * The cursor never reads outside the batch, and throws `CORRUPT_BATCH` if a record's content does not match its length
 * field. It does not verify the checksum; `validateBatch` does.
 *
 * Removing records from a batch does not shrink its offset range. So a batch can have gaps in its offsets, or no
 * records at all.
 */
export class RecordCursor {
  /** The bytes to which the positions refer. */
  bytes: Uint8Array = NO_BYTES;
  offset = -1;
  timestampMs = 0;
  /** −1 if the key is null. */
  keyStart = -1;
  keyEnd = -1;
  /** −1 if the value is null. */
  valueStart = -1;
  valueEnd = -1;
  headersStart = 0;
  headerCount = 0;
  /** The start of the current record's key, including its length prefix. The value and headers follow it. */
  contentStart = 0;

  readonly #options: ReadBatchOptions;
  readonly #reader = new VarintReader(NO_BYTES, 0, 0);
  #memory: ArrayBufferLike = NO_BYTES.buffer;
  #memoryStart = 0;
  #baseOffset = 0;
  #baseTimestamp = 0;
  #appendTimestamp = NaN;
  #recordCount = 0;
  #lastOffsetDelta = 0;
  /** The zero-based index, within the batch, of the next record to read. */
  #ordinal = 0;
  /** The lowest offset delta that the next record can have. */
  #lowestDelta = 0;

  constructor(options: ReadBatchOptions = {}) {
    this.#options = options;
  }

  /** Opens the batch at the start of `bytes`, before its first record. */
  open(bytes: Uint8Array): BatchHeader {
    const end = batchSizeAt(bytes, 0);
    const header = readBatchHeader(bytes);
    const codec = header.attributes & BATCH_ATTRIBUTES.codecMask;
    const reader = this.#reader;
    if (codec === BATCH_CODEC.none) {
      reader.bytes = bytes;
      reader.at = BATCH_OVERHEAD_BYTES;
      reader.end = end;
    } else {
      reader.bytes = inflate(bytes.subarray(BATCH_OVERHEAD_BYTES, end), codec, this.#options);
      reader.at = 0;
      reader.end = reader.bytes.length;
    }
    this.#begin(header);
    return header;
  }

  /** Starts reading a batch whose record data arrives in chunks. Pass each chunk to `continueIn`. */
  openInChunks(header: BatchHeader): void {
    this.continueIn(NO_BYTES);
    this.#begin(header);
  }

  /**
   * Supplies the next chunk of record data. `bytes` must start at a record boundary, but may end in the middle of a
   * record. Call `next` only if at least `nextRecordBytes` bytes are unread, or if this is the last chunk.
   */
  continueIn(bytes: Uint8Array): void {
    const reader = this.#reader;
    reader.bytes = bytes;
    reader.at = 0;
    reader.end = bytes.length;
    this.#useMemory();
  }

  /** The number of bytes after the current record. */
  get unreadBytes(): number {
    return this.#reader.end - this.#reader.at;
  }

  /** The position after the current record. */
  get contentEnd(): number {
    return this.#reader.at;
  }

  /** The size of the current record's key, value and headers, with the length fields of the headers. */
  get contentBytes(): number {
    const keyAndValue = this.keyEnd - this.keyStart + (this.valueEnd - this.valueStart);
    return keyAndValue + (this.#reader.at - this.headersStart);
  }

  /**
   * Whether the current record may exceed the default size or header count limit for an append. The size check is
   * conservative, because `contentBytes` includes the headers' length fields.
   */
  get isOversized(): boolean {
    return this.contentBytes > recordBytesMax || this.headerCount > recordHeadersMax;
  }

  /**
   * Peeks at the next record's length field, and returns the record's total size, including that field. Returns NaN if
   * the field is invalid or truncated.
   */
  get nextRecordBytes(): number {
    const reader = this.#reader;
    const start = reader.at;
    const length = reader.read();
    const size = reader.at + length - start;
    reader.at = start;
    return length >= 0 ? size : NaN;
  }

  #useMemory(): void {
    const { bytes } = this.#reader;
    this.bytes = bytes;
    this.#memory = bytes.buffer;
    this.#memoryStart = bytes.byteOffset;
  }

  #begin(header: BatchHeader): void {
    this.#useMemory();
    this.#baseOffset = header.baseOffset;
    this.#baseTimestamp = header.baseTimestamp;
    const appendTime = (header.attributes & BATCH_ATTRIBUTES.logAppendTime) !== 0;
    this.#appendTimestamp = appendTime ? header.maxTimestamp : NaN;
    const { recordCount, lastOffsetDelta } = header;
    if (lastOffsetDelta < 0 || recordCount < 0 || recordCount > lastOffsetDelta + 1) {
      throw corrupt(
        `a batch has ${recordCount} records, but the last offset delta is ${lastOffsetDelta}`,
      );
    }
    this.#recordCount = recordCount;
    this.#lastOffsetDelta = lastOffsetDelta;
    this.#ordinal = 0;
    this.#lowestDelta = 0;
  }

  /** Moves to the next record. Returns false after the last one. */
  next(): boolean {
    const reader = this.#reader;
    if (this.#ordinal >= this.#recordCount) {
      if (reader.at !== reader.end) {
        throw corrupt("a batch has additional bytes after its last record");
      }
      return false;
    }
    if (reader.at === reader.end) {
      throw corrupt(
        `a batch has ${this.#ordinal} records, but its header says ${this.#recordCount}`,
      );
    }
    const length = reader.read();
    const end = reader.at + length;
    // `!(a <= b)` instead of `a > b`, because an invalid varint is NaN.
    if (!(length >= 0 && end <= reader.end)) throw this.#broken("length");
    reader.at += 1; // attributes of a record: none are defined
    const timestampDelta = reader.read();
    const offsetDelta = reader.read();
    // Offset deltas must increase, and must not exceed the last delta in the batch header. If no records were removed
    // from the batch, the only valid sequence is therefore 0, 1, 2, …
    if (!(offsetDelta >= this.#lowestDelta && offsetDelta <= this.#lastOffsetDelta)) {
      throw this.#broken("offset delta");
    }
    this.#readKeyAndValue(end);
    this.#skipHeaders(end);
    const timestamp = this.#baseTimestamp + timestampDelta;
    if (!Number.isSafeInteger(timestamp)) throw this.#broken("time");
    this.timestampMs = Number.isNaN(this.#appendTimestamp) ? timestamp : this.#appendTimestamp;
    this.offset = this.#baseOffset + offsetDelta;
    this.#ordinal += 1;
    this.#lowestDelta = offsetDelta + 1;
    return true;
  }

  /** Skips the records below `offset`, mostly without parsing them. */
  skipTo(offset: number): void {
    const delta = offset - this.#baseOffset;
    const gaps = this.#lastOffsetDelta + 1 - this.#recordCount;
    // The record at index i has an offset delta between i and i + `gaps`. So all records before index `delta - gaps`
    // are below the target offset, and can be skipped without reading their deltas.
    const ordinal = Math.min(delta - gaps, this.#recordCount);
    while (this.#ordinal < ordinal) this.#skip();
    if (gaps === 0) return;
    while (this.#ordinal < this.#recordCount && this.#nextDelta() < delta) this.#skip();
  }

  #skip(): void {
    const reader = this.#reader;
    const length = reader.read();
    if (!(length >= 0 && reader.at + length <= reader.end)) throw this.#broken("length");
    reader.at += length;
    this.#ordinal += 1;
    this.#lowestDelta += 1;
  }

  /** The offset delta of the next record; NaN if the record is damaged. */
  #nextDelta(): number {
    const reader = this.#reader;
    const start = reader.at;
    reader.read(); // length
    reader.at += 1; // attributes
    reader.read(); // timestamp delta
    const delta = reader.read();
    reader.at = start;
    return delta;
  }

  /** Returns the current record. Its key, value and header values share memory with `bytes`; they are not copied. */
  record(): DecodedRecord {
    const { offset, timestampMs } = this;
    return { offset, timestampMs, key: this.key(), value: this.value(), headers: this.headers() };
  }

  /** The key of the current record, as a view. */
  key(): Uint8Array | null {
    return this.keyStart < 0 ? null : this.#view(this.keyStart, this.keyEnd);
  }

  /** The value of the current record, as a view. */
  value(): Uint8Array | null {
    return this.valueStart < 0 ? null : this.#view(this.valueStart, this.valueEnd);
  }

  headers(): readonly RecordHeader[] {
    if (this.headerCount === 0) return NO_HEADERS;
    const headers: RecordHeader[] = [];
    this.forEachHeader((keyStart, keyEnd, valueStart, valueEnd) => {
      headers.push({
        key: getUtf8(this.bytes, keyStart, keyEnd),
        value: valueStart < 0 ? null : this.#view(valueStart, valueEnd),
      });
    });
    return headers;
  }

  /** Visits the positions of the current record's headers. `valueStart` is −1 for null. */
  forEachHeader(
    visit: (keyStart: number, keyEnd: number, valueStart: number, valueEnd: number) => void,
  ): void {
    const reader = new VarintReader(this.bytes, this.headersStart, this.bytes.length);
    for (let i = 0; i < this.headerCount; i++) {
      const keyLength = reader.read();
      const keyStart = reader.at;
      reader.at += keyLength;
      const valueLength = reader.read();
      const valueStart = reader.at;
      if (valueLength < 0) {
        visit(keyStart, keyStart + keyLength, -1, -1);
        continue;
      }
      reader.at += valueLength;
      visit(keyStart, keyStart + keyLength, valueStart, reader.at);
    }
  }

  /** Returns a range of `bytes` without copying. This is twice as fast as `subarray`, and never returns a `Buffer`. */
  #view(start: number, end: number): Uint8Array {
    return new Uint8Array(this.#memory, this.#memoryStart + start, end - start);
  }

  #readKeyAndValue(end: number): void {
    const reader = this.#reader;
    this.contentStart = reader.at;
    const keyLength = reader.read();
    if (!(keyLength >= -1)) throw this.#broken("key");
    this.keyStart = keyLength < 0 ? -1 : reader.at;
    if (keyLength > 0) reader.at += keyLength;
    this.keyEnd = keyLength < 0 ? -1 : reader.at;
    const valueLength = reader.at <= end ? reader.read() : NaN;
    if (!(valueLength >= -1)) throw this.#broken("value");
    this.valueStart = valueLength < 0 ? -1 : reader.at;
    if (valueLength > 0) reader.at += valueLength;
    this.valueEnd = valueLength < 0 ? -1 : reader.at;
  }

  #skipHeaders(end: number): void {
    const reader = this.#reader;
    const count = reader.at < end ? reader.read() : NaN;
    // Each header takes at least two bytes. Reject a count that cannot fit into the remaining bytes, so that a corrupt
    // count cannot cause a long loop.
    if (!(count >= 0 && 2 * count <= end - reader.at)) throw this.#broken("header count");
    if (count > readableHeadersMax) {
      const message = `a record has ${count} headers; at most ${readableHeadersMax} can be read`;
      throw new ProglogError("BATCH_TOO_LARGE", message);
    }
    this.headerCount = count;
    this.headersStart = reader.at;
    for (let i = 0; i < count; i++) {
      const keyLength = reader.at < end ? reader.read() : NaN;
      if (!(keyLength >= 0 && reader.at + keyLength < end)) throw this.#broken("header");
      reader.at += keyLength;
      const valueLength = reader.read();
      if (!(valueLength >= -1 && reader.at + valueLength <= end)) throw this.#broken("header");
      if (valueLength > 0) reader.at += valueLength;
    }
    if (reader.at !== end) throw this.#broken("length");
  }

  #broken(what: string): ProglogError {
    return corrupt(`record ${this.#ordinal} of a batch has an invalid ${what}`);
  }
}

/**
 * Decodes all records of a batch. Keys and values are views of `bytes` or of the decompressed
 * bytes.
 */
export function decodeBatch(bytes: Uint8Array, options: ReadBatchOptions = {}): DecodedRecord[] {
  const records: DecodedRecord[] = [];
  const cursor = new RecordCursor(options);
  cursor.open(bytes);
  while (cursor.next()) records.push(cursor.record());
  return records;
}

export function unsupportedCompression(codec: number): ProglogError {
  const name = Object.entries(BATCH_CODEC).find(([, number]) => number === codec)?.[0];
  return new ProglogError(
    "UNSUPPORTED_COMPRESSION",
    `a batch is compressed with ${name ?? `codec ${codec}`}, which is not supported`,
  );
}

function inflate(block: Uint8Array, codec: number, options: ReadBatchOptions): Uint8Array {
  if (options.inflate === undefined) throw unsupportedCompression(codec);
  try {
    return options.inflate(block, inflatedBatchBytesMax, codec);
  } catch (caught) {
    if (caught instanceof ProglogError) throw caught;
    throw new ProglogError("CORRUPT_BATCH", "a batch contains invalid compressed data", {
      cause: caught,
    });
  }
}
