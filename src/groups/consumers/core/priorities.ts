/**
 * Chooses the next lane in a topic with priorities. A priority is served only once all higher ones are known to have
 * nothing to lease, so a read for an urgent record makes the less urgent ones wait, even if they are in memory.
 */
import { PRIORITIES, PRIORITY_PARTITIONS } from "#base";
import type { LeasedRecord } from "#base";
import { advance } from "./cursor.ts";
import {
  hasDueLetters,
  type IsReached,
  keepIfEarly,
  markOf,
  wakeDueLetters,
} from "./early-letters.ts";
import * as limits from "./limits.ts";
import { List } from "./list.ts";
import { MissedTurns } from "./missed-turns.ts";
import { byPosition, isRetry } from "./ready.ts";
import { holeAt } from "./records.ts";
import type { Budget, Found, Purpose, SourceRecords } from "./records.ts";
import { dueLettersEnd, hasLetters, isBeforeMark } from "./redrive-marks.ts";
import { scanFor } from "./scanner.ts";
import type { EarlyLetters, Group, Lane, Source } from "./state.ts";

/** Returns the partition that a dead letter came from. A redriven letter keeps that partition's priority. */
export type OriginOf = (letter: LeasedRecord) => number | undefined;

/**
 * The result of looking for a lane: `again` after some progress, `reading` if the answer depends on a read, and
 * undefined if there is no lane.
 */
type Step = Lane | "again" | "reading" | undefined;

/** One source's part of the group's lists with the same names. */
class Queue {
  readonly ready: List<Lane> = new List();
  readonly pass: List<Lane> = new List();
  readonly starved: List<Lane> = new List();
}

class Level {
  readonly source: Source;
  readonly records: Queue = new Queue();
  readonly letters: Queue = new Queue();
  /** The records and letters whose next attempt is due. */
  readonly retries: Queue = new Queue();
  readonly earlyLetters: EarlyLetters = new Map();
  /** See `Group.isRetryNext`. */
  isRetryNext = true;
  readonly missedTurns: MissedTurns = new MissedTurns();
  /** The offset after the last redriven letter that is known to have this priority. */
  lettersEnd = 0;

  constructor(source: Source) {
    this.source = source;
  }

  /** Letters follow the records from before their redrive, but only those of their priority. */
  readonly isReached: IsReached = ({ ends }) => {
    const { cursor, partition } = this.source;
    const next = this.records.pass.first ?? this.records.ready.first;
    return (next?.from ?? cursor) >= (ends[partition] ?? 0);
  };
}

/** What is kept between offers. A new leader derives it from the lanes and the log. */
interface Queues {
  /** Most urgent first. */
  readonly levels: readonly Level[];
  /** The lanes of dead letters whose priority has not been read yet. */
  readonly unsorted: Queue;
  /** Identifies the redrive to which `surveyedTo` and `Level.lettersEnd` belong. */
  redrive: readonly unknown[];
  surveyedTo: number;
}

const queuesOfGroups = new WeakMap<Group, Queues>();

function queuesOf(group: Group): Queues {
  let queues = queuesOfGroups.get(group);
  if (queues === undefined) {
    const levels = PRIORITIES.map(
      (each) => new Level(group.partitions[PRIORITY_PARTITIONS[each]] as Source),
    );
    queues = { levels, unsorted: new Queue(), redrive: [], surveyedTo: 0 };
    queuesOfGroups.set(group, queues);
  }
  return queues;
}

/** Whether the group's queues by priority hold a lane that needs only a worker. */
export function hasPrioritizedLanes(group: Group): boolean {
  const queues = queuesOfGroups.get(group);
  if (queues === undefined) return false;
  const { levels } = queues;
  if (levels.some((level) => hasDueLetters(level.earlyLetters, level.isReached))) return true;
  const due = levels.flatMap(({ records, letters, retries }) => [records, letters, retries]);
  return [queues.unsorted, ...due].some(
    ({ ready, pass, starved }) => (ready.first ?? pass.first ?? starved.first) !== undefined,
  );
}

