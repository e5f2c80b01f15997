import { join } from "node:path";
import { hasCode, NO_MEMBERS, ProglogError, SPARSE_LEVEL } from "#base";
import type { Observer } from "#base";
import { findCold, findLeadingCold, storeRebuiltList } from "../cold/list-file.ts";
import { durably } from "../disk/disk-errors.ts";
import type { DiskFile } from "../disk/disk.ts";
import type { Hole } from "../disk/file-window.ts";
import type { Control } from "../format/control-entries.ts";
import { logStartInitial } from "../format/log-start.ts";
import { markerAt, type SideHead } from "../format/side-file.ts";
import { StateFile, syncedMarkAt } from "../format/state-file.ts";
import type { HardState, SyncedMark } from "../format/state-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { isShared } from "../segment/damage.ts";
import type { Cursor } from "../segment/scan.ts";
import {
  COLD_FILE,
  findSegment,
  listFiles,
  MissingSegment,
  readHead,
  removeSegmentFiles,
  segmentPath,
  SCRUB_FILE,
  STATE_FILE,
  sweep,
} from "../segment/segment-files.ts";
import type { ChainLink, FoundFiles, FoundSegment } from "../segment/segment-files.ts";
import { createSegment } from "../segment/create-segment.ts";
import type { Segment } from "../segment/segment.ts";
import { finishInstallation, interruptedIn } from "../sparse/install.ts";
import { provenCommitIndex } from "./history.ts";
import { forgetEmptyActive, replaceActiveFile, replaceSealedFiles } from "./missing-files.ts";
import { type Active, openActive, sealedSegments, unreadableSide } from "./open-segments.ts";
import { finishCut, finishInstall, forgetPredecessor } from "./truncation-steps.ts";

/** The result of a recovery. All the entries and state that it describes are durable on the disk. */
export interface Recovered extends Omit<Active, "segment"> {
  readonly stateFile: StateFile;
  readonly segments: readonly Segment[];
  readonly end: Cursor;
  /** `raft.state` was missing or unreadable and was rebuilt from the log. */
  readonly stateLost: boolean;
  readonly hasScrubPosition: boolean;
}

/** The findings of a recovery, for the operator. */
export type RecoveryReport = Pick<
  Recovered,
  "tornBytes" | "tailLost" | "damage" | "stateLost" | "clean"
>;

/**
 * Opens a log directory: finds its segments and the end of the active one, truncates an incomplete
 * write, and makes everything that is kept durable before it is used.
 *
 * The order is important. First, an interrupted installation or truncation is completed. Then the
 * chain of segments is checked from the newest one backwards, because each `.side` file names the
 * previous segment. Then the active segment is read, unless a clean stop has left its indexes and
 * closing state.
 */
export async function recover(options: ResolvedLogOptions): Promise<Recovered> {
  // If a sealed segment's file is missing, try to create an empty replacement, and start over. This cannot loop
  // forever, because each retry has fewer missing files.
  for (;;) {
    try {
      return await recoverOnce(options);
    } catch (error) {
      const isSealed = error instanceof MissingSegment && error.sealedFirstIndex !== undefined;
      if (!isSealed || !(await replaceSealedFiles(options, error.sealedFirstIndex))) throw error;
    }
  }
}

async function recoverOnce(options: ResolvedLogOptions): Promise<Recovered> {
  const found = await listFiles(options.disk, options.directory);
  const openFiles: OpenFiles = {};
  try {
    return await recoverFrom(options, found, openFiles);
  } catch (error) {
    await Promise.allSettled([openFiles.active?.close(), openFiles.state?.close()]);
    throw error;
  }
}

/** The files that recovery has opened so far. If it succeeds, the log takes them over. */
interface OpenFiles {
  state?: StateFile | undefined;
  active?: DiskFile;
}

