/**
 * Reads the segments of a data directory according to `docs/internals/format.md`. It shares no code with the
 * log, so it detects mistakes that the log makes both in writing and in reading.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { crc32, gunzipSync, inflateRawSync } from "node:zlib";
import { withRestoredFrames } from "../../sim/replica/sorted-chunks.ts";

/** An entry in a file. */
export interface FoundEntry {
  readonly index: number;
  readonly term: number;
  readonly type: number;
  readonly baseOffset: number;
  readonly count: number;
  /** The digest of header and payload; undefined if some of its records are removed. */
  readonly digest: string | undefined;
  /** The digest of what removing the records leaves. */
  readonly rest: string;
  readonly payload: Buffer;
  /** The first index of its segment. */
  readonly segment: number;
}

export interface FoundLog {
  readonly entries: readonly FoundEntry[];
  /**
   * Data that is neither an entry nor a fence, and entries that do not continue the previous one.
   */
  readonly damage: readonly string[];
}

const HEADER = 48;
const LENGTH_MIN = 40;
const LENGTH_MAX = 40 + (24 << 20);
const FENCE = 255;
const EMPTIED = 254;
export const SKIP = 253;
const RECORDS = 0;
const TOPIC_RECORDS = 6;
const TRANSACTION = 9;
/** The length of a batch whose records are removed. */
const BATCH_HEADER = 61;
/** In a compacted copy, the former size of a batch has this bit, and follows these bytes. */
const OF_COPY = 2 ** 31;
const ORIGIN_BYTES = 20;

/** Reads the log from its files. An incomplete last frame counts as not written. */
export function readDirectory(dataDir: string): FoundLog {
  const folder = join(dataDir, "logs", "default");
  const names = namesIn(folder).filter((name) => /^\d{20}\.(log|side)$/.test(name));
  const firsts = [...new Set(names.map((name) => name.slice(0, 20)))].sort();
  const damage: string[] = [];
  const last = firsts.findLastIndex((first) => names.includes(`${first}.log`));
  // Entries must continue each other, except across a cold segment.
  let run: FoundEntry[] = [];
  const runs = [run];
  for (const [number, first] of firsts.entries()) {
    const name = `${first}.log`;
    const isLast = number >= last;
    const frames = withRestoredFrames(readWhole(join(folder, name)));
    const bytes = Buffer.from(frames.buffer, frames.byteOffset, frames.length);
    if (bytes.length === 0 && hasColdSegments(dataDir)) runs.push((run = []));
    else readSegment(bytes, name, isLast, { entries: run, damage, segment: Number(first) });
  }
  if (saysDamaged(readWhole(join(folder, "raft.state")))) {
    damage.push("raft.state: this replica is marked as damaged");
  }
  return { entries: runs.flat(), damage };
}

export function hasColdSegments(dataDir: string): boolean {
  return existsSync(join(dataDir, "logs", "default", "cold.list"));
}

/** Whether the newer copy of the state marks the replica as damaged. */
function saysDamaged(bytes: Buffer): boolean {
  let newest = { sequence: -1, isDamaged: false };
  for (const at of [0, 8192]) {
    if (bytes.length < at + 8192 || bytes.toString("latin1", at, at + 4) !== "PLRS") continue;
    const sequence = u64(bytes, at + 16);
    if (sequence > newest.sequence) {
      newest = { sequence, isDamaged: (bytes.readUInt16LE(at + 14) & 1) === 1 };
    }
  }
  return newest.isDamaged;
}

/** The values of the log's records, from its first offset on. */
export function recordsOf({ entries }: FoundLog): { offset: number; value: string }[] {
  const records: { offset: number; value: string }[] = [];
  for (const { type, baseOffset, payload } of entries) {
    if (type !== RECORDS) continue;
    for (const [n, value] of readBatch(payload, baseOffset).entries()) {
      if (value !== undefined) records.push({ offset: baseOffset + n, value });
    }
  }
  return records;
}

function namesIn(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch {
    return [];
  }
}

/** A running server may delete the file at any time. */
function readWhole(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch {
    return Buffer.alloc(0);
  }
}

interface Sink {
  readonly entries: FoundEntry[];
  readonly damage: string[];
  readonly segment: number;
}

