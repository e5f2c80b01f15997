import assert from "node:assert/strict";
import { test } from "node:test";
import { cancel, cancelRow } from "./cancel.ts";
import { SPLIT_ROWS_MAX } from "./reset.ts";
import type { Group } from "./state.ts";
import { newestWith } from "./table/queries.ts";
import { NO_ROW, TIME_MS } from "./table/rows.ts";
import { delay, end, storeCopy } from "./table/transitions.ts";
import { Fixture, nameOf, POLL } from "./testing/fixture.ts";

/** Has a job with an id in each of these states, and a last record without an id. */
const STATES = "finished dead redriven retrying cancelled queued queued";

function withAllStates(): Fixture {
  const fixture = new Fixture("key");
  fixture.addJob("a", 1);
  fixture.runAll();
  fixture.addJob("b", 2);
  fixture.addJob("c", 3);
  fixture.rejectAll();
  fixture.addJob("d", 4);
  fixture.commit();
  fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
  fixture.addJob("e", 5);
  fixture.addJob("f", 6);
  fixture.records.keys.push(7);
  fixture.redrive(1);
  cancel(fixture.source, 4, undefined);
  fixture.commit();
  assert.equal(fixture.states(), STATES);
  return fixture;
}

function createGroup({ core }: Fixture, name: string, cursor = 0): Group {
  return core.create({ name, topic: "t", topicId: 5, owner: "", order: "key", epoch: 1 }, [cursor]);
}

/** The states of these ids in the group that owns them. */
function statesOfIds({ core }: Fixture, ids: string): string {
  const owner = core.ownerOf(5) ?? assert.fail();
  const rows = Array.from(ids, (id) => newestWith(owner, nameOf(id)));
  return rows.map((row) => (row === NO_ROW ? "-" : owner.rows.stateOf(row))).join(" ");
}

test("a reset to the start runs each job once, and discards its old letter", () => {
  const fixture = withAllStates();
  fixture.reset([0]);
  fixture.handOver();
  assert.equal(statesOfIds(fixture, "abcdef"), "queued queued queued queued queued queued");
  assert.equal(fixture.runAll(), "r0 r1 r2 r3 r4 r5 r6");
  assert.equal(fixture.redrive(0).stateAt(1), "finished");
  assert.equal(fixture.runAll(), "");
});

test("a reset runs a job once although its letter is wanted", () => {
  const fixture = withAllStates();
  fixture.settle({ redrive: [{ from: 0, to: 1 }] });
  fixture.reset([0]);
  fixture.revive();
  assert.equal(fixture.runAll(), "r0 r1 r2 r3 r4 r5 r6");
});

test("a reset past a redriven job that was rejected does not run it again", () => {
  const fixture = new Fixture("key");
  fixture.addJob("a", 1);
  fixture.rejectAll();
  fixture.redrive(0);
  fixture.report(fixture.lease()[0] ?? assert.fail(), "reject");
  fixture.reset([1]);
  fixture.handOver();
  assert.equal(fixture.runAll(), "");
});

test("a copied job keeps its turn when the group is reset to the order by key", () => {
  const fixture = new Fixture("partition");
  fixture.records.keys = [7, 7];
  fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
  storeCopy(fixture.group, fixture.source.held.get(0) ?? assert.fail(), 0, 7);
  fixture.records.lowest = 1;
  fixture.reset([], "key");
  fixture.handOver();
  assert.equal(fixture.runAll(), "");
});

test("a reset to the end skips the unfinished jobs, and keeps outcomes and redrives", () => {
  const fixture = withAllStates();
  fixture.reset([7]);
  fixture.handOver();
  assert.equal(fixture.states(), "finished dead redriven skipped cancelled skipped unknown");
  fixture.pass(POLL.delayMsMax);
  assert.equal(fixture.runAll(), "L1");
});

test("a job that was skipped and then replayed reports its success", () => {
  const fixture = new Fixture("key");
  fixture.records.keys = [1, 2];
  fixture.reset([2]);
  fixture.reset([1]);
  assert.deepEqual([fixture.runAll(), fixture.states()], ["r1", "unknown finished"]);
});

