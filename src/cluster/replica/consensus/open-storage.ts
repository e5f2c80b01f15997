import { hasCode, isSoleVoter, withFields } from "#base";
import type { Configuration, Entry } from "#base";
import { cursorAfter, indexAfter } from "#storage/log";
import type { DamagedRange, Log } from "#storage/log";
import type { InitialState, ReplicaId } from "#cluster/raft";
import type { HardStateKeeper } from "./hard-state.ts";
import { RaftStorage } from "./raft-storage.ts";
import type { RaftStorageDeps } from "./raft-storage.ts";

/** The initial state of the core. */
export interface Opened {
  readonly storage: RaftStorage;
  readonly commitIndex: number;
  /** The offset after the last committed record. */
  readonly commitOffset: number;
}

type StorageDeps = Omit<RaftStorageDeps, "log" | "onAvailable"> & {
  readonly log: Log;
  readonly replicaId: ReplicaId;
};

/**
 * Recovers the Raft state from the log at startup. The commit index is read from the last fence, the mark that begins
 * each write. On a sole voter, all stored entries count as committed, because no other replica can replace them. The
 * configuration comes from the last committed configuration entry, even if the server crashed before saving it in the
 * hard state.
 *
 * If this replica has lost data and is not the sole voter, its `damaged` flag is made durable before anything is
 * truncated or sent. The Raft core then sees the log only up to the first lost entry above the commit index. The
 * leader's entries replace the rest.
 */
export async function openStorage(
  deps: StorageDeps,
  hard: HardStateKeeper,
  onAvailable: () => void,
): Promise<Opened> {
  const { log, replicaId } = deps;
  const isAlone = isSoleVoter(hard.wanted.configuration, replicaId);
  const known = isAlone ? log.lastIndex : Math.min(log.commitIndex, log.lastIndex);
  const commitIndex = Math.max(known, log.entries.firstIndex - 1);
  const lacked = await log.startAsOf(commitIndex);
  const later = await log.entries.lastConfiguration(hard.wanted.configurationIndex, commitIndex);
  if (later !== undefined) await hard.saveConfiguration(later.index, later.configuration);
  const damaged = await markIfDamaged(log, hard, replicaId);
  const end = visibleEnd(log, damaged, commitIndex);
  const initial = isAlone ? firstState(log, hard, replicaId) : initialState(hard, commitIndex);
  const storage = await RaftStorage.open(withFields(deps, { onAvailable }), initial, end);
  // Check for damage again, because `RaftStorage.open` may have found more while reading the entry terms. The log has
  // to guess the term of a damaged entry. At or above the commit index, a wrong guess would look like a conflict with
  // the leader's log, and this replica would truncate entries that it has acknowledged.
  if (log.repairs.damage.some(({ toIndex }) => toIndex >= commitIndex)) {
    storage.cut(visibleEnd(log, await markIfDamaged(log, hard, replicaId), commitIndex) + 1);
  }
  // `startAsOf` had to rebuild the committed topic table without the entries in `lacked`, so they must be repaired. The
  // log schedules a repair when a read fails, so try to read the first of them. This must come after `markIfDamaged`,
  // which would otherwise see the damage and stop this replica from voting.
  if (lacked !== undefined && lacked.fromIndex <= commitIndex) {
    await intactEntry(log, lacked.fromIndex);
  }
  return { storage, commitIndex, commitOffset: await offsetAfter(log, commitIndex) };
}

/**
 * Returns the index to report to the Raft core as the end of the log. On a damaged replica, this excludes the first
 * lost entry above the commit index, and all entries after it.
 */
export function visibleEnd(log: Log, damaged: boolean, commitIndex: number): number {
  const lost = damaged
    ? log.repairs.damage.find(({ toIndex }) => toIndex > commitIndex)
    : undefined;
  return lost === undefined ? log.lastIndex : Math.max(commitIndex, lost.fromIndex - 1);
}

