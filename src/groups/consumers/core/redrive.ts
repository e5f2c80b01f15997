/** Selects the dead letters that a redrive delivers to the group again. `redrive-marks.ts` decides when. */
import { assert, firstIndexWhere, limitError, rejected } from "#base";
import type { GroupRange } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { isUnstarted } from "./early-letters.ts";
import { wantedIn } from "./job-states.ts";
import {
  canInsert,
  dropLane,
  hasCapacityForLane,
  insertRecord,
  isWaiting,
  laneKeyOf,
  lowestOf,
  openLane,
  requeue,
} from "./lanes.ts";
import * as limits from "./limits.ts";
import { markDiscarded } from "./outcomes.ts";
import { rangesIn, sizeOf, unionOf, within, without } from "./ranges.ts";
import { gapRange, indexAt } from "./records.ts";
import type { KeyRange, SourceRecords } from "./records.ts";
import { mayOpenEarly } from "./redrive-marks.ts";
import type { Group, Lane, Source } from "./state.ts";
import type { Choice, Ranges } from "./values.ts";

/** The topic of a group's dead letters. */
export interface Letters {
  readonly topicId: number;
  readonly lowest: number;
  readonly end: number;
  /** The key hashes of the letters that `lettersBehind` lists, by offset, if they have been read. */
  readonly keyHashes?: ReadonlyMap<number, number> | undefined;
}

/** A letter below the cursor, and the key of the lane that it joins. */
interface Placement {
  readonly offset: number;
  readonly key: number;
}

export interface LetterChange {
  readonly redrive: readonly GroupRange[];
  readonly discard: readonly GroupRange[];
}

export interface ChosenLetters extends LetterChange {
  /**
   * The letters that were to be redriven, and are still dead. It has all of them if any can neither be read by the cursor
   * nor be put into a lane. The driver then redrives copies, which are ahead of the cursor.
   */
  readonly blocked: Ranges;
}

export function settledOf({ choice, dead }: Group): Ranges {
  return choice?.settled ?? unionOf({ from: 0, to: dead.redriveTo });
}

/**
 * Returns the offset ranges that the source still has to read below `to`. In a selective redrive, these include only
 * the selected dead letters. Cancelled offsets are excluded.
 */
export function wantedBelow(source: Source, to: number): Ranges {
  return wantedIn(source, source.cursor, to);
}

/**
 * Redrives and discards the requested dead letters, ignoring those that were already redriven or discarded. Returns the
 * ranges that were affected. If it throws, nothing has changed.
 */
export function chooseLetters(group: Group, letters: Letters, asked: LetterChange): ChosenLetters {
  const { topicId, lowest, end, keyHashes } = letters;
  const { dead, context } = group;
  const openIn = (ranges: readonly GroupRange[]): Ranges =>
    without(within(unionOf(...ranges), lowest, end), settledOf(group));
  const redrive = openIn(asked.redrive);
  const discard = openIn(asked.discard);
  if (redrive.length + discard.length === 0) return { redrive, discard, blocked: [] };
  if (sizeOf(without(redrive, discard)) < sizeOf(redrive)) {
    throw rejected("a dead letter cannot be both redriven and discarded");
  }
  const first = redrive[0]?.from;
  // To redrive a dead letter that the group has already read past, its cursor in the dead-letter topic moves back, which
  // closes the open lanes. That does not redeliver finished dead letters, because the group reads only the selected
  // offsets. If a lane has begun its first letter, the cursor stays, and the letters are put into lanes instead.
  const passed = first !== undefined && first < dead.cursor ? [...dead.lanes.values()] : [];
  const placed = passed.some(hasBegun) ? placementsOf(group, redrive, keyHashes) : [];
  let unfinishedFrom = dead.cursor;
  for (const { from } of dead.lanes.values()) unfinishedFrom = Math.min(unfinishedFrom, from);
  const selected = group.choice?.redriven ?? settledOf(group);
  const running =
    passed.length > 0 ? unfinishedIn(group, selected) : within(selected, unfinishedFrom, Infinity);
  if (placed === undefined || running === undefined) {
    return { ...chooseLetters(group, letters, { redrive: [], discard }), blocked: redrive };
  }
  const choice = {
    settled: unionOf({ from: 0, to: lowest }, ...settledOf(group), ...redrive, ...discard),
    redriven: unionOf(...running, ...redrive),
  };
  checkCapacity(group, choice);
  setChoice(group, choice);
  markDiscarded(dead.outcomes, discard);
  for (const each of placed) place(group, each);
  for (const lane of placed.length > 0 ? [] : passed) {
    dropLane(lane);
    context.changes.lane(lane);
  }
  if (dead.lanes.size === 0) dead.cursor = choice.redriven[0]?.from ?? dead.cursor;
  dead.redriveTopicId = topicId;
  dead.redriveTo = Math.max(dead.cursor, choice.redriven.at(-1)?.to ?? 0);
  context.changes.group(group);
  group.wake();
  return { redrive, discard, blocked: [] };
}

