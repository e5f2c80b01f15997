/**
 * Reads and writes the wire format of protobuf, optimized for records on their way through the
 * server. Numbers are JavaScript numbers. Only 64-bit numbers above 2^53−1 are bigints, because a
 * rounded offset would refer to a different record.
 *
 * Source: https://protobuf.dev/programming-guides/encoding/
 */
import { isUtf8 } from "node:buffer";
import { assert, invalid, ProglogError, putUtf8, utf8Length } from "#base";

export const VARINT = 0;
export const FIXED64 = 1;
export const LENGTH_DELIMITED = 2;
export const FIXED32 = 5;

/** Up to this size, copying in a loop is faster than `subarray` and `set`. */
const LOOP_COPY_BYTES_MAX = 64;
/** Up to this length, encoding a string in a loop is faster than a native `Buffer` call. */
const LOOP_TEXT_CHARS_MAX = 16;
/** Up to this size, concatenating ASCII characters is faster than a native `Buffer` call. */
const JOINED_TEXT_BYTES_MAX = 8;
const TWO_TO_28 = 0x10000000;
/** A varint exceeds 2^53−1 if its upper part (the value shifted right by 28 bits) is at least this large. */
const UPPER_BEYOND_SAFE = 0x2000000;

function malformed(what: string): ProglogError {
  return invalid(`malformed message: ${what}`);
}

/** The tag of a field: its number and its wire type. */
export function tagOf(field: number, wireType: number): number {
  return (field << 3) | wireType;
}

/**
 * Reads the fields of one message. After each `next()`, call exactly one reader for the value, or
 * `skip()`. Malformed messages throw `INVALID_ARGUMENT`.
 */