function readSegment(bytes: Buffer, name: string, isLast: boolean, sink: Sink): void {
  let at = 0;
  while (at < bytes.length) {
    const length = frameAt(bytes, at);
    if (length === 0) {
      const next = nextFrame(bytes, at + 1);
      // The end of the last file is being written, or was torn.
      if (next === undefined && isLast) return;
      sink.damage.push(`${name}: no frame at ${at}`);
      if (next === undefined) return;
      at = next;
      continue;
    }
    const frame = bytes.subarray(at, at + length);
    const where = `${name} at ${at}`;
    const type = frame.readUInt8(44);
    if (type === EMPTIED) for (const each of unpacked(frame)) noteEntry(each, where, sink);
    else if (type !== FENCE) noteEntry(headOf(frame), where, sink);
    at += length;
  }
}

type Read = Omit<FoundEntry, "digest" | "rest" | "segment"> & { readonly appendedAt: number };

function headOf(frame: Buffer): Read {
  return {
    index: u64(frame, 8),
    term: u64(frame, 16),
    baseOffset: u64(frame, 24),
    appendedAt: u64(frame, 32),
    count: frame.readUInt32LE(40),
    type: frame.readUInt8(44),
    payload: frame.subarray(HEADER),
  };
}

/** The entries without records that are stored as one. */
function unpacked(frame: Buffer): Read[] {
  const { term, count, payload, ...first } = headOf(frame);
  let { index, baseOffset } = first;
  const packed = inflateRawSync(payload);
  const entries: Read[] = [];
  let before = Buffer.alloc(0);
  for (let at = 0; entries.length < count;) {
    const byteAt = (n: number): number => (packed.readUInt8(at + n) + (before[n] ?? 0)) & 0xff;
    const length = 17 + Buffer.from([0, 1, 2, 3].map(byteAt)).readUInt32LE();
    const row = Buffer.from(Array.from({ length }, (_, n) => byteAt(n)));
    const records = row.readUInt32LE(12);
    const facts = { appendedAt: u64(row, 4), count: records, type: row.readUInt8(16) };
    entries.push({ index, term, baseOffset, ...facts, payload: row.subarray(17) });
    index += 1;
    baseOffset += records;
    before = row;
    at += length;
  }
  return entries;
}

/** Whether the content of some records is erased. */
function hasErased(batch: Buffer): boolean {
  return (batch.readUInt8(21) & 0x40) !== 0;
}

/** The size of a topic's batch when it was appended. */
function formerSize(batch: Buffer): number {
  if (batch.length === BATCH_HEADER) return batch.readUInt32BE(17);
  return hasErased(batch) ? batch.readUInt32LE(batch.length - 4) % OF_COPY : batch.length;
}

function isOfCopy(batch: Buffer): boolean {
  return hasErased(batch) && batch.readUInt32LE(batch.length - 4) >= OF_COPY;
}

/** A batch of a topic without the former size, which follows if records of it are erased. */
export function withoutSize(batch: Buffer): Buffer {
  if (isOfCopy(batch)) return batch.subarray(0, -4 - ORIGIN_BYTES);
  return hasErased(batch) ? batch.subarray(0, -4) : batch;
}

/** Where the batches of topics begin in the payload; its length if there are none. */
export function topicBatchesAt({ type, payload }: Pick<FoundEntry, "type" | "payload">): number {
  if (type === TOPIC_RECORDS) return 0;
  return type === TRANSACTION ? payload.readUInt32LE(0) : payload.length;
}

/** What stays of an entry when its records are removed or erased. */
function restOf({ type, payload }: Read): { readonly rest: Buffer; readonly isWhole: boolean } {
  const pieces: Buffer[] = [];
  let isWhole = true;
  const take = (batch: Buffer): void => {
    // All batches of a copy have the attribute of erased ones.
    isWhole &&= isOfCopy(batch)
      ? formerSize(batch) === withoutSize(batch).length
      : batch.length > BATCH_HEADER && !hasErased(batch);
    const size = Buffer.alloc(4);
    if (type !== RECORDS) size.writeUInt32BE(formerSize(batch));
    pieces.push(size, batch.subarray(0, 8), batch.subarray(12, 17));
    pieces.push(batch.subarray(23, 27), batch.subarray(43, BATCH_HEADER));
  };
  const from = topicBatchesAt({ type, payload });
  if (type === RECORDS) take(payload);
  else pieces.push(payload.subarray(0, from));
  for (let at = from; at < payload.length;) {
    const end = at + 16 + payload.readUInt32LE(at + 12);
    pieces.push(payload.subarray(at, at + 12));
    take(payload.subarray(at + 16, end));
    at = end;
  }
  return { rest: Buffer.concat(pieces), isWhole };
}

