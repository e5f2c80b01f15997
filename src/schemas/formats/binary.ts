/** The parts of the binary encoding that Avro and Protobuf share. */
import { isUtf8 } from "node:buffer";
import { reject } from "./format.ts";
import type { Payload } from "./format.ts";

/** Reads an unsigned 64-bit varint. Values above 2^53 are rounded. */
export function readVarint(input: Payload): number {
  const { bytes, end } = input;
  let value = 0;
  for (let scale = 1; input.at < end; scale *= 128) {
    const byte = bytes[input.at++] as number;
    if (scale === 2 ** 63 && byte > 1) reject("a number does not fit in 64 bits");
    value += (byte & 127) * scale;
    if (byte < 128) return value;
  }
  return reject("the data ends unexpectedly");
}

export function readZigzag(input: Payload): number {
  const isNegative = ((input.bytes[input.at] ?? 0) & 1) === 1;
  const value = readVarint(input);
  return isNegative ? -(value + 1) / 2 : value / 2;
}

/** Advances by `length` bytes, and returns the position at which those bytes start. */
export function skip(input: Payload, length: number): number {
  if (length < 0) reject("a length is negative");
  if (length > input.end - input.at) reject("the data ends unexpectedly");
  input.at += length;
  return input.at - length;
}

/** Up to this length, a loop is faster than calling `isUtf8`. */
const SHORT_BYTES_MAX = 128;

export function skipText(input: Payload, length: number): number {
  const start = skip(input, length);
  const { bytes, at: end } = input;
  let at = start;
  if (length <= SHORT_BYTES_MAX) while (at < end && (bytes[at] as number) < 128) at++;
  if (at < end && !isUtf8(bytes.subarray(at, end))) reject("the text is not valid UTF-8");
  return start;
}