async function recoverFrom(
  options: ResolvedLogOptions,
  files: FoundFiles,
  openFiles: OpenFiles,
): Promise<Recovered> {
  const { disk, directory, ifMissing } = options;
  let found = files;
  const opened = found.hasState ? await openState(options) : undefined;
  openFiles.state = opened;
  const isMissing = opened === undefined && found.firstIndexes.length === 0;
  if (isMissing && ifMissing === "refuse") throw lostLog(directory);
  const isLost = isMissing && ifMissing === "damaged";
  const isFresh = isMissing && !isLost && !found.hasState;
  const interrupted = interruptedIn(found.names);
  if (interrupted !== undefined) {
    // The installation of a sparse segment was interrupted after its commit point, which is a file rename (see
    // `sparse/install.ts`). The previous process may have been killed before it fsynced the directory, so make the
    // rename durable before finishing the installation.
    await durably(disk.syncDirectory(directory));
    await finishInstallation(options, interrupted, opened);
    found = await listFiles(disk, directory);
  }
  if ((opened?.hard.installing ?? 0) > 0) {
    await finishInstall(options, opened as StateFile);
    found = await listFiles(disk, directory);
  }
  if (opened?.mark?.cutting === true) {
    await finishCut(options, opened, opened.mark);
    found = await listFiles(disk, directory);
  }
  const stateFile = isFresh || isLost ? await createFirstState(options, isLost) : opened;
  openFiles.state = stateFile;
  const isActiveReplaced =
    opened !== undefined && (await replaceActiveFile(options, opened, found));
  if (isActiveReplaced) found = await listFiles(disk, directory);
  const chain = await findChain(options, found, stateFile);
  if (chain.length === 0) chain.push(await createFirst(options, stateFile));
  const { configuration } = stateFile?.hard ?? freshHardState(options);
  const active = await openActive(options, chain, {
    mark: stateFile?.mark,
    configuration,
    loseTail: (hole) => loseTail(stateFile, hole),
  });
  openFiles.active = active.file;
  const [first] = chain as [ChainLink];
  if (isPredecessorMissing(first, active)) {
    chain.unshift(...(await findLeadingCold(options, first.head, active.control.logStart.index)));
  }
  if (isPredecessorMissing(chain[0] as ChainLink, active)) {
    const { firstIndex, previousFirstIndex } = (chain[0] as ChainLink).head;
    throw new MissingSegment(directory, firstIndex, previousFirstIndex);
  }
  const hard = lostHardState(active.control, active.segment.end.term);
  const kept = stateFile ?? (await createState(options, hard));
  openFiles.state = kept;
  const cold = chain.filter((each) => each.cold !== undefined).map((each) => each.firstIndex);
  // Only committed segments are evicted to the archive, so all entries before `afterCold` are committed. This gives a
  // lower bound for the commit index, in case the fence that stored it was lost.
  const afterCold = chain.find(({ firstIndex }) => firstIndex > (cold.at(-1) ?? Infinity));
  // The previous process may have been killed after it renamed a downloaded segment into place, but before it fsynced
  // the directory. Make the rename durable before deleting leftover files below.
  if (found.names.includes(COLD_FILE)) await durably(disk.syncDirectory(directory));
  await storeRebuiltList(options, chain);
  await sweep(disk, directory, {
    cold: new Set(cold),
    firstIndexes: chain.map((each) => each.firstIndex),
    closingSide: active.clean ? active.segment.end.index : undefined,
    scanned: active.clean ? undefined : active.segment.firstIndex,
  });
  if (!active.clean) {
    // After a crash, the names of the segment files may not be durable yet. Fsync the directory before appending, or a
    // power failure could lose a file along with the new entries.
    await durably(disk.syncDirectory(directory));
    // Write the synced mark even if it looks unchanged. A killed process may have cleared its `cutting` flag only in
    // the page cache. After a power failure, recovery would then repeat that truncation, and delete new entries.
    const { end, firstIndex, sizeBytes } = active.segment;
    await durably(kept.lowerMark(syncedMarkAt(end, firstIndex, sizeBytes)));
  }
  const sealed = await sealedSegments(options, chain);
  // If a sealed local segment has an empty file, its content was lost. Scan it now, so that the loss is reported
  // immediately. Other damage in sealed segments is found later, by a read or the scrub.
  for (const [at, segment] of sealed.entries()) {
    if (chain[at]?.fileBytes === 0 && !segment.isCold) {
      segment.noteDamage((await segment.scan({})).damage);
    }
  }
  if (isActiveReplaced && active.clean) {
    active.segment.noteDamage((await active.segment.scan({})).damage);
  }
  if (!isShared(configuration, options)) {
    await acceptMissingPredecessor(options, sealed[0] ?? active.segment, active);
  }
  const known = Math.max(active.commitIndex, (afterCold?.firstIndex ?? 0) - 1);
  const hasLostHeader = chain.some(({ guessed }) => guessed);
  const maySkip =
    active.control.featureLevel >= SPARSE_LEVEL || sealed.some(({ head }) => head.followsSparse);
  return {
    ...active,
    commitIndex: maySkip ? await provenCommitIndex(sealed, known, hasLostHeader) : known,
    stateFile: kept,
    segments: [...sealed, active.segment],
    end: active.segment.end,
    stateLost: stateFile === undefined || isLost,
    hasScrubPosition: found.names.includes(SCRUB_FILE),
  };
}

