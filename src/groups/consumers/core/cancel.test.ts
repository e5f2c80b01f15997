import assert from "node:assert/strict";
import { test } from "node:test";
import { cancel, checkRoomToCancel, cancelRow, withoutHidden } from "./cancel.ts";
import { openDueJobs } from "./held-jobs.ts";
import { Fixture } from "./testing/fixture.ts";

test("at the limit, only passed ranges are forgotten, and only changes are stored", () => {
  const fixture = new Fixture("key");
  fixture.tableLimits = { rowsMax: 100, spansMax: 100, seed: 1 };
  fixture.failOver();
  const { source, core } = fixture;
  let next = 0;
  for (; core.context.spans.admits("", 1); next += 2) cancel(source, next, undefined);
  fixture.commit();
  assert.throws(() => checkRoomToCancel(source, 900), { code: "RESOURCE_EXHAUSTED" });
  checkRoomToCancel(source, next - 1);
  cancel(source, next - 1, undefined);
  assert.ok(fixture.commit().record.length < 32);
  source.cursor = 8;
  checkRoomToCancel(source, 900);
  cancel(source, 900, undefined);
  assert.deepEqual(
    [source.forgotten.within(), source.cancelled.next(0)],
    [[{ from: 0, to: 5 }], 6],
  );
  fixture.handOver();
  fixture.core.delete(fixture.group);
  assert.equal(fixture.core.context.spans.total, 0);
});

test("a range of keys that was read before a cancellation hides that record too", () => {
  const { group, records } = new Fixture("key");
  const [source = assert.fail()] = group.partitions;
  records.keys = [1, 2, 3, 4, 5];
  // Like the record cache, return the same object for each read.
  const range = records.keysAt(0);
  records.keysAt = () => range;
  const visibleAfter = (offset: number) => {
    cancel(source, offset, undefined);
    return withoutHidden(records, source).keysAt(0, "cursor")?.offsets;
  };
  assert.deepEqual(visibleAfter(1), [0, 2, 3, 4]);
  assert.deepEqual(visibleAfter(4), [0, 2, 3]);
  assert.deepEqual(visibleAfter(2), [0, 3], "an adjacent offset only extends a range");
});

test("a cancelled record releases what its lane has counted for it", () => {
  const fixture = new Fixture("key");
  const { group, records } = fixture;
  const [source = assert.fail()] = group.partitions;
  records.keys = [1, 1, 1];
  const [lease = assert.fail()] = fixture.lease();
  fixture.report(lease, "release");
  const lane = source.lanes.get(1) ?? assert.fail();
  const counts = () => [lane.count, source.pending, group.context.offsetsKept, source.lanes.size];
  assert.deepEqual(counts(), [3, 3, 2, 1]);
  cancel(source, 2, lane);
  assert.deepEqual(counts(), [2, 2, 1, 1]);
  for (const offset of [0, 1]) cancel(source, offset, lane);
  assert.deepEqual(counts(), [0, 0, 0, 0]);
});

test("a lane needs no scan once its unknown records are cancelled, also on a new leader", () => {
  const fixture = new Fixture("key");
  fixture.records.keys = [1, 1];
  fixture.lease();
  fixture.failOver();
  const [source = assert.fail()] = fixture.group.partitions;
  assert.equal(source.behind.size, 1);
  cancel(source, 1, source.lanes.get(1));
  assert.equal(source.behind.size, 0);
  fixture.commit();
  fixture.failOver();
  assert.equal(fixture.group.partitions[0]?.pending, 1);
});

test("cancelling the last record of a lane that is waiting for its scan closes the lane", () => {
  const fixture = new Fixture("key");
  fixture.records.keys = [1, 1];
  const [lease = assert.fail()] = fixture.lease();
  fixture.failOver();
  fixture.report(lease);
  const { group } = fixture;
  const [source = assert.fail()] = group.partitions;
  const lane = source.lanes.get(1) ?? assert.fail();
  assert.equal(lane.hasHead, false);
  group.context.awake.clear();
  cancel(source, 1, lane);
  assert.equal(source.lanes.size, 0);
  group.context.awake.clear();
  cancel(source, 2, undefined);
  assert.ok(group.context.awake.has(group), "a woken group moves its cursor past the record");
});

test("a cancelled retry frees its key, even if it already has a lane", () => {
  for (const hasLane of [false, true]) {
    const fixture = new Fixture("key");
    fixture.addJob("a", 1);
    fixture.records.keys.push(1);
    fixture.commit();
    fixture.report(fixture.lease()[0] ?? assert.fail(), "fail");
    assert.deepEqual(fixture.lease(), []);
    fixture.pass(1_000);
    if (hasLane) openDueJobs(fixture.source);
    cancelRow(fixture.group, fixture.source.held.get(0) ?? assert.fail());
    assert.equal(fixture.runAll(), "r1");
    fixture.handOver();
    assert.equal(fixture.states(), "cancelled finished");
  }
});
