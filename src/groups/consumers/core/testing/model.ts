/**
 * A model-based test of one consumer group. It runs random operations, faults and failovers, and checks the group
 * against a list with the state of every job. The numbers in its messages are the invariants of
 * `docs/internals/jobs.md`.
 */
import assert from "node:assert/strict";
import { below, chance, seededRandom } from "#base";
import type { ConsumerOrder, GroupRange, Random, WorkOutcome } from "#base";
import { cancel, cancelRow } from "../cancel.ts";
import type { Offered } from "../choose-leases.ts";
import { rewrite } from "../entries.ts";
import { countJobs, type JobFacts } from "../job-states.ts";
import { laneKeyOf, lowestOf } from "../lanes.ts";
import { NO_KEY } from "../records.ts";
import { applyResult } from "../results.ts";
import { LANE_LIMITS, type Source } from "../state.ts";
import { evictExcess } from "../table/eviction.ts";
import { holderOf, homeOf, laneOfRow, positionOf } from "../table/queries.ts";
import { isHeld, isUnfinished, NO_ROW, type RowState } from "../table/rows.ts";
import { hasten } from "../table/transitions.ts";
import { Fixture, nameOf, POLL } from "./fixture.ts";
import type { ArrayRecords } from "./fixture.ts";
import { checkIndexes } from "./snapshot.ts";

const ORDERS: readonly ConsumerOrder[] = ["key", "key", "partition", "none"];
const OUTCOMES: readonly WorkOutcome[] = [
  ...(["done", "done", "done", "done", "done", "done"] as const),
  ...(["fail", "fail", "reject", "release", "extend"] as const),
];

/** One life of a job. A redrive or a reset begins another. */
interface Job {
  readonly partition: number;
  /** The offset of its record, or -1 for a letter that runs on its own. */
  readonly position: number;
  readonly key: number;
  readonly id: string | undefined;
  /** For a redriven job: the letter that it runs from, its place, and its number among all redriven jobs. */
  readonly redrive?: { readonly letter: number; readonly place: number; readonly turn: number };
  /** A redriven job that has started does not wait for a cursor that a reset moves back, or for a new order. */
  isUnordered?: boolean;
  /** Whether a handler has succeeded. If its result was late, the group may have rejected it. */
  isHandled?: boolean;
  state: "open" | "finished" | "dead" | "cancelled" | "skipped";
}

/** What a lookup may report for a job that has ended. */
const REPORTED: Record<Exclude<Job["state"], "open">, readonly string[]> = {
  finished: ["finished", "unknown"],
  dead: ["dead", "discarded", "unknown"],
  cancelled: ["cancelled", "unknown"],
  skipped: ["skipped", "unknown"],
};

/** A lease as its worker sees it. */
interface Running {
  readonly lease: Offered;
  /** Parallel to `lease.records`. */
  readonly jobs: readonly Job[];
  /** The index of the job that the worker is processing. */
  next: number;
  /** When the lease expires. Set to 0 once the worker has returned the lease. */
  validUntilMs: number;
}

export class Model {
  readonly #random: Random;
  readonly #fixture: Fixture;
  /** By partition and offset. */
  readonly #jobs = [new Map<number, Job>(), new Map<number, Job>()] as const;
  /** By letter: the job that has died, and the job that its redrive has started. */
  readonly #died: Job[] = [];
  readonly #redriven = new Map<number, Job>();
  readonly #running: Running[] = [];
  readonly #hasGaps: boolean;
  readonly #hasIds: boolean;
  readonly #hasOperator: boolean;
  readonly #losesRecords: boolean;
  readonly #hasSmallTable: boolean;
  readonly #isEndless: boolean;
  #rewrite: { readonly from: number; readonly steps: Generator<void, void> } | undefined;
  #finishedCount = 0;
  #turns = 0;

