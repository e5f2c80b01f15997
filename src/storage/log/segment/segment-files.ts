import { join } from "node:path";
import { equalBytes, ProglogError } from "#base";
import type { IoFlow } from "#threads";
import { durably, ignoreMissing, unlessUnreadable } from "../disk/disk-errors.ts";
import type { Disk } from "../disk/disk.ts";
import type { ColdRow } from "../format/cold-list.ts";
import { FENCE_BYTES, FENCE_SALT_AT, isIntactFence, readFence } from "../format/entry.ts";
import type { Fence } from "../format/entry.ts";
import { logStartInitial } from "../format/log-start.ts";
import { decodeSideHead, encodeSideInTurns, SIDE_HEAD_BYTES } from "../format/side-file.ts";
import type { SideToWrite, SideHead } from "../format/side-file.ts";
import * as limits from "../limits.ts";

export type SegmentExtension = "log" | "index" | "time" | "parts" | "side" | "kept" | "newest";

/** The files that are rebuilt from the entries if they are missing. */
export const INDEX_FILES = ["index", "time", "parts"] as const;
/** The files that only cold segments have. */
export const COLD_FILES = ["kept", "newest"] as const;

/** The path of a segment's file. The name is the first index with 20 digits. */
export function segmentPath(
  directory: string,
  firstIndex: number,
  extension: SegmentExtension,
): string {
  return join(directory, `${String(firstIndex).padStart(20, "0")}.${extension}`);
}

export const STATE_FILE = "raft.state";
/** Holds a prefix marker (a Raft snapshot) while it is being installed. It then becomes a segment's `.side` file. */
export const INSTALL_FILE = "install.side";
/**
 * A truncation of an embedded log (`openLog`) can drop entries that deleted records. This file saves the log start and
 * the topic table beforehand, so that those deletions can be reapplied, even after a crash.
 */
export const DELETIONS_FILE = "deletions.side";
export const COLD_FILE = "cold.list";
export const SCRUB_FILE = "scrub.position";
const SEGMENT_FILE = /^(\d{20})\.(log|index|time|parts|side|kept|newest)$/;

