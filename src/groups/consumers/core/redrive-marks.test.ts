import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConsumerOrder } from "#base";
import type { Offered } from "./choose-leases.ts";
import { StateWriter } from "./codec.ts";
import { markOf } from "./early-letters.ts";
import * as limits from "./limits.ts";
import { numbersIn } from "./ranges.ts";
import { NO_KEY } from "./records.ts";
import { markRedrive } from "./redrive-marks.ts";
import { chooseLetters, onlyChosen, redriveBehind } from "./redrive.ts";
import { LANE_LIMITS } from "./state.ts";
import { Fixture } from "./testing/fixture.ts";

/** In its results, `r3` is the record at offset 3, and `L3` the dead letter. */
class Queue extends Fixture {
  constructor(order: ConsumerOrder, hasPriorities = false, letterCount = 9) {
    super(order, hasPriorities ? 3 : 1);
    this.letters.keys = new Array<number>(letterCount).fill(NO_KEY);
    if (hasPriorities) this.origins = [];
    const { recordsOf } = this;
    Object.assign(this, {
      recordsOf: (source: Parameters<typeof recordsOf>[0]) =>
        source === source.group.dead
          ? onlyChosen(this.letters, source.group.choice?.redriven ?? [])
          : recordsOf(source),
    });
  }

  add(count: number, key = NO_KEY): this {
    this.records.keys.push(...new Array<number>(count).fill(key));
    return this;
  }

  redrive(from: number, to = from + 1): this {
    const letters = { topicId: 9, lowest: 0, end: this.letters.end };
    chooseLetters(this.group, letters, { redrive: [{ from, to }], discard: [] });
    markRedrive(
      this.group,
      this.partitions.map(({ end }) => end),
    );
    this.commit();
    return this;
  }

  /** Leases and finishes one lease at a time. */
  drain(countMax = 1_000, runRecords = 1): string {
    const names = [];
    while (names.length < countMax) {
      const [lease] = this.lease({ maxLeases: 1, runRecords });
      if (lease === undefined) break;
      this.report(lease);
      this.commit();
      const kind = lease.source === this.group.dead ? "L" : "r";
      names.push(kind + lease.records.map(({ offset }) => offset).join());
    }
    return names.join(" ");
  }
}

for (const order of ["key", "partition", "none"] as const) {
  for (const hasPriorities of [false, true]) {
    const title = `order ${order}${hasPriorities ? " with priorities" : ""}`;

    test(`${title}: each redrive keeps its place, also after elections`, () => {
      const queue = new Queue(order, hasPriorities);
      queue.add(2).redrive(0, 2).add(1).redrive(4).add(1);
      const names = Array.from({ length: 7 }, () => {
        queue.failOver();
        return queue.drain(1);
      });
      assert.equal(names.join(" "), "r0 r1 L0 L1 r2 L4 r3");
      assert.deepEqual([queue.drain(), queue.core.context.markNumbers.total], ["", 0]);
    });

    test(`${title}: the redrive of an earlier letter does not move a later one back`, () => {
      const queue = new Queue(order, hasPriorities);
      queue.add(1).redrive(5).add(1).redrive(3).add(1);
      // All letters share a lane in the order "partition", and a lane runs in offset order.
      assert.equal(queue.drain(), order === "partition" ? "r0 r1 L3 L5 r2" : "r0 L5 r1 L3 r2");
    });

    test(`${title}: a letter that is not due does not prevent the redrive of an earlier one`, () => {
      const queue = new Queue(order, hasPriorities);
      queue.add(1).redrive(5).add(2).redrive(3).drain(2);
      assert.equal(queue.group.dead.lanes.size, 1);
      queue.add(1).redrive(1).failOver();
      assert.equal(queue.drain(), order === "partition" ? "r2 r3 L1 L3 L5" : "r1 r2 L3 r3 L1");
    });
  }
}

test("letters that were stored without marks follow the records that a new leader finds", (t) => {
  t.mock.method(StateWriter.prototype, "marks", () => undefined);
  const queue = new Queue("none");
  queue.add(1).redrive(0).add(1).redrive(1).add(1);
  assert.equal(queue.drain(2), "r0 L0");
  assert.equal(queue.stored().get(queue.group.id)?.value.marks, undefined);
  queue.failOver();
  assert.equal(queue.drain(1), "r1");
  assert.equal(queue.add(1).drain(), "r2 L1 r3");
});

