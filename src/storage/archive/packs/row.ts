import { crc32 } from "node:zlib";
import { getU32, getU64, putU32, putU64, unsupportedFormat } from "#base";
import { checkFeatureLevel } from "#storage/log";
import type { Cursor, KnownCursor } from "#storage/log";
import type { ByteRange, ListedObject } from "../stores/object-store.ts";

/**
 * The sections of an archive object, in storage order. The footer (`Row`) follows them.
 *
 * - A tail object has only `log`, which holds the entries.
 * - Only a *sparse* pack has `after`, the log state after its last entry. Skip entries replace some of the original
 *   entries, so that state cannot be computed by replaying the pack.
 * - Only a *sorted* pack has `runs`, the directories of the sorted chunks in its `log` section.
 */
export const SECTIONS = [
  "side",
  "log",
  "index",
  "time",
  "parts",
  "copies",
  "after",
  "runs",
] as const;
export type Section = (typeof SECTIONS)[number];

/** The fields of a row (an object's footer) that describe the object's content. */
export interface RowFacts {
  readonly kind: "pack" | "tail";
  /** The object has the entries from `before.index` to `after.index − 1`, at least one. */
  readonly before: Cursor;
  readonly after: Cursor;
  /**
   * The log start index before the object's first entry, and after its last entry. In a tail object, `logStartBefore`
   * is always 0, and `logStartAfter` is nonzero only if one of the object's entries sets the log start.
   */
  readonly logStartBefore: number;
  readonly logStartAfter: number;
  /**
   * A restore that uses this object must continue at least to this index. If it stopped earlier, it could lack records
   * that were still live at that point but have since been removed from the object. 0 if the object has no emptied
   * batches or skip entries.
   */
  readonly requiredCommitIndex: number;
  /**
   * Whether the object contains a skip entry that is marked as lost. Such an entry replaces entries whose loss an
   * operator has accepted, and which may have held live records.
   */
  readonly hasLost: boolean;
  /**
   * The log's feature level after the last entry. A tail object stores the level at build time, which may be higher.
   */
  readonly featureLevel: number;
  /** The number of offset ranges that are erased by the removal entries in this object. */
  readonly erasureCount: number;
  /** The total size of the object's batches, excluding batches that were emptied because their records were removed. */
  readonly batchBytes: number;
  /** The original size of the `default` topic's batches, including records that have since been removed. */
  readonly defaultBytes: number;
  readonly sectionBytes: Readonly<Record<Section, number>>;
  /**
   * The SHA-256 of all sections. It is all zeros in a tail object. The catalog does not list tail objects, so there
   * would be no expected digest to compare with, and each entry has its own checksum anyway.
   */
  readonly sha256: Uint8Array;
}

/**
 * The writer's epoch and a sequence number within that epoch. Together with the index of the first entry, they make an
 * object's key unique. `serial` is 0 for tail objects.
 */
export interface RowName {
  readonly epoch: number;
  readonly serial: number;
}

/** The footer of a pack or tail object. The catalog stores a copy of each pack's footer as one row. */
export interface Row extends RowFacts, RowName {}

export const ROW_BYTES = 192;
export const SHA256_BYTES = 32;
export const PACK_PREFIX = "packs/";
export const TAIL_PREFIX = "tail/";

const MAGIC = 0x52414c50; // "PLAR"
const VERSION = 1;
const KIND = { pack: 0, tail: 1, sparse: 2, sparseWithLost: 3 } as const;
/**
 * Shifts a section size left by one byte, so that it can share a u32 with a one-byte field. The size of `copies` shares
 * a u32 with the kind, and the size of `runs` shares one with the version. The sizes of the sections before `copies`
 * are stored consecutively at `AT.sections`.
 */
const SIZE_FACTOR = 256;
export const RUNS_BYTES_MAX: number = 2 ** 24 - 1;
const U32_MAX = 0xffff_ffff;
const AT = {
  version: 4,
  kind: 8,
  featureLevel: 12,
  epoch: 16,
  serial: 24,
  before: 32,
  after: 64,
  logStartBefore: 96,
  logStartAfter: 104,
  requiredCommitIndex: 112,
  erasureCount: 120,
  batchBytes: 124,
  defaultBytes: 128,
  /** Present only in a sparse pack, where `defaultBytes` takes four bytes instead of eight. */
  afterBytes: 132,
  sections: 136,
  sha256: 156,
  checksum: 188,
} as const;

