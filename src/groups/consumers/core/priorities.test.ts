import assert from "node:assert/strict";
import { test } from "node:test";
import { type ConsumerOrder, priorityOfPartition, ProglogError } from "#base";
import type { Offered } from "./choose-leases.ts";
import { hasPrioritizedLanes } from "./priorities.ts";
import { NO_KEY } from "./records.ts";
import { forgetLetters } from "./redrive.ts";
import { LANE_LIMITS } from "./state.ts";
import { type ArrayRecords, Fixture, POLL } from "./testing/fixture.ts";

class Queue extends Fixture {
  readonly normal = this.partitions[0] as ArrayRecords;
  readonly high = this.partitions[1] as ArrayRecords;
  readonly low = this.partitions[2] as ArrayRecords;
  override hasPriorities = true;

  constructor(order: ConsumerOrder = "key") {
    super(order, 3);
  }

  /** Redrives new dead letters. Each has a key, and the partition that it came from. */
  redriveNew(keys: (number | undefined)[], partitions: number[]): void {
    this.letters.keys = keys;
    this.origins.splice(0, Infinity, ...partitions.map((partition) => ({ partition })));
    this.redrive(0, keys.length);
  }

  /** Leases and finishes one lease at a time. */
  drain(countMax = 100): string[] {
    const all: Offered[] = [];
    while (all.length < countMax) {
      const [lease] = this.lease({ maxLeases: 1 });
      if (lease === undefined) break;
      this.report(lease);
      all.push(lease);
    }
    return named(all);
  }
}

function named(leases: readonly Offered[]): string[] {
  return leases.map(
    ({ source, records }) =>
      `${priorityOfPartition(source.partition) ?? "letter"} ${records.map(({ offset }) => offset).join()}`,
  );
}

const keyless = (count: number): number[] => new Array<number>(count).fill(NO_KEY);

for (const order of ["key", "partition", "none"] as const) {
  test(`order ${order}: a new urgent record precedes a retry that is due, and a million others`, () => {
    const queue = new Queue(order);
    queue.low.keys = keyless(1_000_000);
    for (const lease of queue.lease({ maxLeases: 1 })) queue.report(lease, "fail");
    queue.pass(500);
    assert.equal(queue.group.dueSources.size, 1);
    queue.normal.keys = [1];
    queue.high.keys = [2, 3];
    assert.deepEqual(queue.drain(3), ["high 0", "high 1", "normal 0"]);
    assert.deepEqual(queue.drain(2), ["low 0", "low 1"]);
  });
}

test("a lane that waits in the queue of its priority counts as work", () => {
  const queue = new Queue();
  queue.low.keys = [1];
  queue.report(queue.lease()[0] as Offered, "release");
  queue.high.keys = [2];
  assert.deepEqual(queue.drain(1), ["high 0"]);
  assert.ok(hasPrioritizedLanes(queue.group));
});

for (const order of ["key", "partition"] as const) {
  test(`order ${order}: a key runs at one priority at a time, also after an election`, () => {
    const queue = new Queue(order);
    queue.low.keys = [7, 7];
    const [running] = queue.lease();
    queue.high.keys = [7];
    queue.normal.keys = [7];
    assert.deepEqual(named(queue.lease()), []);
    queue.failOver();
    assert.deepEqual(named(queue.lease()), []);
    queue.report(running as Offered);
    assert.deepEqual(queue.drain(), ["high 0", "normal 0", "low 1"]);
  });

  test(`order ${order}: only batches and urgent leases have runs`, () => {
    const queue = new Queue(order);
    queue.low.keys = [1, 1, 1];
    queue.high.keys = [1, 1];
    const runs = [{}, {}, { maxRecords: 5 }].flatMap((poll) => {
      const leases = queue.lease({ runRecords: 5, ...poll });
      for (const lease of leases) queue.report(lease);
      return named(leases);
    });
    assert.deepEqual(runs, ["high 0,1", "low 0", "low 1,2"]);
  });
}

test("an urgent record that waits for its key or for a retry does not hold up the others", () => {
  const queue = new Queue();
  queue.high.keys = [1, 1, 2];
  queue.report(queue.lease()[1] as Offered, "fail");
  queue.low.keys = [1, 2, 3];
  assert.deepEqual(named(queue.lease()), ["low 1", "low 2"]);
});