for (const order of ["key", "partition"] as const) {
  test(`order ${order}: a run of letters does not include those of a later redrive`, () => {
    const queue = new Queue(order);
    queue.letters.keys.fill(7);
    queue.redrive(0, 2).add(1, 7).redrive(2);
    assert.equal(queue.drain(9, 9), "L0,1 r0 L2");
  });
}

test("a letter waits for its key's records from before its own redrive only", () => {
  const queue = new Queue("key");
  queue.letters.keys[0] = 7;
  queue.add(1, 7);
  const [running] = queue.lease() as [Offered];
  queue.redrive(0).add(2, 7).redrive(1);
  assert.equal(queue.drain(), "L1");
  queue.report(running);
  assert.equal(queue.drain(), "L0 r1 r2");
});

for (const isShared of [false, true]) {
  test(`letters that are not due leave lanes for the records (share used up: ${isShared})`, () => {
    const queue = new Queue("none", false, 100);
    queue.laneLimits = { ...LANE_LIMITS, groupLanesMax: 40 };
    queue.failOver();
    if (isShared) queue.core.context.lanes.add("other", limits.lanesMax);
    queue.redrive(99).add(2).redrive(0, 99);
    const names = queue.drain().split(" ");
    assert.deepEqual([names.slice(0, 2), names.length], [["r0", "r1"], 102]);
  });
}

test("a letter without a key is redriven although a later key has too many letters to list", () => {
  const queue = new Queue("key");
  queue.letters.keys.fill(7, 1);
  queue.laneLimits = { ...LANE_LIMITS, laneOffsetsMax: 2 };
  queue.failOver();
  const [running] = queue.redrive(1, 5).lease() as [Offered];
  assert.equal(queue.group.dead.behind.size, 1);
  assert.ok(redriveBehind(queue.group, 0, NO_KEY));
  queue.commit();
  queue.failOver();
  assert.equal(queue.drain(), "L0");
  queue.report(running);
  assert.equal(queue.drain(), "L2 L3 L4");
});

test("an urgent letter behind many others runs although redrives keep coming", () => {
  const queue = new Queue("none", true, 120);
  queue.origins = [...new Array<number>(100).fill(2), 1];
  const high = queue.partitions[1] ?? assert.fail();
  queue.redrive(0, 101);
  const names = Array.from({ length: 5 }, (_, at) => {
    high.keys.push(NO_KEY);
    return queue.redrive(110 + at).drain(1);
  });
  assert.ok(names.includes("L100"), names.join());
});

test("at their limit, marks merge forward, and the oldest stays", () => {
  const queue = new Queue("none", false, 30);
  queue.core.grow(queue.group, 400);
  const endsOf = (end: number) => new Array<number>(400).fill(end);
  for (let at = 0; at < 30; at++) {
    queue.core.redrive(queue.group, 9, 0, at + 1);
    markRedrive(queue.group, endsOf(10 * at));
    queue.commit();
  }
  queue.failOver();
  const { marks } = queue.group;
  assert.ok(marks.length === 12 && numbersIn(marks) <= limits.groupMarkNumbersMax);
  const delays = Array.from(
    { length: 30 },
    (_, at) => (markOf(queue.group, at)?.ends[0] ?? -1) - 10 * at,
  );
  assert.ok(delays[0] === 0 && delays.every((delay) => delay >= 0 && delay <= 40), delays.join());
  queue.core.delete(queue.group);
  assert.equal(queue.core.context.markNumbers.total, 0);
});

test("an urgent letter goes first, even if the last record before its redrive is gone", () => {
  const queue = new Queue("key", true);
  const high = queue.partitions[1] ?? assert.fail();
  queue.origins = [1];
  // The normal record needs no step of its cursor, which would make the group look at the letter again.
  queue.report(queue.add(1).lease()[0] ?? assert.fail(), "release");
  high.keys = [NO_KEY, undefined];
  queue.redrive(0);
  const order = Array.from({ length: 3 }, () => queue.lease({ maxLeases: 1 })[0]?.source.partition);
  assert.deepEqual(order, [1, -1, 0]);
});