/**
 * Settles blocked letters whose copies are in the same entry. The state is as if they had been redriven and had failed
 * again. If it throws, nothing has changed.
 */
export function settleCopied(group: Group, letters: Ranges): void {
  const { choice: before, dead, context } = group;
  assert(before !== undefined, "only a selective redrive blocks letters");
  const choice = { ...before, settled: unionOf(...before.settled, ...letters) };
  checkCapacity(group, choice);
  setChoice(group, choice);
  dead.outcomes.deadBelow = Math.max(dead.outcomes.deadBelow, letters.at(-1)?.to ?? 0);
  context.changes.group(group);
}

/**
 * Lists the requested letters whose keys `chooseLetters` needs, because they are behind a running redrive. Empty if
 * there are too many.
 */
export function lettersBehind(
  group: Group,
  asked: readonly GroupRange[],
  lowest: number,
): number[] {
  const { lanes, cursor } = group.dead;
  const behind = without(within(unionOf(...asked), lowest, cursor), settledOf(group));
  return lanes.size === 0 ? [] : (offsetsIn(behind) ?? []);
}

/**
 * Redrives one unsettled dead letter that is behind a running redrive. Puts it into a lane, which is cheaper than moving
 * the cursor back. Returns false, and changes nothing, if that is unnecessary or impossible.
 */
export function redriveBehind(group: Group, offset: number, keyHash: number): boolean {
  const { dead, context, choice: before } = group;
  if (before === undefined || offset >= dead.cursor || dead.lanes.size === 0) return false;
  const [placed] = placementsOf(group, [rangeOf(offset)], new Map([[offset, keyHash]])) ?? [];
  if (placed === undefined) return false;
  const { key } = placed;
  // Deselect the finished letters. That is essential only for a key, whose letters would seem to belong to the lane.
  const running = unfinishedIn(group, before.redriven) ?? (key < 0 ? before.redriven : undefined);
  if (running === undefined) return false;
  const choice = {
    settled: unionOf(...before.settled, rangeOf(offset)),
    redriven: unionOf(...running, rangeOf(offset)),
  };
  checkCapacity(group, choice);
  setChoice(group, choice);
  context.changes.group(group);
  place(group, placed);
  return true;
}

/** Finds a lane for each of the letters that is below the cursor. Undefined unless all of them fit. */
function placementsOf(
  group: Group,
  letters: Ranges,
  keyHashes: Letters["keyHashes"],
): Placement[] | undefined {
  const { dead, context } = group;
  const offsets = offsetsIn(within(letters, 0, dead.cursor));
  if (offsets === undefined) return undefined;
  const placements: Placement[] = [];
  const sizes = new Map<number, number>();
  let newLanes = 0;
  for (const offset of offsets) {
    const keyHash = keyHashes?.get(offset);
    if (keyHash === undefined) return undefined;
    const key = laneKeyOf(group, offset, keyHash);
    const lane = dead.lanes.get(key);
    const size = sizes.get(key) ?? lane?.known ?? 0;
    if (lane !== undefined && !canInsert(lane, offset)) return undefined;
    if (size >= context.limits.laneOffsetsMax) return undefined;
    if (size === 0) newLanes += 1;
    sizes.set(key, size + 1);
    placements.push({ offset, key });
  }
  const fits =
    newLanes === 0 || (hasCapacityForLane(group, newLanes) && mayOpenEarly(group, newLanes));
  return fits ? placements : undefined;
}