test("a change of the order restarts at the first unfinished job, and keeps cancellations", () => {
  const fixture = withAllStates();
  fixture.reset([], "partition");
  fixture.handOver();
  assert.equal(fixture.runAll(9, 9), "r3,5,6 L1");
});

test("a reset does not run a job again that waits for its dead letter in another partition", () => {
  const fixture = new Fixture("key", 2);
  fixture.records.keys = [1];
  for (let attempt = 0; attempt < POLL.attempts; attempt++) {
    fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
    fixture.pass(POLL.delayMsMax);
  }
  fixture.reset([undefined, 0]);
  fixture.handOver();
  assert.deepEqual([fixture.runAll(), fixture.group.doomed.first?.failures], ["", POLL.attempts]);
});

test("the heir of a deleted owner gives each id the state of its own job", () => {
  const fixture = withAllStates();
  const [heir = assert.fail()] = createGroup(fixture, "h", 2).partitions;
  cancel(heir, 5, undefined);
  const { row } = fixture.addRow("g");
  delay(fixture.group, row, 0, 5_000, fixture.placementAt(40));
  fixture.commit();
  fixture.core.delete(fixture.group, [0]);
  fixture.handOver();
  assert.equal(
    statesOfIds(fixture, "abcdefg"),
    "finished - queued queued queued cancelled delayed",
  );
  assert.equal(fixture.core.context.table.rows.get(row, TIME_MS), 5_000);
});

test("a standby group keeps the ids until the topic has a group again", () => {
  const fixture = withAllStates();
  fixture.core.delete(fixture.group, [0]);
  fixture.handOver();
  assert.ok(fixture.core.ownerOf(5)?.isStandby);
  createGroup(fixture, "g", 5);
  fixture.handOver();
  assert.equal(fixture.core.context.groups.size, 1);
  assert.equal(statesOfIds(fixture, "af"), "skipped queued");
  assert.equal(fixture.runAll(), "r5 r6");
});

test("a group that loses the ids to a queue keeps its held and dead jobs", () => {
  const fixture = withAllStates();
  fixture.core.markQueue(createGroup(fixture, "queue"));
  fixture.handOver();
  assert.equal(statesOfIds(fixture, "abcdef"), "queued queued queued queued queued queued");
  assert.equal(fixture.states(), STATES);
  fixture.redrive(0).pass(POLL.delayMsMax);
  assert.equal(fixture.runAll(), "r3 r5 r6 L1 L0");
});

test("a group that gets the ids back does not report another group's success as its own", () => {
  const fixture = new Fixture("key");
  fixture.addJob("a", 1);
  fixture.rejectAll();
  fixture.settle({ discard: [{ from: 0, to: 1 }] });
  const deleted = fixture.addJob("b", 2);
  fixture.addJob("c", 3);
  end(fixture.group, deleted, "deleted");
  fixture.reset([3]);
  const states = "discarded deleted skipped";
  assert.equal(fixture.states(), states);
  const queue = createGroup(fixture, "queue");
  const [source = assert.fail()] = queue.partitions;
  source.cursor = 3;
  fixture.core.markQueue(queue);
  assert.equal(statesOfIds(fixture, "abc"), "finished finished finished");
  fixture.core.delete(queue, [0]);
  fixture.handOver();
  assert.deepEqual([statesOfIds(fixture, "abc"), fixture.states()], [states, states]);
});

test("the heir gives the id to its own row for the job", () => {
  const fixture = new Fixture("key");
  const queue = createGroup(fixture, "queue");
  fixture.core.markQueue(queue);
  for (const id of "ab") fixture.addJob(id);
  fixture.commit();
  fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
  fixture.core.delete(queue, [0]);
  fixture.handOver();
  assert.deepEqual(
    [statesOfIds(fixture, "ab"), fixture.states()],
    ["retrying queued", "retrying queued"],
  );
});

test("the deletion of a topic frees all rows and spans", () => {
  const fixture = withAllStates();
  fixture.core.delete(fixture.group);
  fixture.handOver();
  const { groups, table, spans } = fixture.core.context;
  assert.deepEqual([groups.size, table.rows.size, spans.total], [0, 0, 0]);
});