export class ProtoReader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;
  #low = 0;
  #upper = 0;
  /** The number of the current field. */
  field = 0;
  /** The wire type of the current field. */
  wireType = 0;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#end;
  }

  /** Reads the next tag. Returns false at the end of the message. */
  next(): boolean {
    if (this.#at === this.#end) return false;
    this.#readVarint();
    // A tag has 32 bits, and field 0 does not exist.
    if (this.#upper > 15) throw malformed("a tag exceeds 32 bits");
    this.field = (this.#upper << 25) | (this.#low >>> 3);
    this.wireType = this.#low & 7;
    if (this.field === 0) throw malformed("field 0 is not a valid field number");
    return true;
  }

  /** Reads a uint64. Returns a number for values up to 2^53−1, and a bigint for larger ones. */
  uint64(): number | bigint {
    this.#expect(VARINT);
    this.#readVarint();
    if (this.#upper < UPPER_BEYOND_SAFE) return this.#upper * TWO_TO_28 + this.#low;
    return BigInt.asUintN(64, (BigInt(this.#upper) << 28n) | BigInt(this.#low));
  }

  /** A uint64 that must not exceed 2^53−1. */
  safeUint64(name: string): number {
    const value = this.uint64();
    if (typeof value === "number") return value;
    throw new ProglogError("INVALID_ARGUMENT", `${name} is above 2^53−1: ${value.toString()}`, {
      details: { field: name, value: value.toString() },
    });
  }

  /** Reads an int64. Throws `INVALID_ARGUMENT` if it is outside ±(2^53−1). */
  safeInt64(name: string): number {
    const unsigned = this.uint64();
    if (typeof unsigned === "number") return unsigned;
    const value = BigInt.asIntN(64, unsigned);
    if (value < 0n && value >= BigInt(Number.MIN_SAFE_INTEGER)) return Number(value);
    throw invalid(`${name} is not a safe integer: ${value.toString()}`);
  }

  /** Reads a uint32 or an enum. A larger value is truncated to its low 32 bits, as protobuf requires. */
  uint32(): number {
    this.#expect(VARINT);
    this.#readVarint();
    return (this.#low | ((this.#upper & 15) << 28)) >>> 0;
  }

  double(): number {
    this.#expect(FIXED64);
    this.#advance(8);
    const { buffer, byteOffset } = this.#bytes;
    return new DataView(buffer).getFloat64(byteOffset + this.#at - 8, true);
  }

  bool(): boolean {
    this.#expect(VARINT);
    this.#readVarint();
    return this.#low !== 0 || this.#upper !== 0;
  }

  /** Reads a bytes field without copying it. The result shares memory with the input. */
  bytes(): Uint8Array {
    const start = this.#enter();
    return this.#bytes.subarray(start, this.#at);
  }

  text(): string {
    const start = this.#enter();
    if (start === this.#at) return "";
    const bytes = this.#bytes;
    if (this.#at - start <= JOINED_TEXT_BYTES_MAX) {
      let text = "";
      let at = start;
      while (at < this.#at && (bytes[at] as number) < 0x80) {
        text += String.fromCharCode(bytes[at++] as number);
      }
      if (at === this.#at) return text;
    }
    // Avoid creating a `Buffer` view, which costs as much as decoding a short string.
    if (Buffer.isBuffer(bytes)) return bytes.toString("utf8", start, this.#at);
    return Buffer.from(bytes.buffer, bytes.byteOffset + start, this.#at - start).toString("utf8");
  }

  /** Like `text`, but rejects invalid UTF-8 instead of replacing it. */
  validText(): string {
    const start = this.#at;
    const text = this.text();
    // Decoding replaces invalid bytes with U+FFFD, so a string without that character is valid. This avoids calling
    // `isUtf8`, which is slow for short input.
    if (!text.includes("\uFFFD")) return text;
    this.#at = start;
    if (isUtf8(this.bytes())) return text;
    throw malformed(`field ${this.field} is not UTF-8`);
  }

  /** A reader for the values of a packed list, which have this wire type and no tags. */
  packed(wireType: number): ProtoReader {
    const reader = this.message();
    reader.field = this.field;
    reader.wireType = wireType;
    return reader;
  }

  /** A reader for an embedded message. */
  message(): ProtoReader {
    const start = this.#enter();
    return new ProtoReader(this.#bytes, start, this.#at);
  }

  /** Skips an unknown field. */
  skip(): void {
    switch (this.wireType) {
      case VARINT:
        this.#readVarint();
        return;
      case FIXED64:
        this.#advance(8);
        return;
      case LENGTH_DELIMITED:
        this.#enter();
        return;
      case FIXED32:
        this.#advance(4);
        return;
      default:
        // Groups (wire types 3 and 4) exist only in proto2.
        throw malformed(`unsupported wire type ${this.wireType}`);
    }
  }

  /** Advances past a length-delimited value, and returns the position at which its content starts. */
  #enter(): number {
    this.#expect(LENGTH_DELIMITED);
    this.#readVarint();
    if (this.#upper !== 0) throw malformed("a field extends beyond the end of the message");
    const start = this.#at;
    this.#advance(this.#low);
    return start;
  }

  #expect(wireType: number): void {
    if (this.wireType !== wireType) {
      throw malformed(`field ${this.field} has unexpected wire type ${this.wireType}`);
    }
  }

  #advance(bytes: number): void {
    if (bytes > this.#end - this.#at) throw malformed("a field is truncated");
    this.#at += bytes;
  }

  #byte(): number {
    if (this.#at === this.#end) throw malformed("a varint is truncated");
    return this.#bytes[this.#at++] as number;
  }

  /** Stores the lower 28 bits in `#low`, and the upper 36 in `#upper`. */
  #readVarint(): void {
    let byte = this.#byte();
    let low = byte & 127;
    for (let shift = 7; byte > 127 && shift < 28; shift += 7) {
      byte = this.#byte();
      low |= (byte & 127) << shift;
    }
    this.#low = low;
    this.#upper = byte > 127 ? this.#readUpper() : 0;
  }

  #readUpper(): number {
    let upper = 0;
    let scale = 1;
    // Bytes five to ten. Only one bit of the tenth byte fits into a 64-bit number.
    for (let position = 5; position <= 10; position++) {
      const byte = this.#byte();
      upper += (position === 10 ? byte & 1 : byte & 127) * scale;
      if (byte <= 127) return upper;
      scale *= 128;
    }
    throw malformed("a varint is longer than ten bytes");
  }
}

/** The size of an unsigned varint; `value` is a safe integer >= 0. */
export function varintSize(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x200000) return 3;
  if (value < 0x10000000) return 4;
  if (value < 0x800000000) return 5;
  if (value < 0x40000000000) return 6;
  if (value < 0x2000000000000) return 7;
  return 8;
}

/** The size of an int64; a negative one always takes ten bytes. */
export function int64Size(value: number): number {
  return value < 0 ? 10 : varintSize(value);
}

/** The size of a length-delimited field, including its tag. */
export function lengthDelimitedSize(field: number, length: number): number {
  return varintSize(tagOf(field, 0)) + varintSize(length) + length;
}

/** The size of a varint field, including its tag; 0 for the default value, which is not written. */
export function varintFieldSize(field: number, value: number): number {
  return value === 0 ? 0 : varintSize(tagOf(field, 0)) + int64Size(value);
}

/** The size of a varint field with explicit presence, including its tag; 0 if it is absent. */
export function presentFieldSize(field: number, value: number | undefined): number {
  return value === undefined ? 0 : varintSize(tagOf(field, 0)) + int64Size(value);
}

/** The size of a string in UTF-8 bytes. */
export function textSize(text: string): number {
  return text.length > LOOP_TEXT_CHARS_MAX ? Buffer.byteLength(text) : utf8Length(text);
}

/** Writes into a buffer whose size was computed in advance. */
export class ProtoWriter {
  readonly bytes: Buffer;
  #at = 0;

  constructor(length: number) {
    this.bytes = Buffer.allocUnsafe(length);
  }

  /** Returns the buffer, which must be completely filled. */
  finish(): Buffer {
    assert(this.#at === this.bytes.length, "the computed size is that of the written message");
    return this.bytes;
  }

  varint(value: number): void {
    let rest = value;
    while (rest > 0x7fffffff) {
      this.bytes[this.#at++] = (rest % 128) | 128;
      rest = Math.floor(rest / 128);
    }
    while (rest > 127) {
      this.bytes[this.#at++] = (rest & 127) | 128;
      rest >>>= 7;
    }
    this.bytes[this.#at++] = rest;
  }

  /** Writes a varint field even if its value is 0, as protobuf requires for a field with explicit presence. */
  presentField(field: number, value: number): void {
    this.varint(tagOf(field, VARINT));
    if (value < 0) this.#negative(value);
    else this.varint(value);
  }

  /** Writes a varint field without presence: the default value is omitted. */
  varintField(field: number, value: number): void {
    if (value !== 0) this.presentField(field, value);
  }

  doubleField(field: number, value: number): void {
    this.varint(tagOf(field, FIXED64));
    this.double(value);
  }

  double(value: number): void {
    this.#at = this.bytes.writeDoubleLE(value, this.#at);
  }

  /** Writes the tag and the length of an embedded message, or of bytes that follow. */
  open(field: number, length: number): void {
    this.varint(tagOf(field, LENGTH_DELIMITED));
    this.varint(length);
  }

  raw(bytes: Uint8Array): void {
    this.bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** Writes the bytes from `start` up to but not including `end`. */
  rawRange(bytes: Uint8Array, start: number, end: number): void {
    if (end - start > LOOP_COPY_BYTES_MAX) {
      this.raw(bytes.subarray(start, end));
      return;
    }
    for (let from = start; from < end; from++) this.bytes[this.#at++] = bytes[from] as number;
  }

  bytesField(field: number, bytes: Uint8Array): void {
    this.open(field, bytes.length);
    this.raw(bytes);
  }

  /** `size` must be `textSize(text)`. */
  textField(field: number, text: string, size: number): void {
    this.open(field, size);
    if (size > LOOP_TEXT_CHARS_MAX) this.#at += this.bytes.write(text, this.#at);
    else this.#at = putUtf8(this.bytes, this.#at, text, size);
  }

  #negative(value: number): void {
    let rest = BigInt.asUintN(64, BigInt(value));
    for (let position = 1; position < 10; position++) {
      this.bytes[this.#at++] = Number(rest & 127n) | 128;
      rest >>= 7n;
    }
    this.bytes[this.#at++] = Number(rest);
  }
}

/** Encodes a message whose fields are all bytes, strings or messages. Empty fields are written too. */
export function encodeFields(...fields: (readonly [number, Uint8Array])[]): Buffer {
  let size = 0;
  for (const [field, bytes] of fields) size += lengthDelimitedSize(field, bytes.length);
  const writer = new ProtoWriter(size);
  for (const [field, bytes] of fields) writer.bytesField(field, bytes);
  return writer.finish();
}