/** The part of an `Offer` that differs in a topic with priorities. */
export class PriorityOrder {
  readonly #group: Group;
  readonly #recordsOf: (source: Source) => SourceRecords;
  readonly #originOf: OriginOf;
  readonly #budget: Budget;
  readonly #queues: Queues;

  constructor(
    group: Group,
    recordsOf: (source: Source) => SourceRecords,
    originOf: OriginOf,
    budget: Budget,
  ) {
    this.#group = group;
    this.#recordsOf = recordsOf;
    this.#originOf = originOf;
    this.#budget = budget;
    const queues = (this.#queues = queuesOf(group));
    const redrive = [group.epoch, group.choice, group.dead.redriveTopicId];
    if (redrive.some((each, at) => each !== queues.redrive[at])) {
      queues.redrive = redrive;
      queues.surveyedTo = 0;
      for (const level of queues.levels) level.lettersEnd = 0;
    }
    this.#collect();
    // Without this step, a lane would wait for its scan until its partition's cursor reaches the end.
    for (const { records } of queues.levels) if (this.#scan(records) !== undefined) break;
  }

  /**
   * Takes one step towards the most urgent lane. A cursor reads `aheadRecords` beyond a new lane, so that lanes can
   * collect runs. With `rival`, only lanes that are more urgent than that lane count.
   */
  step(aheadRecords: number, rival?: Lane): Step {
    this.#collect();
    const { levels } = this.#queues;
    const end = rival && this.#levelOf(rival);
    for (const level of levels) {
      if (level === end) break;
      const step = this.#stepIn(level, aheadRecords);
      if (level !== levels[0]) {
        if (step !== undefined) return step;
        continue;
      }
      // No letter outranks these records, so they need not wait until the letters' priorities are known.
      const sorting = this.#sortLetter() ?? this.#surveyLetters();
      if ((step ?? sorting) !== undefined) return step ?? sorting;
    }
    return undefined;
  }

  /** Call it before the lane is leased, to give the next turn of its priority to the other kind of lane. */
  passTurn(lane: Lane): void {
    const level = this.#levelOf(lane);
    level.isRetryNext = !isRetry(lane);
    if (level.isRetryNext) level.missedTurns.clear();
  }

  /** The urgency of a lane whose first record is in memory. The most urgent have 0. */
  rankOf(lane: Lane): number {
    return this.#queues.levels.indexOf(this.#levelOf(lane));
  }

  /**
   * Whether a lease may hold several of the lane's records. Outside a batch, a worker handles them one after another,
   * and a more urgent job would have to wait for all of them. The letters of a lane can differ in priority.
   */
  allowsRun({ source }: Lane, isBatch: boolean): boolean {
    return isBatch ? source !== this.#group.dead : source.partition === PRIORITY_PARTITIONS.high;
  }

  /**
   * Parks the lane and returns true if its key is running at another priority. As in `parkIfTwinned`, a dead letter
   * also waits for its key's records from before the redrive, but only for those of its own priority.
   */
  parkIfTwinned(lane: Lane): boolean {
    const { key } = lane;
    if (key < 0) return false;
    const { sources, dead, parked } = this.#group;
    const twin = lane.source === dead ? this.#levelOf(lane).source.lanes.get(key) : undefined;
    const isEarly = twin !== undefined && isBeforeMark(twin, markOf(this.#group, lane.from));
    const isRunning = sources.some(({ lanes }) => lanes.get(key)?.lease !== undefined);
    if (!isEarly && !isRunning) return false;
    const list = parked.get(key) ?? new List<Lane>();
    parked.set(key, list);
    list.push(lane);
    return true;
  }

  /** Within a priority, retries and waiting records take turns. `MissedTurns` says when one kind waits for a read. */
  #stepIn(level: Level, aheadRecords: number): Step {
    const retry = level.isRetryNext ? this.#first(level.retries) : undefined;
    if (retry !== undefined && retry !== "reading") return retry;
    const waiting =
      this.#nextLetter(level) ??
      this.#first(level.records) ??
      this.#advance(level.source, aheadRecords) ??
      this.#scan(level.records);
    // A cursor can spend many turns on one key's backlog, and the retries must not wait for that.
    if (waiting === "again" && this.#budget.steps < 0) level.isRetryNext = true;
    if (waiting !== undefined && waiting !== "reading") return waiting;
    const due = retry ?? this.#first(level.retries);
    const isMissed = waiting === "reading" && typeof due === "object";
    const waitEndMs = isMissed ? level.missedTurns.miss(this.#group.context.nowMs) : undefined;
    if (waitEndMs === undefined) return due ?? waiting;
    this.#group.wakeAt(waitEndMs);
    return waiting;
  }

  /** Moves the lanes from the group's lists to those of their source. */
  #collect(): void {
    const { ready, retries, unread, starved } = this.#group;
    while (ready.first !== undefined) this.#queueOf(ready.first).ready.push(ready.first);
    while (retries.first !== undefined) this.#queueOf(retries.first).ready.push(retries.first);
    while (unread.first !== undefined) this.#queueOf(unread.first).ready.push(unread.first);
    while (starved.first !== undefined) this.#queueOf(starved.first).starved.push(starved.first);
  }

  #queueOf(lane: Lane): Queue {
    if (lane.source === this.#group.dead) return this.#queues.unsorted;
    const { retries, records } = this.#levelAt(lane.source.partition);
    return isRetry(lane) ? retries : records;
  }

  #levelAt(partition: number | undefined): Level {
    const level = this.#queues.levels.find(({ source }) => source.partition === partition);
    return level ?? this.#levelAt(PRIORITY_PARTITIONS.normal);
  }

  #levelOf({ source, from }: Lane): Level {
    if (source !== this.#group.dead) return this.#levelAt(source.partition);
    return this.#levelOfLetter(this.#recordsOf(source).recordAt(from, "peek"));
  }

  #levelOfLetter(found: Found | undefined): Level {
    return this.#levelAt(
      found !== undefined && "record" in found ? this.#originOf(found.record) : undefined,
    );
  }

  /** After a cache miss, the waiting lanes are served in offset order, so that each batch is read only once. */
  #first({ ready, pass }: Queue): Step {
    const lane = pass.first ?? ready.first;
    if (lane === undefined) return undefined;
    const isInPass = lane.list === pass;
    const found = this.#recordsOf(lane.source).recordAt(lane.from, isInPass ? "front" : "peek");
    if (found !== undefined) return lane;
    if (isInPass) return "reading";
    const lanes: Lane[] = [];
    for (let each = ready.first; each !== undefined; each = each.next) lanes.push(each);
    for (const each of lanes.sort(byPosition)) pass.push(each);
    this.#charge(lanes.length);
    return "again";
  }

