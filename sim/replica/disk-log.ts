import { crc32 } from "node:zlib";
import type { EntryFacts, VoteFacts } from "../checkers/index.ts";
import type { FaultDisk, Side } from "../disk/index.ts";
import { withRestoredFrames } from "./sorted-chunks.ts";

const HEADER_BYTES = 48;
const SKIP = 253;
const FENCE = 255;
const STATE_COPIES_AT = [0, 8_192];
const STATE_HEAD_BYTES = 56;
const STATE_MAGIC = "PLRS";

export interface DiskEntry extends Omit<EntryFacts, "digest"> {
  /** Its position in the bytes that were read. */
  readonly at: number;
  readonly baseOffset: number;
  readonly recordCount: number;
  readonly type: number;
  readonly payload: Uint8Array;
  /** A skip stands for several entries. */
  readonly lastIndex: number;
  readonly skip: { readonly nextOffset: number; readonly needs: number } | undefined;
}

export function segmentNames(disk: FaultDisk, directory: string, side: Side): string[] {
  return disk.medium.names(directory, side).filter((name) => name.endsWith(".log"));
}

/** The entries `[from, end)` of a merge whose result is durable, but does not have the name of a segment yet. */
export function committedMerge(
  disk: FaultDisk,
  directory: string,
): readonly [from: number, end: number] | undefined {
  const name = disk.medium.lastName(directory, ".merge", "durable");
  return name === undefined ? undefined : [Number(name.slice(0, 20)), Number(name.slice(21, 41))];
}

/** The last entry of a log; an empty segment does not give its term. */
export interface LastEntry {
  readonly index: number;
  readonly term: number | undefined;
}

/**
 * How far a log is durable, from the bytes on its disk. It is requested often, so each search
 * continues at the last known frame as long as that frame has the same checksum.
 */
export class DurableEnd {
  readonly #directory: string;
  #name = "";
  /** The position of the last known entry, and its checksum. */
  #at = 0;
  #checksum = 0;

  constructor(directory: string) {
    this.#directory = directory;
  }

  lastIndex(disk: FaultDisk): number {
    return this.last(disk).index;
  }

  last(disk: FaultDisk): LastEntry {
    // A start completes the installation of a piece, whose name is `<first index>-<end index>.piece`.
    const piece = disk.medium.lastName(this.#directory, ".piece", "durable");
    if (piece !== undefined) return { index: Number(piece.slice(21, 41)) - 1, term: undefined };
    const name = disk.medium.lastName(this.#directory, ".log", "durable");
    if (name === undefined) return { index: 0, term: undefined };
    // An empty segment proves that everything before it was durable.
    const before = { index: Number(name.slice(0, 20)) - 1, term: undefined };
    return this.#lastIn(disk, name) ?? before;
  }

  #lastIn(disk: FaultDisk, name: string): LastEntry | undefined {
    const path = `${this.#directory}/${name}`;
    let at = name === this.#name ? this.#at : 0;
    let bytes = disk.medium.bytesFrom(path, at, "durable");
    if (
      at > 0 &&
      (bytes.length < HEADER_BYTES || viewOf(bytes).getUint32(4, true) !== this.#checksum)
    ) {
      at = 0;
      bytes = disk.medium.bytes(path, "durable");
    }
    const last = parseSegment(bytes).at(-1);
    if (last === undefined) return undefined;
    this.#name = name;
    this.#at = at + last.at;
    this.#checksum = viewOf(bytes).getUint32(last.at + 4, true);
    return { index: last.lastIndex, term: last.term };
  }
}

/**
 * The position of a segment's last fence, up to which its bytes are confirmed as durable; 0 without
 * one.
 */
export function lastFenceAt(bytes: Uint8Array): number {
  let fenceAt = 0;
  forEachFrame(withRestoredFrames(bytes), (view, at) => {
    if (view.getUint8(at + 44) === FENCE) fenceAt = at;
  });
  return fenceAt;
}

/**
 * The entries of a segment up to the first frame with a wrong checksum. Parsed from `docs/internals/format.md`,
 * without the code of the log.
 */
export function parseSegment(stored: Uint8Array): DiskEntry[] {
  const bytes = withRestoredFrames(stored);
  const entries: DiskEntry[] = [];
  forEachFrame(bytes, (view, at, end) => {
    const type = view.getUint8(at + 44);
    if (type === FENCE) return;
    const u64 = (position: number): number => Number(view.getBigUint64(at + position, true));
    entries.push({
      at,
      index: u64(8),
      term: u64(16),
      baseOffset: u64(24),
      recordCount: view.getUint32(at + 40, true),
      type,
      payload: bytes.subarray(at + HEADER_BYTES, end),
      lastIndex: type === SKIP ? u64(HEADER_BYTES) - 1 : u64(8),
      skip:
        type === SKIP
          ? { nextOffset: u64(HEADER_BYTES + 8), needs: u64(HEADER_BYTES + 16) }
          : undefined,
    });
  });
  return entries;
}

/** Visits each frame up to the first one with a wrong checksum. */
function forEachFrame(
  bytes: Uint8Array,
  found: (view: DataView, at: number, end: number) => void,
): void {
  const view = viewOf(bytes);
  for (let at = 0; at + HEADER_BYTES <= bytes.length;) {
    const length = view.getUint32(at, true);
    const end = at + 8 + length;
    if (length < HEADER_BYTES - 8 || end > bytes.length) return;
    const lengthCrc = crc32(bytes.subarray(at, at + 4));
    if (crc32(bytes.subarray(at + 8, end), lengthCrc) !== view.getUint32(at + 4, true)) return;
    found(view, at, end);
    at = end;
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * The term and vote that certainly survive a power failure: the older of the two copies, since a
 * vote must be in both before it is sent. Parsed from `docs/internals/format.md`, without the code of the
 * log.
 */
export function durableVote(disk: FaultDisk, directory: string): VoteFacts {
  const path = `${directory}/raft.state`;
  if (!disk.medium.has(path, "durable")) return { term: 0, vote: 0 };
  const bytes = disk.medium.bytes(path, "durable");
  const copies = STATE_COPIES_AT.map((at) => readStateCopy(bytes.subarray(at, at + 8_192)));
  return copies.reduce((a, b) => (a.sequence <= b.sequence ? a : b));
}

function readStateCopy(slot: Uint8Array): VoteFacts & { readonly sequence: number } {
  const nothing = { sequence: 0, term: 0, vote: 0 };
  if (slot.length < STATE_HEAD_BYTES) return nothing;
  const view = new DataView(slot.buffer, slot.byteOffset, slot.byteLength);
  const magic = String.fromCharCode(...slot.subarray(0, 4));
  const end = STATE_HEAD_BYTES + view.getUint16(12, true);
  if (magic !== STATE_MAGIC || end > slot.length) return nothing;
  const checksum = crc32(slot.subarray(12, end), crc32(slot.subarray(4, 8)));
  if (checksum !== view.getUint32(8, true)) return nothing;
  const word = (at: number): number => Number(view.getBigUint64(at, true));
  return { sequence: word(16), term: word(24), vote: word(32) };
}
