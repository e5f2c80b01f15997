import { join } from "node:path";
import { assert, NO_MEMBERS, ProglogError, TOPICS_LEVEL } from "../../base/index.ts";
import type { Configuration, Observer } from "../../base/index.ts";
import { durably } from "../disk/disk-errors.ts";
import type { DiskFile } from "../disk/disk.ts";
import type { FilePool } from "../disk/file-pool.ts";
import { readAround } from "../disk/file-window.ts";
import type { Hole } from "../disk/file-window.ts";
import { controlAfter, controlOf } from "../format/control-entries.ts";
import type { Control } from "../format/control-entries.ts";
import { logStartInitial } from "../format/log-start.ts";
import { decodeSide } from "../format/side-file.ts";
import type { Side } from "../format/side-file.ts";
import { StateFile } from "../format/state-file.ts";
import type { HardState, SyncedMark } from "../format/state-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { Indexes } from "../segment/indexes.ts";
import { PartsIndex } from "../segment/parts-index.ts";
import type { Cursor, DamagedRange, ScanResult } from "../segment/scan.ts";
import {
  findSegment,
  lastFence,
  listFiles,
  missingSegment,
  readReplaceable,
  removeSegmentFiles,
  segmentPath,
  STATE_FILE,
  sweep,
  writeSide,
} from "../segment/segment-files.ts";
import type { FoundFiles, FoundSegment } from "../segment/segment-files.ts";
import { createSegment, Segment, startOf } from "../segment/segment.ts";
import { replay } from "./history.ts";
import { skipLostTopics } from "./lost-topics.ts";
import { isShared, lossesIn, rewriteFences } from "./repair.ts";
import { finishCut, finishInstall } from "./truncation.ts";

/** The result of a recovery. All of it is durable. */
export interface Recovered {
  readonly stateFile: StateFile;
  readonly segments: readonly Segment[];
  /** The file of the active segment, open for writing. */
  readonly file: DiskFile;
  readonly control: Control;
  readonly end: Cursor;
  readonly commitIndex: number;
  /** The number of truncated bytes of an incomplete write. */
  readonly tornBytes: number;
  readonly damage: readonly DamagedRange[];
  /** The end of the log was unreadable and was truncated; its content is unknown. */
  readonly tailLost: boolean;
  /** `raft.state` was missing or unreadable and was rebuilt from the log. */
  readonly stateLost: boolean;
  /** The log was closed cleanly, so nothing had to be scanned. */
  readonly clean: boolean;
}

/** The findings of a recovery, for the operator. */
export type RecoveryReport = Pick<
  Recovered,
  "tornBytes" | "tailLost" | "damage" | "stateLost" | "clean"
>;

export interface RecoveryContext {
  readonly options: ResolvedLogOptions;
  readonly files: FilePool;
}

/**
 * Opens a log directory: finds its segments and the end of the active one, truncates an incomplete
 * write, and makes everything that is kept durable before it is used.
 *
 * The order is important. First, an interrupted installation or truncation is completed. Then the
 * chain of segments is checked from the newest one backwards, because each `.side` file names the
 * previous segment. Then the active segment is read, unless a clean stop has left its indexes and
 * closing state.
 */
export async function recover(context: RecoveryContext): Promise<Recovered> {
  const found = await listFiles(context.options.disk, context.options.directory);
  const opened = found.hasState ? await openState(context) : undefined;
  try {
    return await recoverFrom(context, found, opened);
  } catch (error) {
    await opened?.close();
    throw error;
  }
}

