/** Selects the dead letters that a redrive delivers to the group again, and decides when delivery may start. */
import { firstIndexWhere, limitError, ProglogError, rejected } from "#base";
import type { GroupRange } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import {
  canInsert,
  hasCapacityForLane,
  insertRecord,
  laneKeyOf,
  lowestOf,
  openLane,
  requeue,
} from "./lanes.ts";
import { markDiscarded } from "./outcomes.ts";
import { rangesIn, sizeOf, unionOf, within, without } from "./ranges.ts";
import { gapRange, indexAt } from "./records.ts";
import type { KeyRange, SourceRecords } from "./records.ts";
import type { Group, Source } from "./state.ts";
import type { Choice, Ranges } from "./values.ts";

/** The topic of a group's dead letters. */
export interface Letters {
  readonly topicId: number;
  readonly lowest: number;
  readonly end: number;
}

export interface LetterChange {
  readonly redrive: readonly GroupRange[];
  readonly discard: readonly GroupRange[];
}

export function settledOf({ choice, dead }: Group): Ranges {
  return choice?.settled ?? unionOf({ from: 0, to: dead.redriveTo });
}

/**
 * Returns the offset ranges that the source still has to read below `to`. In a selective redrive, these include only
 * the selected dead letters. Cancelled offsets are excluded.
 */
export function wantedBelow(source: Source, to: number): Ranges {
  const { choice, dead } = source.group;
  const chosen = source === dead ? choice?.redriven : undefined;
  const wanted = within(chosen ?? [{ from: 0, to }], source.cursor, to);
  const cancelled = source.cancelled?.within(source.cursor, to);
  return cancelled === undefined ? wanted : without(wanted, cancelled);
}

/**
 * Redrives and discards the requested dead letters, ignoring those that were already redriven or discarded. Returns the
 * ranges that were affected. If it throws, nothing has changed.
 */
export function chooseLetters(
  group: Group,
  { topicId, lowest, end }: Letters,
  asked: LetterChange,
): LetterChange {
  const { dead, context } = group;
  const openIn = (ranges: readonly GroupRange[]): Ranges =>
    without(within(unionOf(...ranges), lowest, end), settledOf(group));
  const redrive = openIn(asked.redrive);
  const discard = openIn(asked.discard);
  if (redrive.length + discard.length === 0) return { redrive, discard };
  if (sizeOf(without(redrive, discard)) < sizeOf(redrive)) {
    throw rejected("a dead letter cannot be both redriven and discarded");
  }
  const first = redrive[0]?.from;
  // To redrive a dead letter that the group has already read past, its cursor in the dead-letter topic must move back.
  // Reject this while dead letters from an earlier redrive are still in progress. Moving the cursor back does not
  // redeliver finished dead letters, because the group reads only the selected offsets.
  if (first !== undefined && first < dead.cursor && dead.lanes.size > 0) {
    throw behindRedrive(group, first);
  }
  let unfinishedFrom = dead.cursor;
  for (const { from } of dead.lanes.values()) unfinishedFrom = Math.min(unfinishedFrom, from);
  const running = within(group.choice?.redriven ?? settledOf(group), unfinishedFrom, Infinity);
  const choice = {
    settled: unionOf({ from: 0, to: lowest }, ...settledOf(group), ...redrive, ...discard),
    redriven: unionOf(...running, ...redrive),
  };
  checkCapacity(group, choice);
  setChoice(group, choice);
  markDiscarded(dead.outcomes, discard);
  if (dead.lanes.size === 0) dead.cursor = choice.redriven[0]?.from ?? dead.cursor;
  dead.redriveTopicId = topicId;
  dead.redriveTo = Math.max(dead.cursor, choice.redriven.at(-1)?.to ?? 0);
  context.changes.group(group);
  group.wake();
  return { redrive, discard };
}

/**
 * Redrives one unsettled dead letter that is behind a running redrive, which `chooseLetters` rejects. Puts it into a
 * lane instead of moving the cursor back. Returns false, and changes nothing, if that is unnecessary or impossible.
 */
export function redriveBehind(group: Group, offset: number, keyHash: number): boolean {
  const { dead, context, choice: before } = group;
  const key = laneKeyOf(group, offset, keyHash);
  if (before === undefined || offset >= dead.cursor || dead.lanes.size === 0) return false;
  const shared = dead.lanes.get(key);
  const fits = shared === undefined ? hasCapacityForLane(group) : canInsert(shared, offset);
  if (!fits || dead.behind.size > 0) return false;
  // Deselect the finished letters. Those with the same key would otherwise seem to belong to the new lane.
  const open = [...dead.lanes.values()].flatMap(({ hasHead, from, later }) =>
    hasHead && group.order !== "partition" ? [from, ...(later?.slice(0, later.length) ?? [])] : [],
  );
  if (open.length > baseLimits.letterRangesMax) return false;
  const rangeOf = (from: number): GroupRange => ({ from, to: from + 1 });
  // With the order "partition", the lane does not list its offsets.
  const restFrom = group.order === "partition" && shared ? shared.from : dead.cursor;
  const rest = within(before.redriven, restFrom, Infinity);
  const choice = {
    settled: unionOf(...before.settled, rangeOf(offset)),
    redriven: unionOf(...open.map(rangeOf), ...rest, rangeOf(offset)),
  };
  checkCapacity(group, choice);
  setChoice(group, choice);
  context.changes.group(group);
  if (shared !== undefined) {
    insertRecord(shared, offset);
    return true;
  }
  const lane = openLane(dead, key, offset);
  context.changes.lane(lane);
  requeue(lane);
  return true;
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

function behindRedrive({ name }: Group, offset: number): ProglogError {
  return new ProglogError(
    "GROUP_IN_USE",
    `the group "${name}" is still processing dead letters after offset ${offset}: try again when they are finished, or skip them (proglog group skip --redriven)`,
    { details: { group: name } },
  );
}

/**
 * Whether the group may start reading redriven dead letters. An ordered group first delivers the records that were
 * appended before the redrive began, so it must have read each partition up to `endAtRedrive`.
 */
export function isRedriveDue({ order, partitions }: Group): boolean {
  return (
    order === "none" || partitions.every(({ cursor, endAtRedrive = 0 }) => cursor >= endAtRedrive)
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