function noteEntry(read: Read, where: string, { entries, damage, segment }: Sink): void {
  const { rest, isWhole } = restOf(read);
  const { payload, ...head } = read;
  const digestOf = (bytes: Buffer): string =>
    createHash("sha256").update(JSON.stringify(head)).update(bytes).digest("base64");
  const digest = isWhole ? digestOf(payload) : undefined;
  const entry: FoundEntry = { ...read, segment, digest, rest: digestOf(rest) };
  const before = entries.at(-1);
  if (before !== undefined) {
    const { index, offset } = endOf(before);
    const continues =
      entry.index === index && entry.term >= before.term && entry.baseOffset === offset;
    if (!continues) damage.push(`${where}: entry ${entry.index} does not continue ${before.index}`);
  }
  entries.push(entry);
}

/** The index and the offset after an entry, or after all entries that a skip stands for. */
export function endOf({ type, index, baseOffset, count, payload }: FoundEntry): {
  index: number;
  offset: number;
} {
  if (type === SKIP) return { index: u64(payload, 0), offset: u64(payload, 8) };
  return { index: index + 1, offset: baseOffset + count };
}

/** The length of the complete frame at this position; 0 if there is none. */
function frameAt(bytes: Buffer, at: number): number {
  if (at + HEADER > bytes.length) return 0;
  const length = bytes.readUInt32LE(at);
  if (length < LENGTH_MIN || length > LENGTH_MAX || at + 8 + length > bytes.length) return 0;
  const sum = crc32(bytes.subarray(at + 8, at + 8 + length), crc32(bytes.subarray(at, at + 4)));
  return sum === bytes.readUInt32LE(at + 4) ? 8 + length : 0;
}

function nextFrame(bytes: Buffer, from: number): number | undefined {
  for (let at = from; at + HEADER <= bytes.length; at++) {
    if (frameAt(bytes, at) > 0) return at;
  }
  return undefined;
}

/**
 * The values of one RecordBatch; undefined for each offset without one. Throws if the batch is invalid or
 * has another offset.
 */
export function readBatch(batch: Buffer, baseOffset: number): (string | undefined)[] {
  const fail = (why: string): never => {
    throw new Error(`the batch at offset ${baseOffset} ${why}`);
  };
  if (Number(batch.readBigInt64BE(0)) !== baseOffset) fail("has another base offset");
  if (batch.readInt32BE(8) !== batch.length - 12) fail("has another length");
  if (batch.readInt8(16) !== 2) fail("has another magic");
  const count = batch.readInt32BE(57);
  const values = new Array<string | undefined>(batch.readInt32BE(23) + 1).fill(undefined);
  if (batch.length === BATCH_HEADER) return values;
  if (crc32c(batch.subarray(21)) !== batch.readUInt32BE(17)) fail("does not match its checksum");
  const isGzip = (batch.readInt16BE(21) & 7) === 1;
  const packed = batch.subarray(61);
  const reader = new VarintReader(isGzip ? gunzipSync(packed) : packed);
  for (let left = count; left > 0; left--) {
    const end = reader.varint() + reader.at;
    reader.at += 1;
    reader.varint();
    const offsetDelta = reader.varint();
    reader.bytes();
    values[offsetDelta] = reader.bytes().toString();
    reader.at = end;
  }
  return values;
}

class VarintReader {
  at = 0;
  readonly #bytes: Buffer;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** A zigzag varint of up to 53 bits. */
  varint(): number {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = this.#bytes.readUInt8(this.at++);
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) break;
    }
    return Number((value >> 1n) ^ -(value & 1n));
  }

  bytes(): Buffer {
    const length = Math.max(0, this.varint());
    this.at += length;
    return this.#bytes.subarray(this.at - length, this.at);
  }
}

export function u64(bytes: Buffer, at: number): number {
  return Number(bytes.readBigUInt64LE(at));
}

const CASTAGNOLI = Uint32Array.from({ length: 256 }, (_, byte) => {
  let sum = byte;
  for (let bit = 0; bit < 8; bit++) sum = (sum >>> 1) ^ (sum & 1 ? 0x82f63b78 : 0);
  return sum;
});

function crc32c(bytes: Buffer): number {
  let sum = 0xffffffff;
  for (const byte of bytes) sum = (sum >>> 8) ^ (CASTAGNOLI[(sum ^ byte) & 0xff] ?? 0);
  return (sum ^ 0xffffffff) >>> 0;
}