async function recoverFrom(
  context: RecoveryContext,
  files: FoundFiles,
  opened: StateFile | undefined,
): Promise<Recovered> {
  const { disk, directory, ifMissing } = context.options;
  let found = files;
  const isMissing = opened === undefined && found.firstIndexes.length === 0;
  if (isMissing && ifMissing === "refuse") throw lostLog(directory);
  const isLost = isMissing && ifMissing === "damaged";
  const isFresh = isMissing && !isLost && !found.hasState;
  if ((opened?.hard.installing ?? 0) > 0) {
    await finishInstall(context.options, opened as StateFile);
    found = await listFiles(disk, directory);
  }
  if (opened?.mark?.cutting === true) {
    await finishCut(context.options, opened, opened.mark);
    found = await listFiles(disk, directory);
  }
  const stateFile =
    isFresh || isLost
      ? await createState(context, isLost ? emptiedHardState(context) : freshHardState(context))
      : opened;
  const chain = await findChain(context, found.firstIndexes, stateFile?.mark);
  if (chain.length === 0) chain.push(await createFirst(context, stateFile));
  const { configuration } = stateFile?.hard ?? freshHardState(context);
  const active = await openActive(context, chain, {
    mark: stateFile?.mark,
    configuration,
    loseTail: (hole) => loseTail(stateFile, hole),
  });
  if (isFrontMissing(chain[0] as ChainLink, active)) {
    await active.file.close();
    throw missingSegment(directory, (chain[0] as ChainLink).firstIndex);
  }
  const hard = lostHardState(active.control, active.segment.end.term);
  const kept = stateFile ?? (await createState(context, hard));
  await sweep(disk, directory, {
    firstIndexes: chain.map((each) => each.firstIndex),
    closingSide: active.clean ? active.segment.end.index : undefined,
    scanned: active.clean ? undefined : active.segment.firstIndex,
  });
  if (!active.clean) {
    // The names found here may not be durable yet, but new entries will depend on them.
    await durably(disk.syncDirectory(directory));
    // Writes the mark even if it is unchanged: a killed process may have left it only in the page
    // cache, while the mark on disk still requests a truncation that would delete new entries.
    await durably(kept.lowerMark(markOf(active.segment)));
  }
  return {
    ...active,
    stateFile: kept,
    segments: [...(await sealedSegments(context, chain)), active.segment],
    end: active.segment.end,
    stateLost: stateFile === undefined || isLost,
  };
}

/**
 * An unreadable end may contain acknowledged entries. In a cluster it may be truncated, because the
 * other replicas have them, after this replica is durably marked as damaged. A sole voter keeps it
 * and refuses to start.
 */
async function loseTail(stateFile: StateFile | undefined, { error }: Hole): Promise<void> {
  const hard = stateFile?.hard;
  if (stateFile === undefined || hard === undefined || hard.configuration.voters.length < 2) {
    throw error;
  }
  await durably(stateFile.saveHard({ ...hard, damaged: true }));
}

function markOf(segment: Segment): SyncedMark {
  const { index, term, offset } = segment.end;
  return {
    index: index - 1,
    term,
    nextOffset: offset,
    segment: segment.firstIndex,
    segmentBytes: segment.sizeBytes,
    clean: false,
    cutting: false,
  };
}

function freshHardState({ options }: RecoveryContext): HardState {
  const { vote, configuration } = options.initial;
  return { term: 1, vote, configurationIndex: 0, configuration, installing: 0, damaged: false };
}

/** The vote is lost, so the replica is marked as damaged. */
function lostHardState(control: Control, lastTerm: number): HardState {
  const { configuration, configurationIndex } = control;
  const term = Math.max(lastTerm, 1);
  return { term, vote: 0, configurationIndex, configuration, installing: 0, damaged: true };
}

/** Nothing is left, not even the configuration; the leader will send it. */
function emptiedHardState(context: RecoveryContext): HardState {
  return { ...freshHardState(context), vote: 0, configuration: NO_MEMBERS, damaged: true };
}

function lostLog(directory: string): ProglogError {
  const message =
    `${directory} held a log, and nothing of it is left. Restore it from a backup, or, to start ` +
    `an empty log with a new identity, remove the whole data directory`;
  return new ProglogError("DATA_LOSS", message, { details: { directory } });
}

