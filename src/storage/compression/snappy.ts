/**
 * Decodes the two Snappy formats that Kafka clients send. The first is a single raw block (google/snappy,
 * `format_description.txt`). The second is a snappy-java stream: a magic number, two 4-byte version fields, and then
 * raw blocks, each prefixed with a 4-byte big-endian length. Several such streams may be concatenated.
 */
import { damaged } from "./failures.ts";
import { BLOCKS_PER_STEP, inSteps } from "./lz-output.ts";
import type { LzInput, LzOutput } from "./lz-output.ts";

/** The magic number of a snappy-java stream, `\x82SNAPPY\0`. No valid raw Snappy block starts with these bytes. */
const XERIAL_MAGIC = [0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0] as const;
const XERIAL_HEAD_BYTES = 16;

export function* decodeSnappy(
  block: Uint8Array,
  output: LzOutput,
): Generator<void, void, undefined> {
  if (!hasMagic(block, 0)) {
    yield* decodeRaw({ bytes: block, at: 0, end: block.length }, output);
    return;
  }
  const view = new DataView(block.buffer, block.byteOffset, block.length);
  let blocks = 0;
  for (let at = 0; at < block.length;) {
    if (++blocks % BLOCKS_PER_STEP === 0) yield;
    if (hasMagic(block, at)) {
      at += XERIAL_HEAD_BYTES;
      if (at > block.length) throw damaged("snappy");
      continue;
    }
    const start = at + 4;
    const end = start <= block.length ? start + view.getUint32(at) : Infinity;
    if (end > block.length) throw damaged("snappy");
    yield* decodeRaw({ bytes: block, at: start, end }, output);
    at = end;
  }
}

function hasMagic(block: Uint8Array, start: number): boolean {
  return XERIAL_MAGIC.every((byte, at) => block[start + at] === byte);
}

function* decodeRaw(input: LzInput, output: LzOutput): Generator<void, void, undefined> {
  const endLength = output.length + readLength(input);
  output.reserve(endLength - output.length);
  yield* inSteps(input, output, readElements);
  if (output.length !== endLength) throw damaged("snappy");
}

/** Reads the size of the decompressed block, a varint of 32 bits. */
function readLength(input: LzInput): number {
  let length = 0;
  for (let scale = 1; scale <= 2 ** 28 && input.at < input.end; scale *= 128) {
    const byte = input.bytes[input.at++] as number;
    length += (byte & 127) * scale;
    if (byte < 128) return length;
  }
  throw damaged("snappy");
}

function readElements(input: LzInput, output: LzOutput, untilLength: number): void {
  const { bytes, end } = input;
  let { at } = input;
  while (at < end && output.length < untilLength) {
    const tag = bytes[at++] as number;
    const kind = tag & 3;
    if (kind === 0) {
      let length = (tag >>> 2) + 1;
      if (length > 60) {
        const lengthBytes = length - 60;
        length = littleEndian(bytes, at, lengthBytes) + 1;
        at += lengthBytes;
      }
      if (at + length > end) throw damaged("snappy");
      output.append(bytes, at, length);
      at += length;
      continue;
    }
    let length = (tag >>> 2) + 1;
    let distance: number;
    if (kind === 1) {
      length = ((tag >>> 2) & 7) + 4;
      distance = ((tag >>> 5) << 8) | (bytes[at] as number);
      at += 1;
    } else {
      const distanceBytes = kind === 2 ? 2 : 4;
      distance = littleEndian(bytes, at, distanceBytes);
      at += distanceBytes;
    }
    if (at > end || !output.repeat(distance, length)) throw damaged("snappy");
  }
  input.at = at;
}

/** Bytes after the end of the array count as 0; the caller checks the position. */
function littleEndian(bytes: Uint8Array, at: number, count: number): number {
  let value = 0;
  for (let i = count - 1; i >= 0; i--) value = value * 256 + (bytes[at + i] ?? 0);
  return value;
}