/**
 * The initial Raft state of a sole voter. A newly created log already stores term 1 and a vote for this replica, but
 * has no entries. In that case the core starts at term 0, so that its first election is for term 1 rather than 2.
 */
function firstState(log: Log, hard: HardStateKeeper, replicaId: ReplicaId): InitialState {
  const state = initialState(hard, log.lastIndex);
  const { term, vote } = state.hardState;
  if (log.lastIndex > 0 || term !== 1 || vote !== replicaId) return state;
  return withFields(state, { hardState: { term: 0, vote: 0, commit: 0 } });
}

export function initialState(hard: HardStateKeeper, commit: number): InitialState {
  const { term, vote, configuration, configurationIndex } = hard.wanted;
  return { hardState: { term, vote, commit }, configuration, configurationIndex };
}

/** Whether the replica is the only voter and there are no learners. */
export function isAlone(configuration: Configuration, replicaId: ReplicaId): boolean {
  const { learners, learnersNext } = configuration;
  if (learners.length > 0 || learnersNext.length > 0) return false;
  return isSoleVoter(configuration, replicaId);
}

/**
 * Sets the durable `damaged` flag if the log has lost data, and returns the flag. A sole voter is never flagged. No
 * other replica could restore the lost data, so the sole voter continues with its remaining entries.
 */
async function markIfDamaged(
  log: Log,
  hard: HardStateKeeper,
  replicaId: ReplicaId,
): Promise<boolean> {
  const { configuration, damaged } = hard.wanted;
  if (isSoleVoter(configuration, replicaId)) {
    if (damaged) await hard.save({ damaged: false });
    return false;
  }
  if (log.repairs.damage.length === 0) return damaged;
  if (!damaged) await hard.save({ damaged: true });
  return true;
}

/** The offset after the entry at `index`. */
export async function offsetAfter(log: Log, index: number): Promise<number> {
  if (index === log.lastIndex) return log.nextOffset;
  if (index < log.entries.firstIndex) {
    return (await log.entries.prefixMarker())?.nextOffset ?? log.records.lowestOffset;
  }
  // Read only local segments, because startup must not depend on the archive. All segments after the commit index are
  // on the local disk.
  const local = log.tiering.localFrom(index).start;
  if (local.index > index) return local.offset;
  const entry = await intactEntry(log, index);
  // `entry` may be a skip entry, which stands for several dropped entries. The offset after it is the right result only
  // if `index` is the last of those entries. That always holds for the commit index, because the next segment's side
  // file marks a sparse segment as committed in full.
  if (entry !== undefined && indexAfter(entry) === index + 1) return cursorAfter(entry).offset;
  return offsetInDamage(log.repairs.damage, index) ?? log.records.lowestOffset;
}

async function intactEntry(log: Log, index: number): Promise<Entry | undefined> {
  try {
    return (await log.entries.read(index, { maxBytes: 1, toIndex: index }))[0];
  } catch (error) {
    if (!hasCode(error, "DATA_LOSS")) throw error;
    return undefined;
  }
}

function offsetInDamage(damage: readonly DamagedRange[], index: number): number | undefined {
  const range = damage.find(({ fromIndex, toIndex }) => fromIndex <= index && index <= toIndex);
  return index === range?.toIndex ? range.toOffset : range?.fromOffset;
}

/**
 * Saves the initial configuration of a cluster. No entry contains it, so it is stored in the log's prefix marker. A
 * server that joins after the first entries were deleted receives the prefix marker as its snapshot.
 */
export async function writeBeginning(
  log: Pick<Log, "entries" | "lastIndex" | "truncation">,
  hard: HardStateKeeper,
  configuration: Configuration,
): Promise<void> {
  const prefix = log.lastIndex === 0 ? await log.entries.prefixMarker() : undefined;
  if (prefix === undefined) {
    await hard.saveConfiguration(0, configuration);
    return;
  }
  await hard.idle();
  await log.truncation.reset(withFields(prefix, { configuration, configurationIndex: 0 }));
  hard.reload();
}