function openState({ options }: RecoveryContext): Promise<StateFile | undefined> {
  return StateFile.open(options.disk, join(options.directory, STATE_FILE), options.fsync);
}

function createState({ options }: RecoveryContext, hard: HardState): Promise<StateFile> {
  return StateFile.create(options.disk, join(options.directory, STATE_FILE), hard, options);
}

type ChainLink = FoundSegment & { readonly head: NonNullable<FoundSegment["head"]> };

/** The segments of the log, oldest first. Throws if one is missing. */
async function findChain(
  { options }: RecoveryContext,
  firstIndexes: readonly number[],
  mark: SyncedMark | undefined,
): Promise<ChainLink[]> {
  const { disk, directory } = options;
  const found: FoundSegment[] = [];
  for (const first of firstIndexes) found.push(await findSegment(disk, directory, first));
  while (await dropUnbornSegment(options, found));
  const last = found[found.length - 1];
  if (mark !== undefined && mark.index > 0 && mark.segment > (last?.firstIndex ?? 0)) {
    throw missingSegment(directory, mark.index + 1);
  }
  const chain: ChainLink[] = [];
  for (const link of found.reverse()) {
    const { head } = link;
    if (head === undefined) throw unreadableSide(directory, link.firstIndex);
    const next = chain[0];
    if (next !== undefined && !next.guessed && next.head.previousFirstIndex !== link.firstIndex) {
      if (next.firstIndex <= next.head.logStart.index) break;
      throw missingSegment(directory, next.firstIndex);
    }
    chain.unshift({ ...link, head });
  }
  return chain;
}

/**
 * Whether the first segment names a previous one that no log start has deleted. If entries of the
 * active segment are lost, the log start may be among them.
 */
function isFrontMissing({ head, guessed }: ChainLink, { control, damage }: Active): boolean {
  if (guessed || head.previousFirstIndex === 0 || damage.length > 0) return false;
  return head.firstIndex > control.logStart.index;
}

/**
 * Removes an empty last segment whose creation was interrupted: its head is missing, or the segment
 * before it continued to grow. Returns true if one was removed.
 */
async function dropUnbornSegment(
  { disk, directory }: ResolvedLogOptions,
  found: FoundSegment[],
): Promise<boolean> {
  const last = found[found.length - 1];
  if (last === undefined || last.fileBytes > 0) return false;
  const before = found[found.length - 2];
  const outgrown = before !== undefined && before.fileBytes > (last.head?.previousBytes ?? 0);
  if (last.head !== undefined && !outgrown) return false;
  if (last.head === undefined && before === undefined && last.firstIndex !== 1) return false;
  await removeSegmentFiles(disk, directory, last.firstIndex);
  found.pop();
  return true;
}

function unreadableSide(directory: string, firstIndex: number): ProglogError {
  const path = segmentPath(directory, firstIndex, "side");
  return new ProglogError("DATA_LOSS", `${path} is damaged and cannot be rebuilt`, {
    details: { file: path },
  });
}

async function createFirst(
  { options, files }: RecoveryContext,
  stateFile: StateFile | undefined,
): Promise<ChainLink> {
  const { configuration, configurationIndex } =
    stateFile?.hard ?? freshHardState({ options, files });
  const { segment, file } = await createSegment(
    { ...options, files },
    {
      firstIndex: 1,
      previousTerm: 0,
      nextOffset: 0,
      appendedAt: 0,
      logStart: logStartInitial,
      featureLevel: 0,
      previousFirstIndex: 0,
      previousBytes: 0,
      commitIndex: 0,
      topicBytes: 0,
      configuration,
      configurationIndex,
      state: new Uint8Array(0),
    },
  );
  await file.close();
  return { firstIndex: 1, head: segment.head, guessed: false, fileBytes: 0 };
}

