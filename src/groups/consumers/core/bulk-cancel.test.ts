import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMER_ORDERS, seededRandom } from "#base";
import type { ConsumerOrder } from "#base";
import { BulkCancel } from "./bulk-cancel.ts";
import type { CancelStop } from "./bulk-cancel.ts";
import { Offer } from "./choose-leases.ts";
import type { Offered } from "./choose-leases.ts";
import { rewrite } from "./entries.ts";
import { countJobs } from "./job-states.ts";
import type { JobFacts } from "./job-states.ts";
import { lowestOf } from "./lanes.ts";
import { groupLanesMax, laneOffsetsMax } from "./limits.ts";
import { NO_KEY } from "./records.ts";
import { applyResult } from "./results.ts";
import { Fixture, POLL } from "./testing/fixture.ts";

const HOUR_MS = 3_600_000;
type Cancellable = "waiting" | "delayed" | "retrying";

class Queue extends Fixture {
  /** Whether other groups have used up the ranges. */
  hasNoRanges = false;

  readonly facts: JobFacts = {
    handledTo: () => 0,
    countRecords: ({ cancelled }, from, to) =>
      Array.from({ length: to - from }, (_, at) => from + at).filter(
        (offset) => this.records.exists(offset) && !cancelled.has(offset),
      ).length,
  };

  get counts() {
    return countJobs(this.group, () => this.records.end, this.facts);
  }

  take(maxLeases: number, runRecords = 1): Offered[] {
    const poll = { ...POLL, maxLeases, runRecords, leaseMs: 9 * HOUR_MS };
    const offered = new Offer(this.group, this.visible).take(poll);
    this.commit();
    return offered;
  }

  end({ token: lease }: Offered, offset: number, outcome: "done" | "fail" | "release"): void {
    const delay = outcome === "done" ? {} : { delayMs: HOUR_MS };
    applyResult(this.group, { lease, offset, outcome, ...delay }, { attempts: Infinity });
    if (!this.core.context.changes.hasCapacity) this.commit();
  }

  /** Leases until nothing is left, and returns the leases. */
  takeAll(): Offered[] {
    const all: Offered[] = [];
    for (let idle = 0; idle < 8;) {
      const offered = this.take(1_000);
      all.push(...offered);
      idle = offered.length === 0 ? idle + 1 : 0;
    }
    return all;
  }

  /** Finishes everything that can run, and returns its offsets. */
  drain(): number[] {
    const ran: number[] = [];
    for (let leases = this.takeAll(); leases.length > 0; leases = this.takeAll()) {
      for (const lease of leases) this.end(lease, lease.from, "done");
      ran.push(...leases.map(({ from }) => from));
    }
    return ran.sort((a, b) => a - b);
  }

  step(task: BulkCancel, steps = 32_768): CancelStop {
    const { spans } = this.core.context;
    const taken = this.hasNoRanges ? spans.max : 0;
    spans.add("", taken);
    const stop = task.step({ ...this.facts, steps, recordsOf: this.visible });
    spans.add("", -taken);
    assert.ok(this.commit().record.length < 2 ** 20, "an entry fits into a record");
    return stop;
  }

  cancelAll(state: Cancellable, steps?: number): number {
    this.commit();
    const task = new BulkCancel(this.source, state, this.records.end);
    for (let left = 10_000; this.step(task, steps) !== "done"; left--) assert.ok(left > 0);
    return task.count;
  }
}

function offsetsTo(length: number): number[] {
  return Array.from({ length }, (_, offset) => offset);
}

/** Compares the group with a list of job states. Returns how often a lane had to hide records. */
function runModel(order: ConsumerOrder, seed: number): number {
  const random = seededRandom(seed);
  const below = (count: number) => random.u32() % count;
  const queue = new Queue(order);
  const { records } = queue;
  const states: string[] = [];
  const leases: { lease: Offered; left: number[] }[] = [];
  const countOf = (state: string) => states.filter((each) => each === state).length;
  let hidden = 0;
  records.rangeRecords = 1 + below(12);
  for (let turn = 0; turn < 120; turn++) {
    const choice = below(12);
    if (choice < 3) {
      for (let left = below(9); left > 0; left--) {
        records.keys.push(below(5) === 0 ? NO_KEY : below(4));
        states.push("waiting");
      }
    } else if (choice < 6) {
      for (const lease of queue.take(1 + below(4), order === "none" ? 1 : 1 + below(3))) {
        const left = lease.records.map(({ offset }) => offset);
        for (const offset of left) {
          assert.equal(states[offset], "waiting", `seed ${seed}, offset ${offset}`);
          states[offset] = "active";
        }
        leases.push({ lease, left });
      }
    } else if (choice < 9 && leases.length > 0) {
      const at = below(leases.length);
      const { lease, left } = leases[at] ?? assert.fail();
      const offset = left.shift() ?? assert.fail();
      const outcome = (["done", "done", "fail", "release"] as const)[below(4)] ?? "done";
      queue.end(lease, offset, outcome);
      states[offset] = { done: "finished", fail: "retrying", release: "delayed" }[outcome];
      if (outcome !== "done") for (const each of left.splice(0)) states[each] = "waiting";
      if (left.length === 0) leases.splice(at, 1);
    } else if (choice === 9) {
      queue.handOver();
    } else if (choice === 10) {
      const state = (["waiting", "waiting", "retrying", "delayed"] as const)[below(4)] ?? "waiting";
      queue.hasNoRanges = seed % 2 === 0 && below(2) === 0;
      records.isInMemory = () => below(3) > 0;
      assert.equal(queue.cancelAll(state, 1 + below(40)), countOf(state), `seed ${seed}`);
      records.isInMemory = () => true;
      for (const [offset, each] of states.entries()) if (each === state) states[offset] = "gone";
      hidden += [...queue.source.lanes.values()].filter((lane) => lane.cancelledTo > 0).length;
    }
    const { source } = queue;
    const expected = Object.keys(queue.counts).map((state) => [state, countOf(state)]);
    assert.deepEqual(queue.counts, Object.fromEntries(expected), `seed ${seed}, turn ${turn}`);
    for (const [from, state] of states.entries()) {
      const hasEnded = ["finished", "cancelled", "unknown"].includes(queue.stateAt(from));
      assert.equal(hasEnded, ["finished", "gone"].includes(state), `seed ${seed}, offset ${from}`);
      const isListed = source.cancelled.has(from);
      const isUnknown = seed % 2 === 0 && source.forgotten.has(from);
      assert.ok(state === "gone" ? isListed || isUnknown : !isListed, `seed ${seed}, at ${from}`);
    }
  }
  for (const { lease, left } of leases) for (const each of left) queue.end(lease, each, "done");
  queue.commit();
  queue.failOver();
  queue.pass(HOUR_MS);
  const open = offsetsTo(states.length).filter((at) => /waiting|retry|delay/.test(`${states[at]}`));
  assert.deepEqual(queue.drain(), open, `seed ${seed}`);
  assert.deepEqual([queue.source.skipped, queue.core.context.offsetsKept], [0, 0]);
  return hidden;
}