/** Zero-pads a number for an object key, so that keys sort numerically. */
export function keyNumber(number: number): string {
  return String(number).padStart(16, "0");
}

/** `packs/<first index>-<epoch>-<serial>` or `tail/<epoch>/<first index>-<next index>`. */
export function keyOf({ kind, before, after, epoch, serial }: Row): string {
  const first = keyNumber(before.index);
  return kind === "pack"
    ? `${PACK_PREFIX}${first}-${keyNumber(epoch)}-${keyNumber(serial)}`
    : `${TAIL_PREFIX}${keyNumber(epoch)}/${first}-${keyNumber(after.index)}`;
}

export function isSparse({ sectionBytes }: RowFacts): boolean {
  return sectionBytes.after > 0;
}

export function isSorted({ sectionBytes }: RowFacts): boolean {
  return sectionBytes.runs > 0;
}

/** Whether the state after the entry `index` is unknown, because the position is inside a sparse pack. */
export function hidesStateAfter(row: RowFacts, index: number): boolean {
  return isSparse(row) && row.before.index <= index && index < row.after.index - 1;
}

/** The size of the whole object. */
export function objectBytes({ sectionBytes }: RowFacts): number {
  return SECTIONS.reduce((sum, section) => sum + sectionBytes[section], ROW_BYTES);
}

/** Returns the object's key and size, as `ObjectStore.list` would report them. */
export function objectOf(row: Row): ListedObject {
  return { key: keyOf(row), sizeBytes: objectBytes(row) };
}

/** The position of a section in its object. */
export function rangeOf({ sectionBytes }: RowFacts, section: Section): ByteRange {
  const earlier = SECTIONS.slice(0, SECTIONS.indexOf(section));
  const from = earlier.reduce((sum, each) => sum + sectionBytes[each], 0);
  return { from, to: from + sectionBytes[section] };
}

export function isSameCursor(a: Cursor, b: Cursor): boolean {
  return isSamePlace(a, b) && a.appendedAt === b.appendedAt;
}

/**
 * Compares two cursors but ignores their timestamps, because a skip entry stores only a lower bound on the timestamp.
 */
export function isSamePlace(a: Cursor, b: Cursor): boolean {
  return a.index === b.index && a.offset === b.offset && a.term === b.term;
}

/**
 * Whether `cursor`, a position in the archive, matches `own`, the corresponding position in the local log. After a skip
 * entry, the log may have only lower and upper bounds for the offset. The index and term must then be equal, and the
 * archive's offset must lie within those bounds.
 */
export function fitsLog(own: KnownCursor, cursor: Cursor): boolean {
  if (own.offsetMin === undefined) return isSameCursor(own, cursor);
  const { index, term, offset } = cursor;
  return (
    index === own.index && term === own.term && own.offsetMin <= offset && offset <= own.offset
  );
}

function kindOf(row: Row): number {
  if (!isSparse(row)) return KIND[row.kind];
  return row.hasLost ? KIND.sparseWithLost : KIND.sparse;
}

export function encodeRow(row: Row): Uint8Array {
  const bytes = new Uint8Array(ROW_BYTES);
  putU32(bytes, 0, MAGIC);
  putU32(bytes, AT.version, VERSION + row.sectionBytes.runs * SIZE_FACTOR);
  putU32(bytes, AT.kind, kindOf(row) + row.sectionBytes.copies * SIZE_FACTOR);
  putU32(bytes, AT.featureLevel, row.featureLevel);
  putU64(bytes, AT.epoch, row.epoch);
  putU64(bytes, AT.serial, row.serial);
  putCursor(bytes, AT.before, row.before);
  putCursor(bytes, AT.after, row.after);
  putU64(bytes, AT.logStartBefore, row.logStartBefore);
  putU64(bytes, AT.logStartAfter, row.logStartAfter);
  putU64(bytes, AT.requiredCommitIndex, row.requiredCommitIndex);
  putU32(bytes, AT.erasureCount, row.erasureCount);
  putU32(bytes, AT.batchBytes, row.batchBytes);
  if (isSparse(row)) {
    putU32(bytes, AT.defaultBytes, Math.min(row.defaultBytes, U32_MAX));
    putU32(bytes, AT.afterBytes, row.sectionBytes.after);
  } else {
    putU64(bytes, AT.defaultBytes, row.defaultBytes);
  }
  for (const [at, section] of SECTIONS.slice(0, SECTIONS.indexOf("copies")).entries()) {
    putU32(bytes, AT.sections + 4 * at, row.sectionBytes[section]);
  }
  bytes.set(row.sha256, AT.sha256);
  putU32(bytes, AT.checksum, crc32(bytes.subarray(0, AT.checksum)));
  return bytes;
}