function place({ dead, context }: Group, { offset, key }: Placement): void {
  const shared = dead.lanes.get(key);
  if (shared !== undefined) {
    insertRecord(shared, offset);
    return;
  }
  const lane = openLane(dead, key, offset);
  context.changes.lane(lane);
  requeue(lane);
}

function offsetsIn(ranges: Ranges): number[] | undefined {
  if (sizeOf(ranges) > limits.placedLettersMax) return undefined;
  return ranges.flatMap(({ from, to }) => Array.from({ length: to - from }, (_, at) => from + at));
}

function hasBegun(lane: Lane): boolean {
  return lane.lease !== undefined || !isUnstarted(lane) || isWaiting(lane);
}

/** The unfinished part of the `selected` letters. Undefined if their offsets are not all in memory, or are too many. */
function unfinishedIn({ dead, order }: Group, selected: Ranges): Ranges | undefined {
  const lanes = [...dead.lanes.values()];
  // With the order "partition", the lane does not list its offsets.
  if (order === "partition") return within(selected, lanes[0]?.from ?? dead.cursor, Infinity);
  if (dead.behind.size > 0 || dead.pending > limits.groupLanesMax) return undefined;
  const offsets = lanes.flatMap(({ hasHead, from, later }) =>
    hasHead ? [from, ...(later?.slice(0, later.length) ?? [])] : [],
  );
  const open = unionOf(...offsets.map(rangeOf));
  if (open.length > baseLimits.letterRangesMax) return undefined;
  return unionOf(...open, ...within(selected, dead.cursor, Infinity));
}

function rangeOf(from: number): GroupRange {
  return { from, to: from + 1 };
}

/** Whether the group has redriven dead letters that it has not ended. */
export function isRedriving({ dead }: Group): boolean {
  return dead.pending > 0 || lowestOf(dead) < dead.redriveTo;
}

export function setChoice(group: Group, choice: Choice | undefined): void {
  group.context.letterRanges.add(group.owner, rangesIn(choice) - rangesIn(group.choice));
  group.choice = choice;
}

/**
 * Throws if `choice` has too many offset ranges. A change that merges all redriven and discarded ranges into one is
 * exempt from the owner's share, because that is how a user gets back under the share.
 */
function checkCapacity(group: Group, choice: Choice): void {
  const { context, owner, name } = group;
  const more = rangesIn(choice) - rangesIn(group.choice);
  const isShort =
    choice.settled.length <= baseLimits.letterRangesMax &&
    rangesIn(choice) <= 2 * baseLimits.letterRangesMax + 2;
  const hasShare =
    more <= 0 || choice.settled.length === 1 || context.letterRanges.admits(owner, more);
  if (isShort && hasShare) return;
  throw limitError(
    "consumer_letters",
    `the group "${name}" has too many separate ranges of redriven or discarded dead letters: redrive or discard the dead letters between them`,
    { details: { retryable: "false" } },
  );
}

/** Wraps `letters` so that only the dead letters in the `chosen` ranges are visible. Other offsets appear empty. */
export function onlyChosen(letters: SourceRecords, chosen: Ranges): SourceRecords {
  const nextAt = (offset: number): GroupRange =>
    chosen[firstIndexWhere(chosen.length, (at) => (chosen[at] as GroupRange).to > offset)] ?? {
      from: Math.max(letters.end, offset + 1),
      to: Infinity,
    };
  return {
    lowest: letters.lowest,
    end: letters.end,
    recordAt: (offset, purpose) =>
      offset < nextAt(offset).from ? { kind: "gone" } : letters.recordAt(offset, purpose),
    keysAt: (offset, purpose) => {
      const next = nextAt(offset);
      if (offset < next.from) return gapRange(offset, next.from);
      const range = letters.keysAt(offset, purpose);
      return range && clipped(range, Math.max(range.from, next.from), Math.min(range.to, next.to));
    },
  };
}

function clipped(range: KeyRange, from: number, to: number): KeyRange {
  if (from === range.from && to === range.to) return range;
  const partOf = (list: readonly number[]): number[] =>
    list.slice(indexAt(range, from), indexAt(range, to));
  const gapsBelow = (offset: number): number => range.gapsBelow(offset);
  return { from, to, offsets: partOf(range.offsets), keys: partOf(range.keys), gapsBelow };
}