  constructor(seed: number) {
    const random = (this.#random = seededRandom(seed));
    this.#hasGaps = seed % 3 === 0;
    this.#hasIds = seed % 5 < 3;
    this.#hasOperator = seed % 7 > 0;
    this.#losesRecords = this.#hasGaps || chance(random, 0.5);
    this.#isEndless = chance(random, 0.2);
    const fixture = new Fixture(ORDERS[seed % ORDERS.length] as ConsumerOrder, 2);
    this.#fixture = fixture;
    for (const records of [...fixture.partitions, fixture.letters]) {
      records.rangeRecords = 1 + below(random, 12);
      records.isInMemory = () => chance(random, 0.9);
      records.isCompacted = this.#hasGaps && records !== fixture.letters;
    }
    const isSmall = (): boolean => chance(random, 0.4);
    this.#hasSmallTable = isSmall();
    fixture.tableLimits = { rowsMax: this.#hasSmallTable ? 12 : 9_999, spansMax: 9_999, seed };
    fixture.laneLimits = {
      laneOffsetsMax: isSmall() ? 2 : LANE_LIMITS.laneOffsetsMax,
      groupLanesMax: isSmall() ? 2 : LANE_LIMITS.groupLanesMax,
      rewriteStepBytes: 400,
    };
    fixture.failOver();
  }

  run(steps: number): void {
    const fixture = this.#fixture;
    for (let step = 0; step < steps; step++) {
      this.#step();
      this.#commit();
      this.#check();
    }
    fixture.handOver();
    this.#rewrite = undefined;
    const total = fixture.partitions.reduce((sum, { end }) => sum + end, 0);
    const isOpen = (source: Source): boolean =>
      source.pending + source.held.size + source.group.wanted.rangeCount > 0 ||
      (source !== source.group.dead && source.cursor < fixture.recordsOf(source).end);
    for (let step = 0; step < 20 * total && fixture.group.sources.some(isOpen); step++) {
      fixture.pass(300);
      for (const running of this.#lease()) this.#report(running, "done", running.jobs.length - 1);
      this.#commit();
    }
    assert.ok(!fixture.group.sources.some(isOpen), "each job ends");
    // Gaps count as skipped records when retention removes them, and operators end and restart jobs.
    if (!this.#hasGaps && !this.#hasOperator) {
      assert.equal(this.#finishedCount, total, "6: each record is finished once");
    }
    assert.deepEqual(this.#waiting(), [], "each job that exists was handled");
    fixture.pass(POLL.leaseMs);
    fixture.checkRows();
    this.#commit();
    this.#check();
    const { lanes, offsetsKept, table } = fixture.core.context;
    const { grants, holders, leaseCount, parked, ids, revived } = fixture.group;
    const sizes = [grants, holders, parked, ids.turns, revived].map(({ size }) => size);
    const left = [lanes.total, offsetsKept, leaseCount, table.byTopic.total, table.heldRecords];
    assert.deepEqual([...left, ...sizes], new Array(10).fill(0), "ended jobs hold nothing");
  }

  #step(): void {
    const random = this.#random;
    const fixture = this.#fixture;
    const partition = below(random, 2);
    const kind = below(random, 100);
    if (kind < 8) for (let count = below(random, 7); count > 0; count--) this.#add(partition);
    else if (kind < 36) this.#lease();
    else if (kind < 72) this.#reportAny();
    else if (kind < 81) fixture.pass(below(random, chance(random, 0.2) ? 2_500 : 700));
    else if (kind < 86) this.#failOver();
    else if (kind < 88) this.#rewrite ??= this.#beginRewrite();
    else if (kind < 91 && this.#losesRecords) this.#remove(partition);
    else if (kind >= 91 && this.#hasOperator) this.#operate(partition);
  }

  #add(partition: number, chosenKey?: number): void {
    const random = this.#random;
    const fixture = this.#fixture;
    const records = fixture.partitions[partition] as ArrayRecords;
    if (this.#hasGaps && chance(random, 0.4)) records.addGap(1 + below(random, 5));
    const position = records.end;
    const key = chosenKey ?? (chance(random, 0.1) ? NO_KEY : below(random, 4));
    const id = this.#hasIds && chance(random, 0.7) ? `id${below(random, 12)}` : undefined;
    // A producer can set the header of an id that is held. Such a record has no row.
    if (id !== undefined && this.#holderOf(id) === NO_ROW) fixture.addJob(id, key, partition);
    else records.ids[records.keys.push(key) - 1] = id;
    this.#jobs[partition]?.set(position, { partition, position, key, id, state: "open" });
  }

  #holderOf(id: string): number {
    return holderOf(this.#fixture.group, nameOf(id), () => false);
  }

  /** Simulates retention, an erasure or compaction, which can even remove records that are queued in lanes. */
  #remove(partition: number): void {
    const random = this.#random;
    const { partitions, letters, origins } = this.#fixture;
    const records = partitions[partition] as ArrayRecords;
    const kind = below(random, this.#hasGaps ? 6 : 4);
    const from = below(random, records.end + 1);
    if (kind < 2) {
      const log = kind === 0 ? records : letters;
      log.lowest += below(random, 1 + ((log.end - log.lowest) >> 1));
    } else if (kind < 4 && from < records.end) {
      records.keys[from] = undefined;
      for (const [letter, origin] of origins.entries()) {
        if (origin.partition === partition && origin.position === from) {
          letters.keys[letter] = undefined;
        }
      }
    } else {
      for (let offset = from; offset < records.end; offset += 3) {
        if (records.keys[offset] !== undefined) records.gaps.add(offset);
        records.keys[offset] = undefined;
      }
    }
  }

  #operate(partition: number): void {
    const random = this.#random;
    const fixture = this.#fixture;
    const { group } = fixture;
    const kind = below(random, 12);
    const from = chance(random, 0.7) ? group.settled.skip(0) : below(random, fixture.letters.end);
    const letters = [{ from, to: from + 1 + below(random, 4) }];
    if (kind < 5) this.#redrive(letters);
    else if (kind < 6) fixture.settle({ discard: letters });
    else if (kind < 10) this.#cancel();
    else if (kind < 11) this.#reset(partition);
    else for (const row of group.partitions[partition]?.held.values() ?? []) hasten(group, row);
  }

  /** A record with the job's key often follows, so that the two compete for the same place. */
  #redrive(letters: readonly GroupRange[]): void {
    this.#fixture.settle({ redrive: letters });
    this.#commit();
    const died = this.#died[letters[0]?.from ?? 0];
    if (died !== undefined && chance(this.#random, 0.5)) this.#add(died.partition, died.key);
  }

  #cancel(): void {
    const { group } = this.#fixture;
    const waiting = this.#waiting();
    const job = waiting[below(this.#random, waiting.length)];
    if (job === undefined) return;
    const { source, offset } = this.#locate(job);
    const row = source.held.get(offset);
    const own = offset < source.cursor ? laneKeyOf(group, offset, job.key) : NaN;
    const lane = row === undefined ? source.lanes.get(own) : laneOfRow(group, row);
    if (offset < (lane?.lease?.to ?? 0) || (lane?.isDoomed === true && lane.from === offset)) {
      return;
    }
    if (row === undefined) cancel(source, offset, lane);
    else cancelRow(group, row);
    job.state = "cancelled";
  }

  #reset(chosen: number): void {
    const random = this.#random;
    const fixture = this.#fixture;
    fixture.pass(POLL.leaseMs);
    fixture.checkRows();
    this.#commit();
    const { group } = fixture;
    const order = chance(random, 0.3) ? (ORDERS[below(random, 4)] as ConsumerOrder) : group.order;
    const isReordered = order !== group.order;
    const cursors = group.partitions.map((source) => {
      const { lowest, end } = fixture.recordsOf(source);
      if (source.partition === chosen) return Math.max(lowest, end - below(random, 20));
      return isReordered ? Math.max(lowest, lowestOf(source)) : undefined;
    });
    for (const [partition, cursor] of cursors.entries()) {
      if (cursor !== undefined) this.#move(partition, cursor, partition === chosen);
    }
    for (const job of this.#running.flatMap(({ jobs }) => jobs)) {
      if (job.redrive !== undefined) job.isUnordered = true;
    }
    fixture.reset(
      cursors.map((cursor, partition) => (partition === chosen ? cursor : undefined)),
      order,
    );
  }

  #move(partition: number, cursor: number, isChosen: boolean): void {
    const jobs = this.#jobs[partition] as Map<number, Job>;
    for (const [position, job] of jobs) {
      const { key, id, state } = job;
      if (position >= cursor && (isChosen || state !== "cancelled")) {
        job.state = "skipped";
        jobs.set(position, { partition, position, key, id, state: "open" });
      } else if (isChosen && job.redrive === undefined && this.#isWaiting(job)) {
        job.state = "skipped";
      }
    }
  }

  #lease(): Running[] {
    const random = this.#random;
    const fixture = this.#fixture;
    const offered = fixture.offer({
      worker: `w${below(random, 3)}`,
      requestId: `r${fixture.log.length}`,
      maxLeases: 1 + below(random, 5),
      runRecords: 1 + below(random, 6),
      isEndless: this.#isEndless,
    });
    // Commit first, because a real worker receives a lease only after the lease is committed.
    this.#commit();
    return offered.map((lease) => {
      const byOffset = this.#jobs[lease.source.partition] ?? this.#redriven;
      const jobs = lease.records.map(({ offset }) => byOffset.get(offset) ?? assert.fail());
      this.#checkLease(lease, jobs);
      const running = { lease, jobs, next: 0, validUntilMs: fixture.nowMs + POLL.leaseMs };
      this.#running.push(running);
      return running;
    });
  }

  #checkLease({ source, from }: Offered, jobs: readonly Job[]): void {
    const valid = this.#valid();
    const ids = valid.flatMap((each) => each.jobs.slice(each.next)).filter((job) => !job.isHandled);
    const waiting = this.#waiting().filter((job) => !jobs.includes(job));
    assert.ok(jobs.length === 1 || source.held.get(from) === undefined, "a held job runs alone");
    for (const job of jobs) {
      const isRunning = valid.some((each) => this.#sharesKey(each.jobs[0] as Job, job));
      assert.ok(!isRunning, "3, 4: a key has one valid lease");
      assert.ok(job.id === undefined || ids.every(({ id }) => id !== job.id), "5: ids take turns");
      ids.push(job);
      const earlier = waiting.filter((each) => this.#sharesKey(each, job) && precedes(each, job));
      assert.deepEqual(earlier, [], "4: the lowest place runs first");
      assert.equal(job.state, "open", "6: a job that has ended is not leased");
    }
  }

  #sharesKey(job: Job, other: Job): boolean {
    const { order } = this.#fixture.group;
    if (job === other || job.partition !== other.partition) return job === other;
    return (
      order === "partition" || (order === "key" && job.key !== NO_KEY && job.key === other.key)
    );
  }

  #valid(): Running[] {
    return this.#running.filter(({ validUntilMs }) => validUntilMs > this.#fixture.nowMs);
  }

  /** Reports a random result: usually for a valid lease, but sometimes late or repeated. */
  #reportAny(): void {
    const random = this.#random;
    const recent = this.#running.slice(chance(random, 0.5) ? -4 : -15);
    const candidates = chance(random, 0.7) ? this.#valid() : recent;
    const running = candidates[below(random, candidates.length)];
    if (running === undefined) return;
    const outcome = OUTCOMES[below(random, OUTCOMES.length)] as WorkOutcome;
    const at = running.next + below(random, running.jobs.length - running.next);
    // A delay postpones a released job, and makes an extension the last one.
    const delayMs = chance(random, 0.5) ? below(random, 900) : undefined;
    this.#report(running, outcome, at, delayMs);
    if (outcome !== "extend" || delayMs === undefined || chance(random, 0.5)) return;
    // The handlers of the abandoned lease return after all.
    this.#commit();
    this.#fixture.pass(delayMs);
    this.#report(running, "done", running.jobs.length - 1);
  }

  #report(running: Running, outcome: WorkOutcome, at: number, delayMs?: number): void {
    const { group, nowMs } = this.#fixture;
    const { lease, jobs } = running;
    const wasValid = running.validUntilMs > nowMs;
    const { offset } = lease.records[at] ?? assert.fail();
    const result = {
      lease: lease.token,
      offset,
      outcome,
      ...(delayMs !== undefined && { delayMs }),
    };
    const { isFirstDone, rejection } = applyResult(group, result, POLL);
    // A handler is aborted if its record is gone, and other jobs wait for its id.
    assert.ok(!wasValid || rejection === undefined || this.#losesRecords, "a valid lease counts");
    assert.ok(!isFirstDone || jobs[at]?.state === "open", "6: outputs are appended once");
    const to = outcome === "done" ? at + 1 : at;
    for (const job of jobs.slice(running.next, to)) {
      job.isHandled = true;
      if ((wasValid || isFirstDone) && job.state === "open" && this.#exists(job)) {
        job.state = "finished";
      }
    }
    running.next = at;
    const continues = outcome === "extend" || (outcome === "done" && to < jobs.length);
    const leaseMs = outcome === "extend" ? (delayMs ?? POLL.leaseMs) : POLL.leaseMs;
    running.validUntilMs = continues && rejection === undefined ? nowMs + leaseMs : 0;
  }

  /** Does what the driver adds to each entry. */
  #commit(): void {
    const random = this.#random;
    const fixture = this.#fixture;
    const { group } = fixture;
    for (let lane = group.doomed.first; lane && chance(random, 0.5); lane = group.doomed.first) {
      const job = (this.#jobs[lane.source.partition] ?? this.#redriven).get(lane.from);
      const letter = fixture.bury(lane);
      if (letter === undefined) continue;
      assert.equal(job?.state, "open", "6: only an unfinished job dies");
      job.state = "dead";
      this.#died[letter] = job;
    }
    if (chance(random, 0.3)) fixture.checkRows();
    this.#revive();
    evictExcess(group.context, Infinity);
    const isRewritten = this.#rewrite?.steps.next().done === true;
    for (const { done, dead, skipped } of fixture.commit().reports.values()) {
      this.#finishedCount += done + dead + skipped;
    }
    if (!isRewritten) return;
    fixture.lowest = this.#rewrite?.from ?? 0;
    this.#rewrite = undefined;
  }

  #revive(): void {
    const fixture = this.#fixture;
    const { group } = fixture;
    if (group.wanted.rangeCount === 0) return;
    const wanted = [...this.#died.entries()].filter(([letter]) => group.wanted.has(letter));
    fixture.revive(1 + below(this.#random, 5));
    for (const [letter, died] of wanted) {
      if (group.wanted.has(letter) || !fixture.letters.exists(letter)) continue;
      const row = group.dead.held.get(letter) ?? assert.fail("a redriven job has a row");
      const { partition, key, id } = died;
      const position = positionOf(group, row);
      const jobs = this.#jobs[partition] as Map<number, Job>;
      const current = jobs.get(died.position);
      // After a reset, a letter stands for its job only if the group has forgotten how that has ended.
      if (current === died) assert.equal(position, died.position, "a letter finds its job");
      if (position >= 0) assert.ok(current && !this.#isWaiting(current), "1: a job has one place");
      const place = fixture.recordsOf(homeOf(group, row)).end;
      const redrive = { letter, place, turn: ++this.#turns };
      const job: Job = { partition, position, key, id, redrive, state: "open" };
      if (position >= 0) jobs.set(position, job);
      this.#redriven.set(letter, job);
    }
  }

  /** Once the older records are deleted, replay sees the entry of these leases before the group, and must accept that. */
  #beginRewrite(): { from: number; steps: Generator<void, void> } {
    const from = this.#fixture.log.length;
    this.#lease();
    return { from, steps: rewrite(this.#fixture.core.context) };
  }

  /** Invariant 8. The second failover discards leases that were not committed. */
  #failOver(): void {
    this.#rewrite = undefined;
    this.#fixture.handOver();
    this.#fixture.offer();
    this.#fixture.failOver();
  }

  #check(): void {
    const fixture = this.#fixture;
    const { group } = fixture;
    checkIndexes(group.context);
    for (const jobs of this.#jobs) for (const job of jobs.values()) this.#checkJob(job);
    if (this.#losesRecords) return;
    const facts: JobFacts = {
      handledTo: () => 0,
      countRecords: ({ cancelled }, from, to) =>
        Math.max(0, to - from) - cancelled.sizeIn(from, to),
    };
    const counts = countJobs(group, (source) => fixture.recordsOf(source).end, facts);
    const total = Object.values(counts).reduce((sum, count) => sum + count);
    const open = this.#all().filter((job) => job.state === "open" && this.#isUnfinished(job));
    assert.ok(Math.min(...Object.values(counts)) >= 0);
    assert.equal(total, open.length, "1: each unfinished job is counted once");
  }

  #checkJob(job: Job): void {
    const fixture = this.#fixture;
    const { group } = fixture;
    const { partition, position, state } = job;
    const source = group.partitions[partition] as Source;
    const records = fixture.recordsOf(source);
    const row = source.rows.get(position);
    const found = fixture.stateAt(position, source);
    const what = `${JSON.stringify(job)} is ${found}`;
    // Without a row or a record, the key is unknown. A compacted record leaves a gap, which has no outcome.
    if (row === undefined && records.keys[position] === undefined) return;
    if (state !== "open") {
      assert.ok(REPORTED[state].includes(found) || !this.#exists(job), `6: ${what}`);
    }
    assert.ok(found !== "finished" || job.isHandled === true, `7: ${what}`);
    if (!this.#isWaiting(job)) return;
    assert.ok(isUnfinished(found as RowState), `1: ${what}`);
    assert.ok(job.redrive === undefined || isHeld(found as RowState), `1: ${what}`);
    // A reset does not bring back the id of a job whose row was evicted.
    const hasId = records.namings[position] !== undefined && !this.#hasSmallTable;
    assert.ok(!hasId || row !== undefined, `an unfinished id keeps its row: ${what}`);
  }

  #all(): Job[] {
    const own = this.#jobs.flatMap((jobs) => [...jobs.values()]);
    return [...own, ...[...this.#redriven.values()].filter(({ position }) => position < 0)];
  }

  #locate({ partition, position, redrive }: Job): { source: Source; offset: number } {
    const { dead, partitions } = this.#fixture.group;
    if (redrive !== undefined) return { source: dead, offset: redrive.letter };
    return { source: partitions[partition] as Source, offset: position };
  }

  #exists(job: Job): boolean {
    const { source, offset } = this.#locate(job);
    return this.#fixture.recordsOf(source).exists(offset);
  }

  /** Only the group knows whether it has accepted a late result. */
  #isUnfinished(job: Job): boolean {
    if (job.isHandled !== true) return true;
    const { source, offset } = this.#locate(job);
    if (job.redrive !== undefined) return source.held.get(offset) !== undefined;
    return isUnfinished(this.#fixture.stateAt(offset, source) as RowState);
  }

  #isWaiting(job: Job): boolean {
    return job.state === "open" && this.#exists(job) && this.#isUnfinished(job);
  }

  /** The unfinished jobs that can still run. */
  #waiting(): Job[] {
    return this.#all().filter((job) => this.#isWaiting(job));
  }
}

function precedes(job: Job, other: Job): boolean {
  if (job.isUnordered === true || other.isUnordered === true) return false;
  const placeOf = ({ redrive, position }: Job): number => redrive?.place ?? position;
  const turnOf = ({ redrive }: Job): number => redrive?.turn ?? Infinity;
  return (placeOf(job) - placeOf(other) || turnOf(job) - turnOf(other)) < 0;
}
