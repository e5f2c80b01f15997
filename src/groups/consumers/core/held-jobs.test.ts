import assert from "node:assert/strict";
import { test } from "node:test";
import type { Offered } from "./choose-leases.ts";
import { countJobs } from "./job-states.ts";
import { lowestOf } from "./lanes.ts";
import { LANE_LIMITS } from "./state.ts";
import { hasRoomForRows } from "./table/eviction.ts";
import { storeCopy } from "./table/transitions.ts";
import { Fixture, POLL } from "./testing/fixture.ts";

const LONGEST_BACKOFF_MS = POLL.delayMsMax;

function failAll(fixture: Fixture, runRecords = 1): void {
  for (const lease of fixture.lease({ maxLeases: 100, runRecords })) {
    fixture.report(lease, "fail", lease.from);
  }
  fixture.commit();
}

for (const order of ["key", "partition"] as const) {
  test(`order ${order}: a retry blocks the later jobs, and then runs alone`, () => {
    const fixture = new Fixture(order);
    fixture.records.keys = [7, 7, 7];
    failAll(fixture, 9);
    fixture.handOver();
    assert.deepEqual([fixture.states(), fixture.runAll()], ["retrying queued queued", ""]);
    fixture.pass(LONGEST_BACKOFF_MS);
    const [retry = assert.fail(), ...others] = fixture.lease({ runRecords: 9 });
    assert.deepEqual([retry.from, retry.to, retry.attempt, others], [0, 1, 2, []]);
    fixture.handOver();
    assert.equal(fixture.runAll(), "");
    fixture.report(retry);
    assert.equal(fixture.runAll(9, 9), "r1,2");
  });

  test(`order ${order}: a retry that a late result has finished holds its key until its lease ends`, () => {
    const fixture = new Fixture(order);
    fixture.records.keys = [7, 7];
    failAll(fixture);
    const [expired, running] = [1, 2].flatMap(() => {
      fixture.pass(POLL.leaseMs);
      return fixture.lease();
    }) as [Offered, Offered];
    assert.ok(fixture.report(expired).isFirstDone);
    assert.equal(fixture.runAll(), "");
    fixture.handOver();
    const facts = {
      handledTo: () => 0,
      countRecords: (_: unknown, from: number, to: number) => Math.max(0, to - from),
    };
    assert.deepEqual(
      countJobs(fixture.group, () => 2, facts),
      { waiting: 1, delayed: 0, active: 0, retrying: 0 },
    );
    assert.equal(fixture.runAll(), "");
    fixture.report(running);
    assert.equal(fixture.runAll(), "r1");
  });
}

test("retries need no lanes while they wait, and get them up to a limit of their own", () => {
  const fixture = new Fixture("none");
  fixture.laneLimits = { ...LANE_LIMITS, groupLanesMax: 20 };
  fixture.failOver();
  fixture.records.keys = new Array<number>(60).fill(1);
  for (let round = 0; round < 3; round++) failAll(fixture);
  assert.deepEqual([fixture.source.held.size, fixture.group.laneCount], [60, 0]);
  fixture.records.keys.push(1);
  fixture.pass(LONGEST_BACKOFF_MS);
  const leases = fixture.lease({ maxLeases: 100 });
  assert.deepEqual([leases.length, fixture.group.heldLaneCount], [21, 20]);
  for (const lease of leases) fixture.report(lease);
  assert.equal(fixture.runAll().split(" ").length, 40);
});

test("a repeated result of the first attempt does not count for the retry", () => {
  const fixture = new Fixture("none");
  fixture.records.keys = [1];
  const [first = assert.fail()] = fixture.lease();
  fixture.report(first, "fail");
  fixture.commit();
  assert.equal(fixture.report(first).rejection, "ended");
  fixture.pass(LONGEST_BACKOFF_MS);
  assert.equal(fixture.lease().length, 1);
  fixture.handOver();
  assert.deepEqual([fixture.report(first).rejection, fixture.states()], ["ended", "retrying"]);
});

test("above its share, a group with held jobs leases only jobs that have a row", () => {
  const fixture = new Fixture("none");
  fixture.tableLimits = { rowsMax: 8, spansMax: 9, seed: 1 };
  fixture.failOver();
  fixture.records.keys = new Array<number>(9).fill(1);
  failAll(fixture);
  fixture.addJob("a");
  fixture.records.keys.push(1);
  assert.deepEqual(
    [fixture.source.held.size, fixture.runAll(), fixture.group.lacksRow],
    [9, "r9", true],
  );
  fixture.pass(LONGEST_BACKOFF_MS);
  assert.match(fixture.runAll(), /r10/);
});

test("one held job does not keep a group from reaching the ids that fill its share", () => {
  const fixture = new Fixture("none");
  fixture.tableLimits = { rowsMax: 128, spansMax: 9, seed: 1 };
  fixture.failOver();
  fixture.records.keys = [1];
  failAll(fixture);
  fixture.records.keys.push(1);
  for (let at = 0; hasRoomForRows(fixture.group, 1); at++) fixture.addJob(`id${at}`);
  fixture.runAll();
  assert.equal(fixture.group.context.table.byTopic.total, 1);
});

test("a held job keeps its record from retention until it is copied", () => {
  const fixture = new Fixture("none");
  fixture.records.keys = [1, 1, 1];
  for (const lease of fixture.lease()) fixture.report(lease, lease.from === 1 ? "fail" : "done");
  assert.equal(lowestOf(fixture.source), 1);
  storeCopy(fixture.group, fixture.source.held.get(1) ?? assert.fail(), 5);
  assert.equal(lowestOf(fixture.source), 3);
  fixture.handOver();
  assert.equal(lowestOf(fixture.source), 3);
});

test("a step of the wall clock does not change when a retry is due", () => {
  const fixture = new Fixture("none");
  fixture.records.keys = [1];
  failAll(fixture);
  const leasesAfter = (ms: number): number => {
    const nowMs = fixture.nowMs + ms;
    fixture.core.begin({ nowMs, wallMs: nowMs + 3_600_000, offset: fixture.log.length });
    fixture.core.expire(nowMs);
    return fixture.offer().length;
  };
  assert.deepEqual([leasesAfter(1), leasesAfter(LONGEST_BACKOFF_MS)], [0, 1]);
});

test("after a cache miss, all due retries run in offset order, so that each batch is read once", () => {
  const fixture = new Fixture("none");
  fixture.records.keys = new Array<number>(1_000).fill(1);
  for (let round = 0; round < 10; round++) failAll(fixture);
  fixture.pass(LONGEST_BACKOFF_MS);
  fixture.records.isInMemory = () => false;
  assert.deepEqual(fixture.lease(), []);
  fixture.records.isInMemory = () => true;
  const offsets = fixture.lease({ maxLeases: 100 }).map(({ from }) => from);
  assert.deepEqual(offsets, [...offsets.keys()]);
  assert.equal(offsets.length, 100);
});