  #advance(source: Source, aheadRecords: number, to?: number): Step {
    const records = this.#recordsOf(source);
    if (source.cursor >= records.end) return undefined;
    const { cursor } = source;
    let lane = advance(source, records, this.#budget, hasReservedLane, to);
    // The cursor can reach a redrive's mark without opening a lane. Those letters precede all lower priorities.
    if (lane === "end") return source.cursor > cursor ? "again" : undefined;
    if (lane === "paused") return "again";
    if (lane === "reading") return this.#awaitRead(source, source.cursor, "cursor");
    const steps = Math.min(aheadRecords, this.#budget.steps >> 1);
    const ahead = { steps };
    while (typeof lane !== "string") {
      this.#group.ready.push(lane);
      lane = ahead.steps > 0 ? advance(source, records, ahead, hasReservedLane) : "paused";
    }
    this.#budget.steps -= steps - ahead.steps;
    return "again";
  }

  /** Alternates between the oldest and the newest lane, so that one long scan cannot delay all the others. */
  #scan({ starved: { first, last } }: Queue): Step {
    if (first === undefined || last === undefined) return undefined;
    for (const lane of this.#group.scansNewest ? [last, first] : [first, last]) {
      const budget = { steps: 0 };
      if (!scanFor(lane, this.#recordsOf(lane.source), budget)) continue;
      this.#charge(-budget.steps);
      this.#group.scansNewest = lane === first;
      return "again";
    }
    const awaited = this.#awaitRead(last.source, last.scanFrom, "scan");
    return awaited && this.#awaitRead(first.source, first.scanFrom, "scan");
  }

  /** Damaged records must not stop the lower priorities, so a read that has failed is not awaited. */
  #awaitRead(source: Source, offset: number, purpose: Purpose): "reading" | undefined {
    return this.#recordsOf(source).recordAt(offset, purpose)?.kind === "unreadable"
      ? undefined
      : "reading";
  }

  #nextLetter({ isReached, earlyLetters, letters, lettersEnd }: Level): Step {
    const group = this.#group;
    if (!hasLetters(group)) return undefined;
    if (wakeDueLetters(earlyLetters, isReached)) return "again";
    const step = this.#first(letters);
    if (typeof step === "object" && keepIfEarly(earlyLetters, step, isReached)) {
      this.#charge(1);
      return "again";
    }
    if (step !== undefined) return step;
    const to = Math.min(lettersEnd, dueLettersEnd(group, isReached));
    if (group.dead.cursor >= to) return undefined;
    return this.#sortLetter() ?? this.#advance(group.dead, 0, to);
  }

