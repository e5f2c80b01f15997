import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32 } from "node:zlib";
import {
  assert,
  decodeConfiguration,
  encodeConfiguration,
  getU32,
  getU64,
  putU32,
  putU64,
  snapshotOf,
  unsupportedFormat,
} from "#base";
import type { ByteSnapshot, Configuration } from "#base";
import * as limits from "../limits.ts";
import { type Control, controlOf } from "./control-entries.ts";
import type { Cursor } from "./cursor.ts";
import { checkFeatureLevel, SALT_BYTES } from "./entry.ts";
import { lineageIn, withLineage } from "./lineage.ts";
import type { Lineage } from "./lineage.ts";
import { readLogStart, writeLogStart } from "./log-start.ts";
import type { LogStart } from "./log-start.ts";

/**
 * The `.side` file of a segment: the state before its first entry. It is durable before the segment
 * exists, so that older segments can be deleted without losing state. The `.side` file of the first
 * segment is the log's prefix marker (a snapshot in Raft's terms).
 *
 * Format, little-endian: a head of 144 bytes with its own CRC-32, then the configuration (JSON) and
 * the producer table, with another CRC-32.
 *
 *     0 magic "PLS1"  4 version u32  8 head checksum u32 (over 4..8, 12..144)  12 body checksum u32
 *     16 first index u64  24 previous term u64  32 next offset u64  40 last appended at u64
 *     48 salt (8 bytes)  56 log start (32 bytes)  88 feature level u32  92 configuration bytes u32
 *     96 configuration index u64  104 producer bytes u32  108 previous segment u32 (see below)
 *     112 previous segment's first index u64  120 previous segment's length u64
 *     128 commit index u64  136 bytes of topic records u64
 *
 * The field at 108 is 1 after a sparse segment, and otherwise twice `previousDefaultBytes`, or 0.
 */
export interface SideHead {
  readonly firstIndex: number;
  /** The term of entry `firstIndex − 1`. */
  readonly previousTerm: number;
  readonly nextOffset: number;
  readonly appendedAt: number;
  /**
   * A secret value that is written into each of this segment's fences. Clients do not know it, so they cannot craft a
   * record that looks like a valid fence.
   */
  readonly salt: Uint8Array;
  readonly logStart: LogStart;
  readonly featureLevel: number;
  /** The first index and size of the previous segment, or 0 if there was none. Used to detect a missing segment. */
  readonly previousFirstIndex: number;
  readonly previousBytes: number;
  /**
   * Whether the previous segment is sparse. If so, `previousBytes` is not its file size, but the original size of all
   * the entries that it covers.
   */
  readonly followsSparse?: boolean | undefined;
  /**
   * The size of the `default` topic's batches in the previous segment. Undefined if it had not been counted, or if that
   * segment is sparse.
   */
  readonly previousDefaultBytes?: number | undefined;
  readonly commitIndex: number;
  /** The payload size of all earlier entries with batches of topics other than `default`; undefined means 0. */
  readonly topicBytes?: number | undefined;
}

export interface Side extends SideHead {
  readonly configurationIndex: number;
  readonly configuration: Configuration;
  readonly lineage?: Lineage | undefined;
  /** The encoded side state: the topics and the producer table (`topics/log-state.ts`). */
  readonly state: Uint8Array;
}

/** A snapshot in Raft's terms: the log's state before `firstIndex`, which replaces all earlier entries. */
export type PrefixMarker = Omit<
  Side,
  "salt" | "previousFirstIndex" | "previousBytes" | "previousDefaultBytes" | "followsSparse"
>;

/**
 * Returns a copy of `side` which records that the previous segment is sparse. The copy also marks all earlier entries
 * as committed, so that recovery and truncation never have to go back into the sparse segment.
 */
export function followingSparse(side: Side): Side {
  return { ...side, followsSparse: true, commitIndex: side.firstIndex - 1 };
}

/** The fields of a `.side` file that are equal on all replicas. */
export function markerOf(side: Side): PrefixMarker {
  return markerAt(cursorOfMarker(side), side, side.commitIndex, side.state);
}

/** Builds the prefix marker (a Raft snapshot) that replaces all entries before `cursor`. */
export function markerAt<State extends SideToWrite["state"]>(
  cursor: Cursor,
  control: Control,
  commitIndex: number,
  state: State,
): Omit<PrefixMarker, "state"> & { readonly state: State } {
  const { index: firstIndex, term: previousTerm, offset: nextOffset, appendedAt } = cursor;
  const position = { firstIndex, previousTerm, nextOffset, appendedAt };
  return { ...position, ...controlOf(control), commitIndex, state };
}

export const SIDE_HEAD_BYTES = 144;
const MAGIC = 0x31534c50; // "PLS1"
const VERSION = 1;
const FOLLOWS_SPARSE = 1;

export function encodeSide(side: Side): Uint8Array {
  const { bytes, stateAt } = allocateSide(side, side.state.length);
  bytes.set(side.state, stateAt);
  return sealSide(bytes, crc32(bytes.subarray(SIDE_HEAD_BYTES)));
}

/** A `Side` whose state may still be a snapshot. */
export type SideToWrite = Omit<Side, "state"> & { readonly state: Uint8Array | ByteSnapshot };

