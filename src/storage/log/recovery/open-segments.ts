/**
 * Opens the segments that recovery has found. For a sealed segment, only its size is determined. The active segment is
 * scanned, unless a clean shutdown has saved its state.
 */

import { assert, LAST_COPY_ADVICE, type ProglogError, TOPICS_LEVEL } from "#base";
import type { Configuration } from "#base";
import { durably } from "../disk/disk-errors.ts";
import type { DiskFile } from "../disk/disk.ts";
import { readAround } from "../disk/file-window.ts";
import type { Hole } from "../disk/file-window.ts";
import { controlAfter, controlOf } from "../format/control-entries.ts";
import type { Control } from "../format/control-entries.ts";
import { type DamagedRange, FENCE_BYTES } from "../format/entry.ts";
import { cursorOfMarker, decodeSide } from "../format/side-file.ts";
import type { Side } from "../format/side-file.ts";
import type { SyncedMark } from "../format/state-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { isShared, lossesIn, rewriteFences } from "../segment/damage.ts";
import { loadParts } from "../segment/indexed-starts.ts";
import { indexedBytesOf, Indexes, OffsetIndex } from "../segment/indexes.ts";
import { PartsIndex } from "../segment/parts-index.ts";
import type { ScanResult } from "../segment/scan.ts";
import {
  damagedFile,
  lastFence,
  readReplaceable,
  segmentPath,
  writeSide,
} from "../segment/segment-files.ts";
import type { ChainLink } from "../segment/segment-files.ts";
import { defaultBytesOf } from "../segment/segment-sizes.ts";
import { Segment } from "../segment/segment.ts";
import { findRanges } from "../sorted/sorted-ranges.ts";
import { isPlaceholder } from "../topics/log-state.ts";
import { replay } from "./history.ts";
import { skipLostTopics } from "./lost-topics.ts";

export function unreadableSide(directory: string, firstIndex: number): ProglogError {
  const path = segmentPath(directory, firstIndex, "side");
  return damagedFile(path, "is damaged and cannot be rebuilt");
}

/** All segments except the last. Each ends where the next one starts. */
export async function sealedSegments(
  options: ResolvedLogOptions,
  chain: readonly ChainLink[],
): Promise<Segment[]> {
  const sealed: Segment[] = [];
  for (const [i, link] of chain.slice(0, -1).entries()) {
    const next = chain[i + 1] as ChainLink;
    const sizeBytes = link.cold?.sizeBytes ?? (await sealedBytes(options, link, next));
    const segment = new Segment(
      options,
      link.head,
      sizeBytes,
      cursorOfMarker(next.head),
      link.cold,
    );
    if (next.head.previousFirstIndex === link.firstIndex) {
      segment.defaultBytes ??= next.head.previousDefaultBytes;
    }
    sealed.push(segment);
  }
  return sealed;
}

/**
 * Returns the size that a sealed segment's file should have, which exceeds its actual size if it has lost its end.
 *
 * The next segment's `.side` header has only the size at the time of sealing, and any sort, rewrite, merge or repair
 * changes that. A file of another size is complete if it ends with a fence that covers the segment's last entry.
 * Otherwise its size comes from its index or, failing that, from the lengths that a sorted file stores. The result can
 * then be too small, but a scan reports missing entries either way.
 */
async function sealedBytes(
  { disk, directory }: ResolvedLogOptions,
  { firstIndex, fileBytes, head: { salt } }: ChainLink,
  next: ChainLink,
): Promise<number> {
  if (fileBytes === next.head.previousBytes) return fileBytes;
  const path = segmentPath(directory, firstIndex, "log");
  const fence = await lastFence(disk, path, { fileBytes, salt });
  if (fence?.index === next.firstIndex - 1) return fileBytes;
  const index = await readReplaceable(disk, segmentPath(directory, firstIndex, "index"));
  const indexedBytes = index === undefined ? 0 : indexedBytesOf(index);
  const isIndexed = index !== undefined && OffsetIndex.decode(index, 0, indexedBytes) !== undefined;
  if (isIndexed && indexedBytes >= fileBytes) return indexedBytes;
  if (fileBytes === 0) return 0;
  const file = await disk.open(path, "read");
  const ranges = await findRanges(file, { sizeBytes: fileBytes, salt }).finally(() => file.close());
  return Math.max(fileBytes, ranges.endPosition + FENCE_BYTES);
}