  #sortLetter(): Step {
    const { unsorted } = this.#queues;
    const lane = this.#first(unsorted) ?? this.#scan(unsorted);
    if (typeof lane !== "object") return lane;
    const { retries, letters } = this.#levelOf(lane);
    (isRetry(lane) ? retries : letters).ready.push(lane);
    this.#charge(1);
    return "again";
  }

  /** Each redrive starts the survey again. One letter per step could not keep up with frequent redrives. */
  #surveyLetters(): Step {
    const first = this.#surveyLetter();
    let step = first;
    for (let count = 1; step === "again" && count < limits.surveyedLettersPerStep; count++) {
      step = this.#surveyLetter();
    }
    return first;
  }

  /**
   * Reads the priority of the next redriven letter, without opening a lane. Open lanes would prevent the redrive of
   * earlier letters for as long as they wait for their turn.
   */
  #surveyLetter(): Step {
    const { dead } = this.#group;
    const queues = this.#queues;
    const offset = Math.max(queues.surveyedTo, dead.cursor);
    if (offset >= dead.redriveTo) return undefined;
    const records = this.#recordsOf(dead);
    const found = records.recordAt(offset, "cursor");
    if (found === undefined) return "reading";
    const isGone = found.kind === "gone";
    queues.surveyedTo = isGone
      ? Math.min(holeAt(records, offset, "cursor").to, dead.redriveTo)
      : offset + 1;
    // The cursor must pass missing letters too, but that is not urgent.
    const level = isGone ? this.#levelAt(PRIORITY_PARTITIONS.low) : this.#levelOfLetter(found);
    level.lettersEnd = queues.surveyedTo;
    this.#charge(1);
    return "again";
  }

  /** Charges at most a quarter of the turn's budget, so that leases can still be granted. */
  #charge(steps: number): void {
    this.#budget.steps -= Math.min(steps, limits.groupStepsPerTurn / 4);
  }
}

/** The fraction of a group's lane limit that each priority can use even if the others have reached that limit. */
const RESERVED_LANES_RATIO = 0.1;

export function hasReservedLane({ lanes, group }: Source): boolean {
  if (!queuesOfGroups.has(group)) return false;
  const { context, owner } = group;
  if (lanes.size < limits.groupLanesMin) return true;
  return (
    lanes.size < RESERVED_LANES_RATIO * context.limits.groupLanesMax &&
    context.lanes.admits(owner, 1)
  );
}