test("each priority has a bounded reserve when jobs behind retries fill the lane table", () => {
  const queue = new Queue();
  queue.laneLimits = { ...LANE_LIMITS, groupLanesMax: 200 };
  queue.failOver();
  queue.low.keys = Array.from({ length: 600 }, (_, offset) => offset >> 1);
  for (const lease of queue.lease({ maxLeases: 300 })) queue.report(lease, "fail");
  assert.equal(queue.group.laneCount, 200);
  for (const records of [queue.normal, queue.high]) {
    records.keys = keyless(300);
    assert.equal(queue.lease({ maxLeases: 300 }).length, 20);
  }
});

test("cached records wait for the read of an urgent one: at the cursor, in a lane, and in a scan", () => {
  const queue = new Queue();
  queue.high.keys = [1, 1, 1];
  for (const offset of [0, 1, 2]) {
    queue.low.keys.push(NO_KEY);
    queue.high.isInMemory = () => false;
    assert.deepEqual(named(queue.lease()), []);
    queue.high.isInMemory = () => true;
    const leases = queue.lease();
    assert.deepEqual(named(leases), [`high ${offset}`, `low ${offset}`]);
    if (offset === 1) queue.failOver();
    for (const lease of leases) queue.report(lease);
    assert.equal(queue.group.starved.first !== undefined, offset === 1);
  }
});

test("an unreadable urgent record does not stop the other priorities", () => {
  const queue = new Queue();
  queue.high.keys = [1];
  queue.low.keys = [2];
  queue.high.isInMemory = () => false;
  queue.high.recordAt = () => ({
    kind: "unreadable",
    error: new ProglogError("DATA_LOSS", "damaged"),
  });
  assert.deepEqual(queue.drain(), ["low 0"]);
});

test("an urgent record precedes the probe of a less urgent one", () => {
  const queue = new Queue();
  queue.low.keys = [1];
  for (let expiries = 0; expiries < 2; expiries++) {
    queue.lease();
    queue.pass(POLL.leaseMs);
    queue.pass(POLL.leaseMs);
  }
  assert.ok(queue.group.probes.first);
  queue.high.keys = [2];
  assert.deepEqual(queue.drain(), ["high 0", "low 0"]);
});

test("redriven letters keep their priority, and follow only its earlier records", () => {
  const queue = new Queue();
  queue.low.keys = [2, 4];
  queue.normal.keys = [3, 3];
  queue.redriveNew([1, 2, 3, undefined], [2, 1, 0]);
  assert.deepEqual(queue.drain(1), ["letter 1"]);
  queue.normal.keys.push(3);
  assert.deepEqual(queue.drain(), [
    "normal 0",
    "normal 1",
    "letter 2",
    "normal 2",
    "low 0",
    "low 1",
    "letter 0",
  ]);
  assert.equal(queue.group.wanted.rangeCount, 0);
  assert.ok(!hasPrioritizedLanes(queue.group));
});

test("a redriven letter waits for the retry of an earlier record with its key and priority", () => {
  const queue = new Queue();
  queue.normal.keys = [1];
  queue.report(queue.lease()[0] as Offered, "fail");
  queue.redriveNew([1], [0]);
  assert.deepEqual(queue.drain(), []);
  queue.pass(500);
  assert.deepEqual(queue.drain(), ["normal 0", "letter 0"]);
});

test("the letters of a new dead-letter topic have their own priorities", () => {
  const queue = new Queue();
  queue.redriveNew([1, 2], [2, 2]);
  assert.deepEqual(queue.drain(), ["letter 0", "letter 1"]);
  forgetLetters(queue.group);
  queue.normal.keys = [3];
  queue.redriveNew([1, 2], [1, 2]);
  assert.deepEqual(queue.drain(), ["letter 0", "normal 0", "letter 1"]);
});

test("less urgent letters get no lanes, and are not read again, while other jobs wait", (t) => {
  const queue = new Queue();
  queue.normal.keys = keyless(2);
  queue.redriveNew([1, 2], [2, 2]);
  const { mock } = t.mock.method(queue.letters, "recordAt");
  assert.deepEqual(queue.drain(2), ["normal 0", "normal 1"]);
  assert.deepEqual([mock.callCount(), queue.group.dead.lanes.size], [0, 0]);
});