/**
 * An unreadable tail may contain acknowledged entries. In a cluster it may be truncated, because the other replicas
 * have them, after this replica is durably marked as damaged. A sole voter keeps the tail and fails to start.
 */
async function loseTail(stateFile: StateFile | undefined, { error }: Hole): Promise<void> {
  if (stateFile === undefined || stateFile.hard.configuration.voters.length < 2) throw error;
  await durably(stateFile.saveHard({ ...stateFile.hard, damaged: true }));
}

function freshHardState(options: ResolvedLogOptions): HardState {
  const { vote, configuration } = options.initial;
  return { term: 1, vote, configurationIndex: 0, configuration, installing: 0, damaged: false };
}

/** Reconstructs a lost `raft.state` from the log. The vote cannot be recovered, so the replica is marked as damaged. */
function lostHardState(control: Control, lastTerm: number): HardState {
  const { configuration, configurationIndex } = control;
  const term = Math.max(lastTerm, 1);
  return { term, vote: 0, configurationIndex, configuration, installing: 0, damaged: true };
}

/** The Raft state of a replica that has lost all its files. The configuration is empty until the leader sends it. */
function emptiedHardState(options: ResolvedLogOptions): HardState {
  return { ...freshHardState(options), vote: 0, configuration: NO_MEMBERS, damaged: true };
}

function lostLog(directory: string): ProglogError {
  const message =
    `${directory} held a log, but its files are missing. Restore them from a backup, or, to start ` +
    `an empty log with a new identity, remove the whole data directory`;
  return new ProglogError("DATA_LOSS", message, { details: { directory } });
}

function openState(options: ResolvedLogOptions): Promise<StateFile | undefined> {
  return StateFile.open(options.disk, join(options.directory, STATE_FILE), options.fsync);
}

function createFirstState(options: ResolvedLogOptions, isLost: boolean): Promise<StateFile> {
  return createState(options, isLost ? emptiedHardState(options) : freshHardState(options));
}

function createState(options: ResolvedLogOptions, hard: HardState): Promise<StateFile> {
  const path = join(options.directory, STATE_FILE);
  return StateFile.create(options.disk, path, hard, options);
}

/** The segments of the log, oldest first. Throws if one is missing. */
async function findChain(
  options: ResolvedLogOptions,
  files: FoundFiles,
  stateFile: StateFile | undefined,
): Promise<ChainLink[]> {
  const { disk, directory } = options;
  const found: FoundSegment[] = [];
  for (const first of files.firstIndexes) found.push(await findSegment(disk, directory, first));
  for (const cold of await findCold(options, files)) found.push(cold);
  found.sort((a, b) => a.firstIndex - b.firstIndex);
  if (stateFile !== undefined) await forgetEmptyActive(options, stateFile, found);
  const mark = stateFile?.mark;
  while (await dropUnbornSegment(options, found, mark));
  const last = found[found.length - 1];
  if (mark !== undefined && mark.index > 0 && mark.segment > (last?.firstIndex ?? 0)) {
    throw new MissingSegment(directory, mark.index + 1);
  }
  const chain: ChainLink[] = [];
  for (const link of found.reverse()) {
    const { head } = link;
    if (head === undefined) throw unreadableSide(directory, link.firstIndex);
    const next = chain.at(-1);
    if (next !== undefined && !next.guessed && !precedes(head, next.head)) {
      if (link.cold !== undefined && next.head.previousFirstIndex === 0) break;
      if (next.firstIndex <= next.head.logStart.index) break;
      throw new MissingSegment(directory, next.firstIndex, next.head.previousFirstIndex);
    }
    chain.push({ ...link, head });
  }
  return chain.reverse();
}

