import { crc32 as zlibCrc32 } from "node:zlib";
import {
  assert,
  crc32Concat,
  ENTRY_TYPE,
  FEATURE_LEVEL_MAX,
  FILE_ONLY_TYPES,
  getU32,
  getU64,
  putU32,
  putU64,
  SHORT_CRC32_BYTES_MAX,
  shortCrc32,
  unsupportedFormat,
  withFolding,
} from "#base";
import type { Entry, EntryType } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { decodeSkip } from "./skip-entry.ts";

export const crc32: (bytes: Uint8Array, before?: number) => number = withFolding(zlibCrc32);

/**
 * The frame of an entry: a header of 48 bytes, little-endian, then the payload.
 *
 *     0 length u32 (of all after the checksum)   4 checksum u32   8 index u64   16 term u64
 *     24 base offset u64   32 appended at u64   40 record count u32   44 type u8   45 flags, reserved
 *
 * The checksum is CRC-32 (IEEE) over the length's four bytes and everything after the checksum. A
 * length is never 0, because disks leave zeros behind after a power loss.
 */
export const ENTRY_HEADER_BYTES = 48;
const AFTER_CHECKSUM = 8;
const LENGTH_MIN = ENTRY_HEADER_BYTES - AFTER_CHECKSUM;
const LENGTH_MAX = LENGTH_MIN + baseLimits.largeEntryBytesMax;

/** The size of a fence: a header, the commit index, and the salt of the segment. */
export const FENCE_BYTES = 64;
const FENCE_COMMIT_AT = 48;
/** The offset of the salt in a fence. */
export const FENCE_SALT_AT = 56;
export const SALT_BYTES = 8;

const AT = { length: 0, checksum: 4, index: 8, term: 16, baseOffset: 24, appendedAt: 32 } as const;
export const FRAME_CHECKSUM_AT: number = AT.checksum;
const COUNT_AT = 40;
const TYPE_AT = 44;
const FLAGS_AT = 45;
/**
 * Marks a *range fence*. A sorted segment file is divided into byte ranges, each preceded by such a fence. Its commit
 * index field holds the length of the range instead.
 */
const RANGE_FLAG = 1;

const KNOWN_TYPES: ReadonlySet<number> = new Set(Object.values(ENTRY_TYPE));

export function frameBytes(payloadBytes: number): number {
  return ENTRY_HEADER_BYTES + payloadBytes;
}

/**
 * Caches the checksums of large entries, which are needed once for the disk write and once per follower. Entries are
 * immutable, so a cached checksum stays valid. If an entry is later corrupted in memory, it no longer matches the
 * cached checksum, so the corruption can be detected.
 */
const checksums = new WeakMap<Entry, number>();
const CHECKSUM_KEPT_BYTES = 4 * 1024;

/** Writes an entry's frame at `at` and returns its end. */
export function writeEntry(into: Uint8Array, at: number, entry: Entry): number {
  const end = at + ENTRY_HEADER_BYTES + entry.payload.length;
  into.set(entry.payload, at + ENTRY_HEADER_BYTES);
  if (entry.payload.length < CHECKSUM_KEPT_BYTES) writeHeader(into, at, end, entry);
  else writeEntryHeader(into, at, entry);
  return end;
}

export function frameOf(entry: Entry): Uint8Array {
  const frame = new Uint8Array(frameBytes(entry.payload.length));
  writeEntry(frame, 0, entry);
  return frame;
}

/** Writes only the header, for an entry whose payload is sent without a copy. */
export function writeEntryHeader(into: Uint8Array, at: number, entry: Entry): void {
  putHeader(into, at, LENGTH_MIN + entry.payload.length, entry);
  let checksum = checksums.get(entry);
  if (checksum === undefined) {
    checksum = frameChecksum(into, at, at + ENTRY_HEADER_BYTES);
    checksum = crc32(entry.payload, checksum);
    keepChecksum(entry, checksum);
  }
  putU32(into, at + AT.checksum, checksum);
}

/**
 * Returns the CRC-32 of just the payload of the frame at `at`, without reading the payload. The result is derived from
 * the frame's stored checksum, by cancelling out the header's contribution.
 */
export function payloadChecksum(bytes: Uint8Array, at: number): number {
  const headerChecksum = frameChecksum(bytes, at, at + ENTRY_HEADER_BYTES);
  return crc32Concat(
    headerChecksum,
    getU32(bytes, at + AT.checksum),
    getU32(bytes, at) - LENGTH_MIN,
  );
}

function keepChecksum(entry: Entry, checksum: number): void {
  if (entry.payload.length >= CHECKSUM_KEPT_BYTES) checksums.set(entry, checksum);
}

/** A fence is the frame at the start of each write. It records how much of the log was durable before that write. */
export interface Fence {
  /** The highest durable entry before the write that starts with this fence. */
  readonly index: number;
  readonly term: number;
  /** The next record offset before this write. */
  readonly nextOffset: number;
  /** The last entry's `appendedAt` before this write. */
  readonly appendedAt: number;
  /**
   * The number of entries before this write that were not durable; above 0 only if fsync is
   * relaxed.
   */
  readonly unsynced: number;
  readonly commitIndex: number;
}

