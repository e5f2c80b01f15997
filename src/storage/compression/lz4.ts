/**
 * lz4 frames (lz4, `lz4_Frame_format.md` and `lz4_Block_format.md`). Their checksums are not
 * verified, because the CRC-32C of the batch covers the compressed bytes.
 */
import { damaged } from "./failures.ts";
import { BLOCKS_PER_STEP, inSteps } from "./lz-output.ts";
import type { LzInput, LzOutput } from "./lz-output.ts";
import { afterSkippableFrames } from "./skippable-frames.ts";

const MAGIC = 0x184d2204;
const VERSION = 1;
/** Bits of the first byte after the magic. */
const FLAGS = { blockChecksums: 0x10, contentSize: 0x08, contentChecksum: 0x04, dictionary: 0x01 };
/** If this bit is set in a block's size field, the block is stored uncompressed. */
const PLAIN_BLOCK = 0x80000000;
const CHECKSUM_BYTES = 4;
/** The minimum match length. */
const REPEATED_BYTES_MIN = 4;

export function* decodeLz4(block: Uint8Array, output: LzOutput): Generator<void, void, undefined> {
  const view = new DataView(block.buffer, block.byteOffset, block.length);
  const sizeAt = (at: number): number => {
    if (at + 4 > block.length) throw damaged("lz4");
    return view.getUint32(at, true);
  };
  let blocks = 0;
  let at = afterSkippableFrames(view, 0);
  do {
    if (++blocks % BLOCKS_PER_STEP === 0) yield;
    const flags = block[at + 4] ?? 0;
    const isKnown = sizeAt(at) === MAGIC && flags >>> 6 === VERSION;
    // Reject frames that need a compression dictionary, because Kafka does not use dictionaries.
    if (!isKnown || (flags & FLAGS.dictionary) !== 0) throw damaged("lz4");
    // Skip the frame header: magic number, flags and block size (6 bytes), optional content size, and checksum.
    at += 6 + ((flags & FLAGS.contentSize) === 0 ? 0 : 8) + 1;
    const checksumBytes = (flags & FLAGS.blockChecksums) === 0 ? 0 : CHECKSUM_BYTES;
    for (let size = sizeAt(at); size !== 0; size = sizeAt(at)) {
      if (++blocks % BLOCKS_PER_STEP === 0) yield;
      const start = at + 4;
      const end = start + (size & ~PLAIN_BLOCK);
      if (end > block.length) throw damaged("lz4");
      // All blocks share one output, so matches in linked blocks can refer to earlier blocks.
      if (size >= PLAIN_BLOCK) output.append(block, start, end - start);
      else yield* inSteps({ bytes: block, at: start, end }, output, readSequences);
      at = end + checksumBytes;
    }
    at += 4 + ((flags & FLAGS.contentChecksum) === 0 ? 0 : CHECKSUM_BYTES);
    at = afterSkippableFrames(view, at);
  } while (at < block.length);
  if (at > block.length) throw damaged("lz4");
}

function readSequences(input: LzInput, output: LzOutput, untilLength: number): void {
  const { bytes, end } = input;
  while (input.at < end && output.length < untilLength) {
    const token = bytes[input.at++] as number;
    const literals = readLength(input, token >>> 4);
    if (input.at + literals > end) throw damaged("lz4");
    output.append(bytes, input.at, literals);
    input.at += literals;
    // The last sequence of a block has only literals.
    if (input.at === end) return;
    const distance = (bytes[input.at] as number) | ((bytes[input.at + 1] ?? 0) << 8);
    input.at += 2;
    const length = readLength(input, token & 15) + REPEATED_BYTES_MIN;
    if (input.at > end || !output.repeat(distance, length)) throw damaged("lz4");
  }
}

/**
 * Decodes a literal or match length, whose 4-bit field is `first`. If that field is 15, the following input bytes are
 * added to the length, up to and including the first byte that is not 255.
 */
function readLength(input: LzInput, first: number): number {
  if (first < 15) return first;
  let length = first;
  let byte: number;
  do {
    byte = input.bytes[input.at++] ?? 0;
    length += byte;
  } while (byte === 255);
  return length;
}