/** All segments except the last. Each ends where the next one starts. */
async function sealedSegments(
  { options, files }: RecoveryContext,
  chain: readonly ChainLink[],
): Promise<Segment[]> {
  const sealed: Segment[] = [];
  for (const [i, link] of chain.slice(0, -1).entries()) {
    const next = chain[i + 1] as ChainLink;
    const sizeBytes = await sealedBytes(options, link, next);
    const place = { ...options, files, head: link.head, sizeBytes };
    sealed.push(new Segment({ ...place, end: startOf(next.head) }));
  }
  return sealed;
}

/**
 * The size of a sealed segment. The next one knows it, unless this one was rewritten later: then it
 * is complete, which its last fence confirms.
 */
async function sealedBytes(
  { disk, directory }: ResolvedLogOptions,
  { firstIndex, fileBytes, head }: ChainLink,
  next: ChainLink,
): Promise<number> {
  const { previousBytes } = next.head;
  if (next.guessed || fileBytes === previousBytes) return fileBytes;
  const fence = await lastFence(disk, segmentPath(directory, firstIndex, "log"), {
    fileBytes,
    salt: head.salt,
  });
  return fence?.index === next.firstIndex - 1 ? fileBytes : previousBytes;
}

interface ActiveOptions {
  readonly mark: SyncedMark | undefined;
  readonly configuration: Configuration;
  /** Called before an unreadable end is truncated. */
  readonly loseTail: (hole: Hole) => Promise<void>;
}

interface Active {
  readonly segment: Segment;
  readonly file: DiskFile;
  readonly control: Control;
  readonly commitIndex: number;
  readonly tornBytes: number;
  readonly tailLost: boolean;
  readonly damage: readonly DamagedRange[];
  readonly clean: boolean;
}