/** The first index of the segment to which a file belongs; undefined for other files. */
export function segmentFileIndex(name: string): number | undefined {
  const digits = SEGMENT_FILE.exec(name)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** A segment as found in the directory, before it is validated. */
export interface FoundSegment {
  readonly firstIndex: number;
  /**
   * The header of the segment's `.side` file. If that file is damaged, the header is reconstructed from the first fence
   * in the `.log` file. Undefined if that fence is damaged too.
   */
  readonly head: SideHead | undefined;
  /** Whether `head` was reconstructed from the first fence. It then lacks the reference to the previous segment. */
  readonly guessed: boolean;
  readonly fileBytes: number;
  readonly cold?: ColdRow;
  /** Whether `cold` had to be reconstructed because the `cold.list` file was lost. */
  readonly isUnlisted?: boolean;
}

export type ChainLink = FoundSegment & { readonly head: NonNullable<FoundSegment["head"]> };

export interface FoundFiles {
  readonly names: readonly string[];
  readonly hasState: boolean;
  /** The first indexes of the segments that have a `.log` file, in ascending order. */
  readonly firstIndexes: readonly number[];
}

export async function listFiles(disk: Disk, directory: string): Promise<FoundFiles> {
  const names = await disk.list(directory);
  const firstIndexes = names
    .map((name) => SEGMENT_FILE.exec(name))
    .filter((match) => match?.[2] === "log")
    .map((match) => Number(match?.[1]))
    .sort((a, b) => a - b);
  return { names, hasState: names.includes(STATE_FILE), firstIndexes };
}

export async function findSegment(
  disk: Disk,
  directory: string,
  firstIndex: number,
): Promise<FoundSegment> {
  const log = await disk.open(segmentPath(directory, firstIndex, "log"), "read");
  try {
    const fileBytes = await log.size();
    const sidePath = segmentPath(directory, firstIndex, "side");
    const head = await unlessUnreadable(() => readHead(disk, sidePath));
    if (head?.firstIndex === firstIndex) return { firstIndex, head, guessed: false, fileBytes };
    const fence = new Uint8Array(FENCE_BYTES);
    const read = await log.read(fence, 0);
    const guess = read === FENCE_BYTES ? headFromFence(fence, firstIndex) : undefined;
    return { firstIndex, head: guess, guessed: true, fileBytes };
  } finally {
    await log.close();
  }
}

export async function readHead(disk: Disk, path: string): Promise<SideHead | undefined> {
  const file = await disk.open(path, "read").catch(ignoreMissing);
  if (file === undefined) return undefined;
  const bytes = new Uint8Array(SIDE_HEAD_BYTES);
  const read = await file.read(bytes, 0).finally(() => file.close());
  return decodeSideHead(bytes.subarray(0, read));
}

/**
 * Reconstructs the header of a `.side` file from the segment's first frame. That frame is a fence, which also stores
 * the index, term and offset at which the segment starts.
 */
function headFromFence(bytes: Uint8Array, firstIndex: number): SideHead | undefined {
  if (!isIntactFence(bytes, 0)) return undefined;
  const fence = readFence(bytes, 0);
  if (fence.index + fence.unsynced !== firstIndex - 1) return undefined;
  return {
    firstIndex,
    previousTerm: fence.term,
    nextOffset: fence.nextOffset,
    appendedAt: fence.appendedAt,
    salt: bytes.slice(FENCE_SALT_AT, FENCE_BYTES),
    logStart: logStartInitial,
    featureLevel: 0,
    previousFirstIndex: 0,
    previousBytes: 0,
    commitIndex: fence.commitIndex,
    topicBytes: 0,
  };
}

/** Reads the fence at the end of a segment file. Undefined unless the file ends in an intact fence with `salt`. */
export async function lastFence(
  disk: Disk,
  path: string,
  { fileBytes, salt }: { readonly fileBytes: number; readonly salt: Uint8Array },
): Promise<Fence | undefined> {
  if (fileBytes < FENCE_BYTES) return undefined;
  const bytes = new Uint8Array(FENCE_BYTES);
  const file = await disk.open(path, "read");
  await unlessUnreadable(() => file.read(bytes, fileBytes - FENCE_BYTES)).finally(() =>
    file.close(),
  );
  const isWhole = isIntactFence(bytes, 0) && equalBytes(bytes.subarray(FENCE_SALT_AT), salt);
  return isWhole ? readFence(bytes, 0) : undefined;
}

/** Deletes files left behind by an interrupted operation: incomplete files, and files that belong to no segment. */
export async function sweep(
  disk: Disk,
  directory: string,
  keep: {
    readonly firstIndexes: readonly number[];
    readonly cold: ReadonlySet<number>;
    readonly closingSide: number | undefined;
    /** The first index of a segment that recovery has scanned. Its index files may be outdated, so they are deleted. */
    readonly scanned: number | undefined;
  },
): Promise<void> {
  const segments = new Set(keep.firstIndexes);
  for (const name of await disk.list(directory)) {
    const match = SEGMENT_FILE.exec(name);
    const first = Number(match?.[1]);
    const isClosing = match?.[2] === "side" && first === keep.closingSide;
    const orphan = match !== null && !segments.has(first) && !isClosing;
    const isOld = first === keep.scanned && INDEX_FILES.some((index) => index === match?.[2]);
    const wasCold =
      name === COLD_FILE
        ? keep.cold.size === 0
        : COLD_FILES.some((each) => each === match?.[2]) && !keep.cold.has(first);
    if (orphan || isOld || wasCold || name.endsWith(".tmp")) {
      await unlinkIfThere(disk, join(directory, name));
    }
  }
}

/** Deletes the files of a segment that is empty or before the log start. */
export async function removeSegmentFiles(
  disk: Disk,
  directory: string,
  firstIndex: number,
): Promise<void> {
  for (const extension of ["log", ...INDEX_FILES, "side"] as const) {
    await unlinkIfThere(disk, segmentPath(directory, firstIndex, extension));
  }
}

/**
 * Creates the `DATA_LOSS` error for a damaged file. Its message is the path followed by `what`, such as "is damaged".
 */
export function damagedFile(file: string, what: string): ProglogError {
  return new ProglogError("DATA_LOSS", `${file} ${what}`, { details: { file } });
}

export class MissingSegment extends ProglogError {
  /** The first index of the missing segment; undefined if the active segment is the one that is missing. */
  readonly sealedFirstIndex: number | undefined;

  /** `before` is an entry index that lies after the missing segment. The message uses it to locate the gap. */
  constructor(directory: string, before: number, sealedFirstIndex?: number) {
    super(
      "DATA_LOSS",
      `the segment before index ${before} is missing from ${directory}. Restore it from a backup`,
      { details: { directory, before: String(before) } },
    );
    this.sealedFirstIndex = sealedFirstIndex;
  }
}

/** Writes and fsyncs a `.side` file. The caller fsyncs the directory to make its name durable. */
export async function writeSide(disk: Disk, path: string, side: SideToWrite): Promise<void> {
  await writeWhole(disk, path, await encodeSideInTurns(side));
}

/** Replaces any small file atomically. Writes of one path must not overlap, because they share a temporary name. */
export async function writeWhole(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const temporary = `${path}.tmp`;
  const file = await disk.open(temporary, "replace");
  try {
    await file.write(bytes, 0);
    await durably(file.sync());
  } finally {
    await file.close();
  }
  await disk.rename(temporary, path);
}

/** The content of a small file; undefined if it does not exist or is too large to be valid. */
export async function readWhole(
  disk: Disk,
  path: string,
  flow?: IoFlow,
): Promise<Uint8Array | undefined> {
  const file = await disk.open(path, "read", flow).catch(ignoreMissing);
  if (file === undefined) return undefined;
  try {
    const size = await file.size();
    if (size > limits.sideFileBytesMax) return undefined;
    const bytes = new Uint8Array(size);
    const read = await file.read(bytes, 0);
    return bytes.subarray(0, read);
  } finally {
    await file.close();
  }
}

/** Like `readWhole`, for a file that can be rebuilt. See `unlessUnreadable`. */
export function readReplaceable(
  disk: Disk,
  path: string,
  flow?: IoFlow,
): Promise<Uint8Array | undefined> {
  return unlessUnreadable(() => readWhole(disk, path, flow));
}

export async function unlinkIfThere(disk: Disk, path: string): Promise<void> {
  await disk.unlink(path).catch(ignoreMissing);
}