interface ActiveOptions {
  readonly mark: SyncedMark | undefined;
  readonly configuration: Configuration;
  /**
   * Called before recovery truncates unreadable bytes at the end of the log. If the returned promise rejects, nothing
   * is truncated.
   */
  readonly loseTail: (hole: Hole) => Promise<void>;
}

/** The active segment, with the state and the damage that recovery found when opening it. */
export interface Active {
  readonly segment: Segment;
  /** Its file, open for writing. */
  readonly file: DiskFile;
  readonly control: Control;
  readonly commitIndex: number;
  /** The number of truncated bytes of an incomplete write. */
  readonly tornBytes: number;
  /** The end of the log was unreadable and was truncated; its content is unknown. */
  readonly tailLost: boolean;
  readonly damage: readonly DamagedRange[];
  /** The log was closed cleanly, so nothing had to be scanned. */
  readonly clean: boolean;
}

export async function openActive(
  options: ResolvedLogOptions,
  chain: readonly ChainLink[],
  known: ActiveOptions,
): Promise<Active> {
  const link = chain[chain.length - 1] as ChainLink;
  const { mark, configuration } = known;
  const { disk, directory } = options;
  const path = segmentPath(directory, link.firstIndex, "log");
  const file = await disk.open(path, "write");
  try {
    const clean =
      mark?.clean === true &&
      mark.segment === link.firstIndex &&
      mark.segmentBytes === link.fileBytes
        ? await openClean(options, link, mark)
        : undefined;
    if (clean !== undefined) return { ...clean, file };
    const side = await activeSide(options, chain, configuration);
    return { ...(await openUnclean(options, link, { ...known, side, file })), file };
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * Opens the active segment without scanning it, from the `.side` file and indexes that a clean shutdown wrote. Returns
 * undefined if any of them is missing or invalid.
 */
async function openClean(
  options: ResolvedLogOptions,
  link: ChainLink,
  mark: SyncedMark,
): Promise<Omit<Active, "file"> | undefined> {
  const { disk, directory } = options;
  const sidePath = segmentPath(directory, mark.index + 1, "side");
  const sideBytes = await readReplaceable(disk, sidePath);
  const side = sideBytes && decodeSide(sideBytes);
  if (side?.firstIndex !== mark.index + 1 || side.nextOffset !== mark.nextOffset) return undefined;
  const index = await readReplaceable(disk, segmentPath(directory, link.firstIndex, "index"));
  const time = await readReplaceable(disk, segmentPath(directory, link.firstIndex, "time"));
  const partsPath = segmentPath(directory, link.firstIndex, "parts");
  const parts =
    side.featureLevel < TOPICS_LEVEL
      ? new PartsIndex()
      : await loadParts(disk, partsPath, link.fileBytes);
  if (parts === undefined) return undefined;
  const indexes = Indexes.decode({ index, time, parts }, link.head.previousTerm, link.fileBytes);
  if (indexes === undefined) return undefined;
  const segment = new Segment(options, link.head, link.fileBytes, cursorOfMarker(side));
  segment.defaultBytes ??= side.previousDefaultBytes;
  segment.useIndexes(indexes);
  options.state.restore(side.state);
  const commitIndex = Math.max(side.commitIndex, mark.commitIndex);
  return {
    segment,
    control: controlOf(side),
    commitIndex,
    tornBytes: 0,
    tailLost: false,
    damage: [],
    clean: true,
  };
}

/** Scans the whole active segment and makes its valid part durable. */
async function openUnclean(
  options: ResolvedLogOptions,
  link: ChainLink,
  { side, file, mark, loseTail }: ActiveOptions & { readonly side: Side; readonly file: DiskFile },
): Promise<Omit<Active, "file">> {
  const durable = mark?.segment === link.firstIndex ? mark : undefined;
  const segment = new Segment(options, side, link.fileBytes, cursorOfMarker(side));
  const indexes = new Indexes(side.previousTerm);
  let control = controlOf(side);
  let defaultBytes = 0;
  options.state.restore(side.state);
  const result = await segment.scan({
    durable: durable ?? { index: 0, term: 0, nextOffset: 0 },
    onEntry: (entry, position) => {
      control = controlAfter(control, entry);
      options.state.apply(entry);
      indexes.note(entry, position);
      defaultBytes += defaultBytesOf(entry);
    },
  });
  indexes.noteDamage(result.damage);
  await skipLostTopics(segment, result.damage, options.state);
  if (result.unreadableTail !== undefined) await loseTail(result.unreadableTail);
  // Do not repair the fences of a sorted file. The scan reports positions in the original, unsorted layout, so writing
  // there would overwrite other data.
  await settle(file, segment.isSorted ? { ...result, damage: [] } : result, side.salt);
  segment.useIndexes(indexes);
  segment.shrink(result.endPosition, result.cursor);
  // After a short pause, only the mark has the last commit index. It does not apply to a log that has lost its end.
  const isMarkReached = durable !== undefined && durable.index < result.cursor.index;
  const marked = isMarkReached ? durable.commitIndex : 0;
  const commitIndex = Math.max(side.commitIndex, result.commitIndex, marked);
  const { tornBytes } = result;
  const damage = result.damage.filter((range) => range.fence === undefined);
  segment.noteDamage(damage);
  if (damage.length === 0) segment.defaultBytes = defaultBytes;
  const tailLost = result.unreadableTail !== undefined;
  return { segment, control, commitIndex, tornBytes, tailLost, damage, clean: false };
}

/**
 * Truncates an incomplete write and repairs damaged fences. Then writes all bytes after the last valid fence again, and
 * fsyncs them. Writing them again is necessary because, after an earlier failed fsync, they may exist only in the page
 * cache.
 */
async function settle(file: DiskFile, result: ScanResult, salt: Uint8Array): Promise<void> {
  if (result.tornBytes > 0) await file.truncate(result.endPosition);
  await rewriteFences(file, result.damage, salt);
  const from = result.lastFencePosition;
  const bytes = new Uint8Array(result.endPosition - from);
  let holes: readonly Hole[] = [];
  let read: number;
  try {
    read = await file.read(bytes, from);
  } catch (error) {
    ({ length: read, holes } = await readAround(error, file, bytes, from));
  }
  assert(read === bytes.length, "the scanned bytes can be read again");
  // Write back only the bytes that could be read. A read error may be transient, so overwriting an unreadable range
  // could destroy intact data.
  let at = from;
  for (const hole of [...holes, { position: result.endPosition, endPosition: 0 }]) {
    if (hole.position > at) {
      await file.write(bytes.subarray(at - from, hole.position - from), at);
    }
    at = hole.endPosition;
  }
  await durably(file.sync());
}

/** The `.side` file of the active segment; rebuilt if it is damaged. */
async function activeSide(
  options: ResolvedLogOptions,
  chain: readonly ChainLink[],
  configuration: Configuration,
): Promise<Side> {
  const { disk, directory } = options;
  const link = chain[chain.length - 1] as ChainLink;
  const path = segmentPath(directory, link.firstIndex, "side");
  const bytes = await readReplaceable(disk, path);
  const side = bytes && decodeSide(bytes);
  if (side !== undefined) return side;
  const rebuilt =
    link.firstIndex === 1
      ? { ...link.head, configuration, configurationIndex: 0, state: new Uint8Array(0) }
      : await sideFromSegmentBefore(options, chain, configuration);
  if (rebuilt === undefined) throw unreadableSide(directory, link.firstIndex);
  await writeSide(disk, path, rebuilt);
  await durably(disk.syncDirectory(directory));
  return rebuilt;
}

/**
 * Recomputes the content of the active segment's `.side` file by replaying the previous segment.
 *
 * If the previous segment has damaged entries, the result would permanently differ from the state of the other
 * replicas. For a replicated log, this function then throws, unless the `salvages` option is set.
 */
async function sideFromSegmentBefore(
  options: ResolvedLogOptions,
  chain: readonly ChainLink[],
  configuration: Configuration,
): Promise<Side | undefined> {
  const before = (await sealedSegments(options, chain)).pop();
  const start = before?.isCold === false ? await before.readSide() : undefined;
  if (start === undefined || isPlaceholder(start)) return undefined;
  const control = before && (await replay(before, options.state));
  if (before === undefined || control === undefined) return undefined;
  if (lossesIn(before).length > 0 && isShared(configuration, options) && !options.salvages) {
    const what = "and the .side file after it are both damaged: replace this server";
    const isTiered = chain.some(({ cold }) => cold !== undefined);
    throw damagedFile(before.path("log"), isTiered ? `${what}. ${LAST_COPY_ADVICE}` : what);
  }
  return {
    ...(chain[chain.length - 1] as ChainLink).head,
    ...control,
    previousFirstIndex: before.firstIndex,
    previousBytes: before.sizeBytes,
    state: options.state.encode(),
  };
}