async function openActive(
  context: RecoveryContext,
  chain: readonly ChainLink[],
  options: ActiveOptions,
): Promise<Active> {
  const link = chain[chain.length - 1] as ChainLink;
  const { mark, configuration } = options;
  const { disk, directory } = context.options;
  const path = segmentPath(directory, link.firstIndex, "log");
  const file = await disk.open(path, "write");
  try {
    const clean =
      mark?.clean === true &&
      mark.segment === link.firstIndex &&
      mark.segmentBytes === link.fileBytes
        ? await openClean(context, link, mark)
        : undefined;
    if (clean !== undefined) return { ...clean, file };
    const side = await activeSide(context, chain, configuration);
    return { ...(await openUnclean(context, link, { ...options, side, file })), file };
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** Opens the log after a clean stop, from the closing `.side` file and the indexes. */
async function openClean(
  { options, files }: RecoveryContext,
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
  const parts =
    side.featureLevel < TOPICS_LEVEL ? new PartsIndex() : await loadParts(options, link);
  if (parts === undefined) return undefined;
  const indexes = Indexes.decode({ index, time, parts }, link.head.previousTerm, link.fileBytes);
  if (indexes === undefined) return undefined;
  const place = { disk, files, directory, head: link.head, sizeBytes: link.fileBytes };
  const segment = new Segment({ ...place, end: startOf(side) });
  segment.useIndexes(indexes);
  options.state.restore(side.state);
  const { commitIndex } = side;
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

async function loadParts(
  { disk, directory }: ResolvedLogOptions,
  { firstIndex, fileBytes }: ChainLink,
): Promise<PartsIndex | undefined> {
  try {
    const file = await disk.open(segmentPath(directory, firstIndex, "parts"), "read");
    return await PartsIndex.load(file, fileBytes).finally(() => file.close());
  } catch {
    // The segment is scanned instead.
    return undefined;
  }
}

/** Scans the whole active segment and makes its valid part durable. */
async function openUnclean(
  { options, files }: RecoveryContext,
  link: ChainLink,
  { side, file, mark, loseTail }: ActiveOptions & { readonly side: Side; readonly file: DiskFile },
): Promise<Omit<Active, "file">> {
  const { disk, directory } = options;
  const durable = mark?.segment === link.firstIndex ? mark : undefined;
  const parts = { disk, files, directory, head: side, sizeBytes: link.fileBytes };
  const segment = new Segment({ ...parts, end: startOf(side) });
  const indexes = new Indexes(side.previousTerm);
  let control = controlOf(side);
  options.state.restore(side.state);
  const result = await segment.scan({
    ...(durable === undefined ? { durable: { index: 0, term: 0, nextOffset: 0 } } : { durable }),
    onEntry: (entry, position) => {
      control = controlAfter(control, entry);
      options.state.apply(entry);
      indexes.note(entry, position);
      return undefined;
    },
  });
  indexes.parts?.aborted.noteDamage(result.damage);
  await skipLostTopics(segment, result.damage, options.state);
  if (result.unreadableTail !== undefined) await loseTail(result.unreadableTail);
  await settle(file, result, side.salt);
  segment.useIndexes(indexes);
  segment.shrink(result.endPosition, result.cursor);
  const commitIndex = Math.max(side.commitIndex, result.commitIndex);
  const { tornBytes } = result;
  const damage = result.damage.filter((range) => range.fence === undefined);
  segment.noteDamage(damage);
  const tailLost = result.unreadableTail !== undefined;
  return { segment, control, commitIndex, tornBytes, tailLost, damage, clean: false };
}

/**
 * Truncates an incomplete write, repairs damaged fences, then rewrites and fsyncs everything after
 * the last valid fence. After a failed fsync, the page cache can contain bytes that the disk does
 * not have; rewriting them makes both equal.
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
  // Unreadable ranges are not overwritten, because they may become readable again.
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
  context: RecoveryContext,
  chain: readonly ChainLink[],
  configuration: Configuration,
): Promise<Side> {
  const { disk, directory } = context.options;
  const link = chain[chain.length - 1] as ChainLink;
  const path = segmentPath(directory, link.firstIndex, "side");
  const bytes = await readReplaceable(disk, path);
  const side = bytes && decodeSide(bytes);
  if (side !== undefined) return side;
  const rebuilt =
    link.firstIndex === 1
      ? { ...link.head, configuration, configurationIndex: 0, state: new Uint8Array(0) }
      : await sideFromSegmentBefore(context, chain, configuration);
  if (rebuilt === undefined) throw unreadableSide(directory, link.firstIndex);
  await writeSide(disk, path, rebuilt);
  await durably(disk.syncDirectory(directory));
  return rebuilt;
}

/**
 * Computes the state before a segment from the previous segment. If that lacks entries too, the state
 * would differ from that of other replicas for good.
 */
async function sideFromSegmentBefore(
  { options, files }: RecoveryContext,
  chain: readonly ChainLink[],
  configuration: Configuration,
): Promise<Side | undefined> {
  const before = (await sealedSegments({ options, files }, chain)).pop();
  const control = before && (await replay(before, options.state));
  if (before === undefined || control === undefined) return undefined;
  if (lossesIn(before).length > 0 && isShared(configuration, options) && !options.salvages) {
    const file = before.path("log");
    const message = `${file} and the .side file after it are both damaged: replace this server`;
    throw new ProglogError("DATA_LOSS", message, { details: { file } });
  }
  return {
    ...(chain[chain.length - 1] as ChainLink).head,
    ...control,
    previousFirstIndex: before.firstIndex,
    previousBytes: before.sizeBytes,
    state: options.state.encode(),
  };
}

/** Logs the findings of a recovery. */
export function reportRecovery(observer: Observer, found: RecoveryReport): void {
  const { tornBytes: bytes } = found;
  if (found.tailLost) observer.log("error", "log.tail-unreadable", { bytes });
  else if (bytes > 0) observer.log("warn", "log.torn-tail-cut", { bytes });
  if (found.stateLost) observer.log("error", "log.state-lost", {});
  for (const { position, fromOffset, toOffset } of found.damage) {
    observer.log("error", "log.damage-found", { position, fromOffset, toOffset });
  }
}