test("ids that were added at different times move in less than a byte each", () => {
  const fixture = new Fixture("key");
  fixture.nowMs = 1_800_000_000_000;
  for (let at = 0; at < 2_000; at++, fixture.nowMs++) fixture.addJob(`${at}`);
  fixture.commit();
  fixture.core.markQueue(createGroup(fixture, "queue"));
  assert.ok(fixture.commit().record.length < 2_000);
  fixture.handOver();
});

/** Adds jobs with the ids `0`, `1` and so on, which all fail once in the fixture's group. */
function addRetries(fixture: Fixture, count: number): void {
  for (let at = 0; at < count; at++) fixture.addJob(`${at}`);
  fixture.commit();
  for (let left = count; left > 0; left -= 1_000) {
    for (const lease of fixture.lease({ maxLeases: 1_000 })) fixture.report(lease, "fail");
    fixture.commit();
  }
  assert.equal(fixture.source.held.size, count);
}

function assertRejected(fixture: Fixture, change: () => void): void {
  fixture.commit();
  const owner = fixture.core.ownerOf(5);
  assert.throws(change, { code: "RESOURCE_EXHAUSTED", message: /32769 jobs with ids/ });
  assert.equal(fixture.core.context.changes.bytes, 0);
  assert.ok(fixture.core.ownerOf(5) === owner && owner?.isDeleted === false);
}

test("a queue takes the ids of all retrying jobs, or of none", () => {
  const fixture = new Fixture("none");
  addRetries(fixture, SPLIT_ROWS_MAX + 1);
  const queue = createGroup(fixture, "queue");
  assertRejected(fixture, () => fixture.core.markQueue(queue));
  cancelRow(fixture.group, fixture.source.rows.get(0) ?? NO_ROW);
  fixture.core.markQueue(queue);
  assert.ok(fixture.commit().record.length < 90 * SPLIT_ROWS_MAX);
  assert.equal(fixture.core.ownerOf(5)?.rowCount, SPLIT_ROWS_MAX + 1);
});

test("an owner is not deleted or replaced while its heir has too many retrying jobs", () => {
  const fixture = new Fixture("none");
  const queue = createGroup(fixture, "queue");
  fixture.core.markQueue(queue);
  addRetries(fixture, SPLIT_ROWS_MAX + 1);
  assertRejected(fixture, () => fixture.core.delete(queue, [0]));
  fixture.core.setRetired(queue, true);
  assertRejected(fixture, () => fixture.core.markQueue(fixture.group));
  cancelRow(fixture.group, fixture.source.rows.get(0) ?? NO_ROW);
  fixture.core.delete(queue, [0]);
  assert.equal(statesOfIds(fixture, "01"), "cancelled retrying");
  assert.notEqual(newestWith(fixture.group, nameOf(`${SPLIT_ROWS_MAX}`)), NO_ROW);
});

test("any number of jobs that have ended in the heir keep their ids", () => {
  const fixture = new Fixture("none");
  const queue = createGroup(fixture, "queue");
  fixture.core.markQueue(queue);
  const count = SPLIT_ROWS_MAX + 8_000;
  addRetries(fixture, count);
  fixture.reset([count]);
  fixture.commit();
  fixture.core.delete(queue, [0]);
  assert.ok(fixture.commit().record.length < 90 * SPLIT_ROWS_MAX);
  fixture.failOver();
  const { group } = fixture;
  for (let at = 0; at < count; at++) {
    assert.equal(group.rows.stateOf(newestWith(group, nameOf(`${at}`))), "skipped");
  }
});

test("skipped jobs do not cost a retrying job its id when the owner changes", () => {
  const fixture = new Fixture("none");
  for (let at = 0; at < SPLIT_ROWS_MAX; at++) fixture.addJob(`${at}`);
  fixture.reset([SPLIT_ROWS_MAX]);
  fixture.addJob("a");
  fixture.commit();
  fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
  const queue = createGroup(fixture, "queue");
  fixture.core.markQueue(queue);
  fixture.addJob("b");
  fixture.commit();
  fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
  fixture.core.delete(queue, [0]);
  assert.equal(statesOfIds(fixture, "ab"), "retrying retrying");
});