/** Writes a fence at `at` and returns its end. */
export function writeFence(into: Uint8Array, at: number, fence: Fence, salt: Uint8Array): number {
  putU64(into, at + FENCE_COMMIT_AT, fence.commitIndex);
  into.set(salt, at + FENCE_SALT_AT);
  writeHeader(into, at, at + FENCE_BYTES, {
    index: fence.index,
    term: fence.term,
    baseOffset: fence.nextOffset,
    appendedAt: fence.appendedAt,
    recordCount: fence.unsynced,
    type: ENTRY_TYPE.fence,
  });
  return at + FENCE_BYTES;
}

/**
 * Rewrites the fence frame at `at` as a range fence, which is the header of one byte range in a sorted segment file.
 * The range's length, `rangeBytes`, is stored in place of the fence's commit index.
 */
export function markRangeFence(bytes: Uint8Array, at: number, rangeBytes: number): void {
  bytes[at + FLAGS_AT] = RANGE_FLAG;
  putU64(bytes, at + FENCE_COMMIT_AT, rangeBytes);
  putU32(bytes, at + AT.checksum, frameChecksum(bytes, at, at + FENCE_BYTES));
}

/** The range length stored in the verified fence at `at`, or undefined if it is not a range fence (`RANGE_FLAG`). */
export function rangeBytesOf(bytes: Uint8Array, at: number): number | undefined {
  return bytes[at + FLAGS_AT] === RANGE_FLAG ? getU64(bytes, at + FENCE_COMMIT_AT) : undefined;
}

type Header = Omit<Entry, "payload">;

/** Writes an entry header with the given checksum, instead of computing the checksum from the payload. */
export function restoreHeader(
  into: Uint8Array,
  at: number,
  header: Header,
  payloadBytes: number,
  checksum: number,
): void {
  putHeader(into, at, LENGTH_MIN + payloadBytes, header);
  putU32(into, at + AT.checksum, checksum);
}

function writeHeader(into: Uint8Array, at: number, end: number, header: Header): void {
  putHeader(into, at, end - at - AFTER_CHECKSUM, header);
  putU32(into, at + AT.checksum, frameChecksum(into, at, end));
}

/** Writes all header fields except the checksum. */
function putHeader(into: Uint8Array, at: number, length: number, header: Header): void {
  putU32(into, at, length);
  putU64(into, at + AT.index, header.index);
  putU64(into, at + AT.term, header.term);
  putU64(into, at + AT.baseOffset, header.baseOffset);
  putU64(into, at + AT.appendedAt, header.appendedAt);
  putU32(into, at + COUNT_AT, header.recordCount);
  putU32(into, at + TYPE_AT, header.type);
}

function frameChecksum(bytes: Uint8Array, at: number, end: number): number {
  const ofLength = shortCrc32(bytes, at, at + 4);
  const from = at + AFTER_CHECKSUM;
  return end - from <= SHORT_CRC32_BYTES_MAX
    ? shortCrc32(bytes, from, Math.min(end, bytes.length), ofLength)
    : crc32(bytes.subarray(from, end), ofLength);
}

/** A complete frame with invalid content. */
export const BAD_FRAME = -1;

/**
 * The length in bytes that the frame at `at` claims, or `BAD_FRAME` if no frame can have it. Reads
 * four bytes.
 */
export function claimedFrameBytes(bytes: Uint8Array, at: number): number {
  const length = getU32(bytes, at);
  return length < LENGTH_MIN || length > LENGTH_MAX ? BAD_FRAME : length + AFTER_CHECKSUM;
}

/** Whether the checksum of the frame in `[at, at + total)` is correct. */
export function frameIsIntact(bytes: Uint8Array, at: number, total: number): boolean {
  return frameChecksum(bytes, at, at + total) === getU32(bytes, at + AT.checksum);
}

export function frameIndex(bytes: Uint8Array, at: number): number {
  return getU64(bytes, at + AT.index);
}
export function frameRecordCount(bytes: Uint8Array, at: number): number {
  return getU32(bytes, at + COUNT_AT);
}
export function frameType(bytes: Uint8Array, at: number): number {
  return bytes[at + TYPE_AT] as number;
}

export function isFence(bytes: Uint8Array, at: number, total: number): boolean {
  return total === FENCE_BYTES && frameType(bytes, at) === ENTRY_TYPE.fence;
}

/** Whether a fence with a correct checksum begins at `at`. Its salt is not compared. */
export function isIntactFence(bytes: Uint8Array, at: number): boolean {
  return isFence(bytes, at, claimedFrameBytes(bytes, at)) && frameIsIntact(bytes, at, FENCE_BYTES);
}