/**
 * Whether a segment is the predecessor of `next`. Normally the segment's first index equals `next.previousFirstIndex`.
 * The log's first segment may also have a higher first index, which can happen after it is downloaded from the archive.
 */
function precedes({ firstIndex, previousFirstIndex }: SideHead, next: SideHead): boolean {
  const named = next.previousFirstIndex;
  return firstIndex === named || (previousFirstIndex === 0 && named > 0 && firstIndex > named);
}

/**
 * Whether a segment that the log still needs is missing before the first segment found. That is the case if the first
 * segment's `.side` header names a predecessor, and the log start is before the first segment.
 *
 * Returns false if the active segment is damaged, because a lost entry may have advanced the log start.
 */
function isPredecessorMissing({ head, guessed }: ChainLink, { control, damage }: Active): boolean {
  if (guessed || head.previousFirstIndex === 0 || damage.length > 0) return false;
  return head.firstIndex > control.logStart.index;
}

/**
 * Clears the first segment's link to its deleted predecessor, for a sole voter whose active segment is damaged.
 *
 * The damage may have destroyed the entry that advanced the log start, so recovery tolerates the missing predecessor.
 * But recovery scans only the active segment. Once the damaged segment is sealed, the next startup would see no damage,
 * and would fail because of the missing predecessor.
 */
async function acceptMissingPredecessor(
  options: ResolvedLogOptions,
  first: Segment,
  { control, damage }: Active,
): Promise<void> {
  if (damage.length === 0 || first.firstIndex <= control.logStart.index) return;
  await forgetPredecessor(options, first).catch((error: unknown) => {
    // Ignore a full disk. The server must still be able to start, so that space can be freed.
    if (!hasCode(error, "RESOURCE_EXHAUSTED")) throw error;
  });
}

/**
 * Deletes an empty last segment that an interrupted roll left behind, and returns whether it did. A roll counts as
 * interrupted if the new segment has no `.side` header, or if the previous segment grew after that header was written.
 */
async function dropUnbornSegment(
  { disk, directory }: ResolvedLogOptions,
  found: FoundSegment[],
  mark: SyncedMark | undefined,
): Promise<boolean> {
  const last = found[found.length - 1];
  if (last === undefined || last.fileBytes > 0) return false;
  // If the synced mark points to this segment, the roll has completed, because updating the mark is its last step. Skip
  // the size check below, because an erasure or a repair may have enlarged the previous segment since then.
  if (mark !== undefined && mark.index > 0 && mark.segment >= last.firstIndex) return false;
  const before = found[found.length - 2];
  if (before?.cold !== undefined || last.head?.followsSparse === true) return false;
  const outgrown = before !== undefined && before.fileBytes > (last.head?.previousBytes ?? 0);
  if (last.head !== undefined && !outgrown) return false;
  if (last.head === undefined && before === undefined && last.firstIndex !== 1) return false;
  // If this segment follows a sparse segment, its `.side` file cannot be recomputed and must not be deleted. Without a
  // synced mark, only the file's header can show that, and an I/O error may have made the header look missing. So read
  // the header again: an I/O error now fails recovery before anything is deleted.
  if (mark === undefined) await readHead(disk, segmentPath(directory, last.firstIndex, "side"));
  await removeSegmentFiles(disk, directory, last.firstIndex);
  found.pop();
  return true;
}

async function createFirst(
  options: ResolvedLogOptions,
  stateFile: StateFile | undefined,
): Promise<ChainLink> {
  const { configuration, configurationIndex } = stateFile?.hard ?? freshHardState(options);
  const control = { configuration, configurationIndex, logStart: logStartInitial, featureLevel: 0 };
  const start = { index: 1, offset: 0, term: 0, appendedAt: 0 };
  const marker = markerAt(start, control, 0, new Uint8Array(0));
  const side = { ...marker, topicBytes: 0, previousFirstIndex: 0, previousBytes: 0 };
  const { segment, file } = await createSegment(options, side);
  await file.close();
  return { firstIndex: 1, head: segment.head, guessed: false, fileBytes: 0 };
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
