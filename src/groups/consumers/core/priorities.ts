/**
 * Chooses the next lane in a topic with priorities. A priority is served only once all higher ones are known to have
 * nothing to lease, so a read for an urgent record makes the less urgent ones wait, even if they are in memory.
 */
import { PRIORITIES, PRIORITY_PARTITIONS } from "#base";
import { advance, isBehind } from "./cursor.ts";
import { openDueJobs } from "./held-jobs.ts";
import * as limits from "./limits.ts";
import { List } from "./list.ts";
import { MissedTurns } from "./missed-turns.ts";
import { byPosition, isRetry } from "./ready.ts";
import type { Budget, Purpose, SourceRecords } from "./records.ts";
import { scanFor } from "./scanner.ts";
import type { Group, Lane, Source } from "./state.ts";
import type { Throttle } from "./throttle.ts";
import { nextInTurn, type Step } from "./turns.ts";

/** One source's part of the group's lists with the same names. */
class Queue {
  readonly ready: List<Lane> = new List();
  readonly pass: List<Lane> = new List();
  readonly starved: List<Lane> = new List();
}

class Level {
  readonly source: Source;
  readonly records: Queue = new Queue();
  /** The jobs whose next attempt is due. */
  readonly retries: Queue = new Queue();

  /** See `Group.isRetryNext`. */
  isRetryNext = true;
  readonly missedTurns: MissedTurns = new MissedTurns();
  constructor(source: Source) {
    this.source = source;
  }
}

/** What is kept between offers, most urgent first. A new leader derives it from the lanes. */
const levelsOfGroups = new WeakMap<Group, readonly Level[]>();

/** Whether the group's queues by priority hold a lane that needs only a worker. */
export function hasPrioritizedLanes(group: Group): boolean {
  return (levelsOfGroups.get(group) ?? [])
    .flatMap(({ records, retries }) => [records, retries])
    .some(({ ready, pass, starved }) => (ready.first ?? pass.first ?? starved.first) !== undefined);
}

/** The part of an `Offer` that differs in a topic with priorities. */
export class PriorityOrder {
  readonly #group: Group;
  readonly #recordsOf: (source: Source) => SourceRecords;

  readonly #budget: Budget;
  readonly #levels: readonly Level[];

  constructor(
    group: Group,
    recordsOf: (source: Source) => SourceRecords,

    budget: Budget,
  ) {
    this.#group = group;
    this.#recordsOf = recordsOf;

    this.#budget = budget;
    this.#levels =
      levelsOfGroups.get(group) ??
      PRIORITIES.map((each) => new Level(group.partitions[PRIORITY_PARTITIONS[each]] as Source));
    levelsOfGroups.set(group, this.#levels);
    this.#collect();
    // Without this step, a lane would wait for its scan until its partition's cursor reaches the end.
    for (const { records } of this.#levels) if (this.#scan(records) !== undefined) break;
  }

  /**
   * Takes one step towards the most urgent lane. A cursor reads `aheadRecords` beyond a new lane, so that lanes can
   * collect runs. With `rival`, only lanes that are more urgent than that lane count.
   */
  step(poll: Throttle, aheadRecords: number, rival?: Lane): Step {
    this.#collect();

    const end = rival && this.#levelOf(rival);
    for (const level of this.#levels) {
      if (level === end) break;
      const step =
        level.source.turns === undefined
          ? this.#stepIn(level, aheadRecords)
          : nextInTurn(level.source, poll, this.#recordsOf, this.#budget, () =>
              this.#stepIn(level, aheadRecords),
            );
      if (step !== undefined) return step;
    }
    return undefined;
  }

  /** Call it before the lane is leased, to give the next turn of its priority to the other kind of lane. */
  passTurn(lane: Lane): void {
    const level = this.#levelOf(lane);
    level.isRetryNext = !isRetry(lane);
    if (level.isRetryNext) level.missedTurns.clear();
  }

  /** The urgency of a lane. The most urgent have 0. */
  rankOf(lane: Lane): number {
    return this.#levels.indexOf(this.#levelOf(lane));
  }

  /**
   * Whether a lease may hold several of the lane's records. Outside a batch, a worker handles them one after another,
   * and a more urgent job would have to wait for all of them.
   */
  allowsRun({ source }: Lane, isBatch: boolean): boolean {
    return isBatch || source.partition === PRIORITY_PARTITIONS.high;
  }

  /** Within a priority, retries and waiting records take turns. `MissedTurns` says when one kind waits for a read. */
  #stepIn(level: Level, aheadRecords: number): Step {
    const { ready, pass } = level.retries;
    if ((ready.first ?? pass.first) === undefined && level.source.due.size > 0) {
      this.#charge(openDueJobs(level.source));
      this.#collect();
    }
    const retry = level.isRetryNext ? this.#first(level.retries) : undefined;
    if (retry !== undefined && retry !== "reading") return retry;
    const waiting =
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
    const { retries, records } = this.#levelOf(lane);
    return isRetry(lane) ? retries : records;
  }

  #levelOf({ home }: Lane): Level {
    return this.#levels.find(({ source }) => source === home) as Level;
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

  #advance(source: Source, aheadRecords: number): Step {
    const records = this.#recordsOf(source);
    if (!isBehind(source, records)) return undefined;
    let lane = advance(source, records, this.#budget, hasReservedLane);
    if (lane === "end") return undefined;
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

  /** Charges at most a quarter of the turn's budget, so that leases can still be granted. */
  #charge(steps: number): void {
    this.#budget.steps -= Math.min(steps, limits.groupStepsPerTurn / 4);
  }
}

/** The fraction of a group's lane limit that each priority can use even if the others have reached that limit. */
const RESERVED_LANES_RATIO = 0.1;

export function hasReservedLane({ lanes, group }: Source): boolean {
  if (!levelsOfGroups.has(group)) return false;
  const { context, owner } = group;
  if (lanes.size < limits.groupLanesMin) return true;
  return (
    lanes.size < RESERVED_LANES_RATIO * context.limits.groupLanesMax &&
    context.lanes.admits(owner, 1)
  );
}