/** Reads a fence whose checksum was verified. */
export function readFence(bytes: Uint8Array, at: number): Fence {
  return {
    index: frameIndex(bytes, at),
    term: getU64(bytes, at + AT.term),
    nextOffset: getU64(bytes, at + AT.baseOffset),
    appendedAt: getU64(bytes, at + AT.appendedAt),
    unsynced: frameRecordCount(bytes, at),
    commitIndex: bytes[at + FLAGS_AT] === RANGE_FLAG ? 0 : getU64(bytes, at + FENCE_COMMIT_AT),
  };
}

/**
 * Decodes the entry in the verified frame `[at, at + total)`. The payload shares memory with `bytes`.
 *
 * Throws `UNSUPPORTED_FORMAT` for an unknown type, flag or feature level, or an index or offset of 2^53 or more.
 * Skipping such an entry instead would lose data that a newer version wrote.
 */
export function readEntry(bytes: Uint8Array, at: number, total: number): Entry {
  return supportedEntry(readFrame(bytes, at, total), bytes, at);
}

/**
 * Checks that this version supports `entry`, which `readFrame` decoded from the frame at `at`, and returns it. Throws
 * `UNSUPPORTED_FORMAT` otherwise.
 */
export function supportedEntry(entry: Entry, bytes: Uint8Array, at: number): Entry {
  const { type, index, baseOffset } = entry;
  const flags = getU32(bytes, at + TYPE_AT) >>> 8;
  if (!KNOWN_TYPES.has(type) || FILE_ONLY_TYPES.has(type) || flags !== 0) {
    throw unsupportedFormat(
      `entry ${index} has type ${type} and flags ${flags}, which this version does not support; use a newer version`,
    );
  }
  if (!Number.isSafeInteger(index) || !Number.isSafeInteger(baseOffset)) {
    throw unsupportedFormat("an entry's index or offset is too large (2^53 or more)");
  }
  if (type === ENTRY_TYPE.skip) decodeSkip(entry);
  if (type === ENTRY_TYPE.featureLevel) checkFeatureLevel(getU32(entry.payload, 0));
  keepChecksum(entry, getU32(bytes, at + AT.checksum));
  return entry;
}

/** The fields of the verified frame `[at, at + total)`, of any type. Its payload is a view. */
export function readFrame(bytes: Uint8Array, at: number, total: number): Entry {
  return {
    index: frameIndex(bytes, at),
    term: getU64(bytes, at + AT.term),
    type: frameType(bytes, at) as EntryType,
    baseOffset: getU64(bytes, at + AT.baseOffset),
    appendedAt: getU64(bytes, at + AT.appendedAt),
    recordCount: frameRecordCount(bytes, at),
    payload: bytes.subarray(at + ENTRY_HEADER_BYTES, at + total),
  };
}

/** Throws `UNSUPPORTED_FORMAT` for a level that only newer versions support. */
export function checkFeatureLevel(level: number): void {
  if (level <= FEATURE_LEVEL_MAX) return;
  throw unsupportedFormat(
    `the log uses feature level ${level}, but this version of proglog only supports levels up to ${FEATURE_LEVEL_MAX}: ` +
      "use the version that wrote it, or a newer one",
  );
}

/** Checks the invariants of an entry created by this process. */
export function assertEntry(entry: Entry): void {
  assert(
    Number.isSafeInteger(entry.index) && entry.index > 0,
    "an index is a safe integer above 0",
  );
  assert(Number.isSafeInteger(entry.term) && entry.term > 0, "a term is a safe integer above 0");
  assert(Number.isSafeInteger(entry.baseOffset), "an offset is a safe integer");
  assert(!FILE_ONLY_TYPES.has(entry.type), "only the log writes fences and emptied entries");
  assert(
    entry.type !== ENTRY_TYPE.skip,
    "a skip is installed with a sparse snapshot, and never appended",
  );
  assert(
    entry.recordCount > 0 === (entry.type === ENTRY_TYPE.records),
    "only entries of type `records` contain records, at least one",
  );
  assert(
    entry.payload.length <= baseLimits.largeEntryBytesMax,
    "the payload is one batch, or parts of about the same size",
  );
}

/** The same entry with another payload. */
export function withPayload(entry: Entry, payload: Uint8Array): Entry {
  const { index, term, type, baseOffset, appendedAt, recordCount } = entry;
  return { index, term, type, baseOffset, appendedAt, recordCount, payload };
}

/** Durable entries that are no longer readable. */
export interface DamagedRange {
  readonly fromIndex: number;
  /** The last lost index; `fromIndex − 1` if no entry was lost. */
  readonly toIndex: number;
  readonly fromOffset: number;
  /** The offset after the last lost record. */
  readonly toOffset: number;
  /** The range in the segment's file, in bytes. */
  readonly position: number;
  readonly endPosition: number;
  /**
   * If the damage affects only a fence, the fence's original content. Writing that content back repairs the segment.
   */
  readonly fence?: Fence;
}