/** Returns the same bytes as `encodeSide`, but yields to the event loop while it copies a large state. */
export async function encodeSideInTurns(side: SideToWrite): Promise<Uint8Array> {
  const { bytes, stateAt } = allocateSide(side, side.state.length);
  let checksum = 0;
  let checkedTo = SIDE_HEAD_BYTES;
  let at = stateAt;
  for (const piece of snapshotOf([side.state]).pieces()) {
    for (let from = 0; from < piece.length; from += limits.sideBytesPerTurn) {
      if (at - checkedTo >= limits.sideBytesPerTurn) {
        checksum = crc32(bytes.subarray(checkedTo, at), checksum);
        checkedTo = at;
        await nextTurn();
      }
      const slice = piece.subarray(from, from + limits.sideBytesPerTurn);
      bytes.set(slice, at);
      at += slice.length;
    }
  }
  assert(at === bytes.length, "a snapshot has the length that it states");
  return sealSide(bytes, crc32(bytes.subarray(checkedTo), checksum));
}

/** Returns the file's bytes without the state and the checksums. */
function allocateSide(
  side: Omit<Side, "state">,
  stateBytes: number,
): { readonly bytes: Uint8Array; readonly stateAt: number } {
  const configuration = withLineage(encodeConfiguration(side.configuration), side.lineage);
  const stateAt = SIDE_HEAD_BYTES + configuration.length;
  const bytes = new Uint8Array(stateAt + stateBytes);
  bytes.set(configuration, SIDE_HEAD_BYTES);
  putU32(bytes, 0, MAGIC);
  putU32(bytes, 4, VERSION);
  putU64(bytes, 16, side.firstIndex);
  putU64(bytes, 24, side.previousTerm);
  putU64(bytes, 32, side.nextOffset);
  putU64(bytes, 40, side.appendedAt);
  bytes.set(side.salt, 48);
  writeLogStart(bytes, 56, side.logStart);
  putU32(bytes, 88, side.featureLevel);
  putU32(bytes, 92, configuration.length);
  putU64(bytes, 96, side.configurationIndex);
  putU32(bytes, 104, stateBytes);
  putU32(bytes, 108, encodePrevious(side));
  putU64(bytes, 112, side.previousFirstIndex);
  putU64(bytes, 120, side.previousBytes);
  putU64(bytes, 128, side.commitIndex);
  putU64(bytes, 136, side.topicBytes ?? 0);
  return { bytes, stateAt };
}

function sealSide(bytes: Uint8Array, bodyChecksum: number): Uint8Array {
  putU32(bytes, 12, bodyChecksum);
  putU32(bytes, 8, headChecksum(bytes));
  return bytes;
}

function encodePrevious({ followsSparse, previousDefaultBytes = 0 }: SideHead): number {
  if (followsSparse === true) return FOLLOWS_SPARSE;
  return previousDefaultBytes < 2 ** 31 ? 2 * previousDefaultBytes : 0;
}

function headChecksum(bytes: Uint8Array): number {
  return crc32(bytes.subarray(12, SIDE_HEAD_BYTES), crc32(bytes.subarray(4, 8)));
}

/**
 * Decodes only the fixed-size header of a `.side` file. Returns undefined if the header is damaged. Throws
 * `UNSUPPORTED_FORMAT` for an unsupported format version or feature level.
 */
export function decodeSideHead(bytes: Uint8Array): SideHead | undefined {
  if (bytes.length < SIDE_HEAD_BYTES || getU32(bytes, 0) !== MAGIC) return undefined;
  if (getU32(bytes, 8) !== headChecksum(bytes)) return undefined;
  const version = getU32(bytes, 4);
  if (version !== VERSION) {
    throw unsupportedFormat(
      `a segment's .side file has version ${version}, which this version of proglog does not support`,
    );
  }
  const featureLevel = getU32(bytes, 88);
  checkFeatureLevel(featureLevel);
  return {
    firstIndex: getU64(bytes, 16),
    previousTerm: getU64(bytes, 24),
    nextOffset: getU64(bytes, 32),
    appendedAt: getU64(bytes, 40),
    salt: bytes.slice(48, 48 + SALT_BYTES),
    logStart: readLogStart(bytes, 56),
    featureLevel,
    previousFirstIndex: getU64(bytes, 112),
    previousBytes: getU64(bytes, 120),
    previousDefaultBytes: getU32(bytes, 108) >>> 1 || undefined,
    ...(getU32(bytes, 108) === FOLLOWS_SPARSE && { followsSparse: true }),
    commitIndex: getU64(bytes, 128),
    topicBytes: getU64(bytes, 136),
  };
}

/** Decodes the whole file. Returns undefined if any part is damaged. */
export function decodeSide(bytes: Uint8Array): Side | undefined {
  const side = viewOfSide(bytes);
  return side && { ...side, state: side.state.slice() };
}

/** Like `decodeSide`, but the state, which can have tens of megabytes, is a view of `bytes`. */
export function viewOfSide(bytes: Uint8Array): Side | undefined {
  const head = decodeSideHead(bytes);
  if (head === undefined) return undefined;
  const configurationBytes = getU32(bytes, 92);
  const stateBytes = getU32(bytes, 104);
  const stateAt = SIDE_HEAD_BYTES + configurationBytes;
  if (bytes.length !== stateAt + stateBytes) return undefined;
  if (getU32(bytes, 12) !== crc32(bytes.subarray(SIDE_HEAD_BYTES))) return undefined;
  const configuration = bytes.subarray(SIDE_HEAD_BYTES, stateAt);
  return {
    ...head,
    configurationIndex: getU64(bytes, 96),
    configuration: decodeConfiguration(configuration),
    ...lineageIn(configuration),
    state: bytes.subarray(stateAt),
  };
}

/** The log position just before the first entry that follows a prefix marker or a `.side` file. */
export function cursorOfMarker(marker: PrefixMarker | SideHead): Cursor {
  const { firstIndex, nextOffset, previousTerm, appendedAt } = marker;
  return { index: firstIndex, offset: nextOffset, term: previousTerm, appendedAt };
}