for (const order of CONSUMER_ORDERS) {
  test(`order ${order}: bulk cancellations and counts agree with a list of job states`, () => {
    let hidden = 0;
    for (let seed = 1; seed <= 40; seed++) hidden += runModel(order, seed);
    assert.equal(hidden > 0, order === "key");
  });
}

test("interleaved keys share one range, even if most of their offsets are not in memory", () => {
  const queue = new Queue("key");
  queue.records.keys = offsetsTo(9 * laneOffsetsMax).map((offset) => offset % 3);
  assert.equal(queue.takeAll().length, 3);
  assert.equal(queue.source.behind.size, 3);
  assert.equal(queue.cancelAll("waiting"), queue.records.end - 3);
  assert.deepEqual(queue.source.cancelled.within(), [{ from: 3, to: queue.records.end }]);
  assert.deepEqual([queue.source.behind.size, queue.source.forgotten.end], [0, 0]);
});

test("records that are appended between two steps are left alone", () => {
  const queue = new Queue("key");
  queue.records.rangeRecords = 2;
  queue.records.keys = [1, 1, 1, 1, 1, 1];
  const [lease = assert.fail()] = queue.takeAll();
  queue.failOver();
  const task = new BulkCancel(queue.source, "waiting", 6);
  assert.equal(queue.step(task, 3), "paused");
  queue.records.keys.push(1, 1);
  queue.takeAll();
  while (queue.step(task, 3) !== "done");
  queue.end(lease, 0, "done");
  assert.deepEqual([task.count, queue.drain()], [5, [6, 7]]);
});

test("a lane closes although some of its records were erased, and deleted ones hold nothing", () => {
  const queue = new Queue("key");
  queue.records.keys = [1, 1, 1, 1];
  const [lease = assert.fail()] = queue.takeAll();
  queue.failOver();
  queue.end(lease, 0, "done");
  queue.records.keys[2] = undefined;
  assert.equal(queue.cancelAll("waiting"), 2);
  assert.deepEqual([lowestOf(queue.source), queue.source.forgotten.end], [4, 3]);
  queue.records.keys.push(1, 1, 1);
  queue.records.lowest = 6;
  assert.equal(queue.cancelAll("waiting"), 1);
  assert.deepEqual([lowestOf(queue.source), queue.source.skipped], [7, 3]);
});

test("beyond the limit on ranges, jobs behind retrying ones never run", () => {
  const queue = new Queue("key");
  const keys = 12_000;
  queue.records.rangeRecords = 1_000;
  queue.records.keys = offsetsTo(2 * keys).map((offset) => offset >> 1);
  for (const lease of queue.takeAll()) queue.end(lease, lease.from, "fail");
  const task = new BulkCancel(queue.source, "waiting", 2 * keys);
  queue.hasNoRanges = true;
  queue.commit();
  while (queue.step(task) !== "done");
  queue.hasNoRanges = false;
  assert.equal(task.count, keys);
  queue.records.keys.push(keys - 1);
  queue.takeAll();
  queue.failOver();
  assert.deepEqual(queue.counts, { waiting: 1, delayed: 0, active: 0, retrying: keys });
  assert.equal(queue.cancelAll("retrying"), keys);
  assert.deepEqual(queue.drain(), [2 * keys]);
});

test("a group has a range for the job behind each of its lanes, so no outcome becomes unknown", () => {
  const queue = new Queue("key");
  queue.records.rangeRecords = 1_000;
  queue.records.keys = offsetsTo(2 * groupLanesMax).map((offset) => offset >> 1);
  for (const lease of queue.takeAll()) queue.end(lease, lease.from, "fail");
  assert.equal(queue.cancelAll("waiting"), groupLanesMax);
  queue.lowest = queue.log.length;
  for (const _ of rewrite(queue.core.context)) assert.ok(queue.commit().record.length < 2 ** 20);
  queue.commit();
  queue.failOver();
  const { cancelled, forgotten } = queue.source;
  assert.deepEqual([cancelled.rangeCount, forgotten.end], [groupLanesMax, 0]);
});
