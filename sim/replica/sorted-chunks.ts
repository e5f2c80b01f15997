/** Restores the frames of sorted chunks according to `docs/internals/format.md`, without the code of the log. */
import { crc32 } from "node:zlib";

const MAGIC = "PLSC";
const HEAD_BYTES = 32;
const ENTRY_HEADER_BYTES = 48;
const PART_HEAD_BYTES = 16;
const TOPIC_RECORDS = 6;
const FENCE = 255;
const PIECE = { literal: 0, header: 1, firstRun: 2 } as const;

interface Run {
  readonly topicId: number;
  readonly partition: number;
  /** The position of its next batch in the chunk. */
  next: number;
}

/** Whether a segment begins with a range fence. */
export function isSortedSegment(bytes: Uint8Array): boolean {
  return bytes[44] === FENCE && bytes[45] === 1;
}

/** The bytes of a segment with frames in place of its chunks. A chunk with a damaged skeleton stays as it is. */
export function withRestoredFrames(bytes: Uint8Array): Uint8Array {
  if (!isSortedSegment(bytes)) return bytes;
  const file = Buffer.from(bytes);
  for (let at = file.indexOf(MAGIC); at >= 0; at = file.indexOf(MAGIC, at + 1)) {
    const frames = framesOf(file.subarray(at));
    if (frames !== undefined) at += frames.copy(file, at) - 1;
  }
  return file;
}

function framesOf(chunk: Buffer): Buffer | undefined {
  const u32 = (at: number): number => chunk.readUInt32LE(at);
  const hasChecksum = (from: number, to: number, at: number): boolean =>
    crc32(chunk.subarray(from, to)) === u32(at);
  if (chunk.length < HEAD_BYTES || !hasChecksum(8, HEAD_BYTES, 4) || u32(8) > chunk.length) {
    return undefined;
  }
  const piecesAt = HEAD_BYTES + u32(12);
  const literalsAt = piecesAt + u32(20);
  if (!hasChecksum(HEAD_BYTES, piecesAt, 16) || !hasChecksum(piecesAt, literalsAt, 24)) {
    return undefined;
  }

  const reader = new Varints(chunk, HEAD_BYTES);
  const header = { index: reader.next(), baseOffset: reader.next(), time: reader.next(), term: 0 };
  const runs = readRuns(reader, piecesAt, literalsAt + u32(28));
  const frames: Buffer[] = [];
  for (let literalAt = literalsAt; reader.at < literalsAt;) {
    const kind = reader.next();
    const length = reader.next();
    if (kind === PIECE.literal) {
      frames.push(chunk.subarray(literalAt, (literalAt += length)));
    } else if (kind === PIECE.header) {
      const bytes = Buffer.alloc(ENTRY_HEADER_BYTES);
      bytes.writeUInt32LE(ENTRY_HEADER_BYTES - 8 + length);
      bytes.writeBigUInt64LE(BigInt((header.index += reader.next())), 8);
      bytes.writeBigUInt64LE(BigInt((header.term += reader.next())), 16);
      bytes.writeBigUInt64LE(BigInt((header.baseOffset += reader.next())), 24);
      bytes.writeBigUInt64LE(BigInt((header.time += reader.next())), 32);
      bytes.writeUInt8(TOPIC_RECORDS, 44);
      chunk.copy(bytes, 4, reader.at, (reader.at += 4));
      frames.push(bytes);
    } else {
      const run = runs[kind - PIECE.firstRun] as Run;
      const bytes = Buffer.alloc(PART_HEAD_BYTES);
      bytes.writeBigUInt64LE(BigInt(run.topicId));
      bytes.writeUInt32LE(run.partition, 8);
      bytes.writeUInt32LE(length, 12);
      frames.push(bytes, chunk.subarray(run.next, (run.next += length)));
    }
  }
  return Buffer.concat(frames);
}

function readRuns(reader: Varints, end: number, runsAt: number): Run[] {
  const runs: Run[] = [];
  for (let topicId = 0, partition = 0, next = runsAt; reader.at < end;) {
    topicId += reader.next();
    partition += reader.next();
    runs.push({ topicId, partition, next });
    const [, , flaggedBytes = 0, placeBytes = 0] = Array.from({ length: 4 }, () => reader.next());
    next += Math.floor(flaggedBytes / 2) + placeBytes + 4;
  }
  return runs;
}

class Varints {
  at: number;
  readonly #bytes: Buffer;

  constructor(bytes: Buffer, at: number) {
    this.#bytes = bytes;
    this.at = at;
  }

  next(): number {
    let zigzag = 0;
    for (let factor = 1, byte = 0x80; byte >= 0x80; factor *= 0x80) {
      byte = this.#bytes.readUInt8(this.at++);
      zigzag += (byte & 0x7f) * factor;
    }
    return zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
  }
}