/** Undefined if the row is damaged. Throws `UNSUPPORTED_FORMAT` if a newer version wrote it. */
export function decodeRow(bytes: Uint8Array): Row | undefined {
  if (bytes.length !== ROW_BYTES || getU32(bytes, 0) !== MAGIC) return undefined;
  if (getU32(bytes, AT.checksum) !== crc32(bytes.subarray(0, AT.checksum))) return undefined;
  const version = bytes[AT.version] as number;
  const kind = bytes[AT.kind] as number;
  if (version !== VERSION || kind > KIND.sparseWithLost) {
    const message = `an archive object uses format version ${version} (kind ${kind}), which this version of proglog does not support: upgrade proglog`;
    throw unsupportedFormat(message);
  }
  const featureLevel = getU32(bytes, AT.featureLevel);
  checkFeatureLevel(featureLevel);
  const sizeOf = (section: Section): number =>
    getU32(bytes, AT.sections + 4 * SECTIONS.indexOf(section));
  const hasAfter = kind >= KIND.sparse;
  return {
    kind: kind === KIND.tail ? "tail" : "pack",
    epoch: getU64(bytes, AT.epoch),
    serial: getU64(bytes, AT.serial),
    before: getCursor(bytes, AT.before),
    after: getCursor(bytes, AT.after),
    logStartBefore: getU64(bytes, AT.logStartBefore),
    logStartAfter: getU64(bytes, AT.logStartAfter),
    requiredCommitIndex: getU64(bytes, AT.requiredCommitIndex),
    hasLost: kind === KIND.sparseWithLost,
    featureLevel,
    erasureCount: getU32(bytes, AT.erasureCount),
    batchBytes: getU32(bytes, AT.batchBytes),
    defaultBytes: (hasAfter ? getU32 : getU64)(bytes, AT.defaultBytes),
    sectionBytes: {
      side: sizeOf("side"),
      log: sizeOf("log"),
      index: sizeOf("index"),
      time: sizeOf("time"),
      parts: sizeOf("parts"),
      copies: Math.floor(getU32(bytes, AT.kind) / SIZE_FACTOR),
      after: hasAfter ? getU32(bytes, AT.afterBytes) : 0,
      runs: Math.floor(getU32(bytes, AT.version) / SIZE_FACTOR),
    },
    sha256: new Uint8Array(bytes.subarray(AT.sha256, AT.sha256 + SHA256_BYTES)),
  };
}

function putCursor(bytes: Uint8Array, at: number, cursor: Cursor): void {
  putU64(bytes, at, cursor.index);
  putU64(bytes, at + 8, cursor.offset);
  putU64(bytes, at + 16, cursor.term);
  putU64(bytes, at + 24, cursor.appendedAt);
}

function getCursor(bytes: Uint8Array, at: number): Cursor {
  return {
    index: getU64(bytes, at),
    offset: getU64(bytes, at + 8),
    term: getU64(bytes, at + 16),
    appendedAt: getU64(bytes, at + 24),
  };
}

/**
 * Whether all entries of the pack `row` are below the log start. Always false for the last pack, which must be kept
 * because it provides the newest log state.
 */
export function isBelowLogStart(row: Row, packs: readonly Row[]): boolean {
  const last = packs.at(-1);
  return last !== undefined && row !== last && row.after.index <= last.logStartAfter;
}
