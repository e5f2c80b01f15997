import assert from "node:assert/strict";
import { test } from "node:test";
import {
  cancel,
  makeRoomForRange,
  makeRoomToCancel,
  setCancelled,
  withoutCancelled,
} from "./cancel.ts";
import { replay } from "./codec.ts";
import { Dispatcher } from "./dispatcher.ts";
import {
  cancelledRangesBytesMax,
  groupCancelledRangesMax,
  stateBytesMax,
  stateEntryBytes,
} from "./limits.ts";
import { OffsetSet } from "./offset-set.ts";
import { Fixture } from "./testing/fixture.ts";
import type { StoredGroups } from "./values.ts";

test("an offset set merges adjacent ranges", () => {
  const set = new OffsetSet();
  for (const from of [5, 1, 9, 3, 4, 0, 10, 4]) set.add({ from, to: from + 1 });
  assert.equal(set.ranges.map(({ from, to }) => `${from}-${to}`).join(), "0-2,3-6,9-11");
  assert.deepEqual([set.skip(2), set.skip(3), set.within(4, 9)], [2, 6, [{ from: 4, to: 6 }]]);
});

test("at the limit, only passed ranges are forgotten, and only changes are stored", () => {
  const core = new Dispatcher();
  const group = core.create(
    { name: "g", owner: "", topic: "t", topicId: 5, order: "key", epoch: 1 },
    [0],
  );
  const [source = assert.fail()] = group.partitions;
  const stored: StoredGroups = new Map();
  const cancelAndStore = (offset: number): number => {
    makeRoomToCancel(source, offset, core.all());
    cancel(source, offset, undefined);
    const { record } = core.takeEntry();
    replay(stored, record, 0);
    assert.deepEqual(
      stored.get(group.id)?.sources.get(0)?.cancelled?.ranges,
      source.cancelled?.ranges,
    );
    return record.length;
  };
  const length = groupCancelledRangesMax - 1;
  setCancelled(
    source,
    Array.from({ length }, (_, at) => ({ from: 2 * at, to: 2 * at + 1 })),
  );
  core.context.changes.cancelled(source);
  cancelAndStore(50_000);
  assert.throws(() => cancelAndStore(60_000), { code: "RESOURCE_EXHAUSTED" });
  assert.ok(cancelAndStore(50_001) < 32);
  source.cursor = 8;
  cancelAndStore(60_000);
  assert.deepEqual([source.outcomes.unknownBelow, source.cancelled?.ranges[0]?.from], [3, 4]);
  core.delete(group);
  assert.equal(core.context.cancelledRanges.total, 0);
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
    return withoutCancelled(records, source).keysAt(0, "cursor")?.offsets;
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
  fixture.report(lease, "fail");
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

test("at an owner's limit, its other groups forget their passed ranges, and others keep theirs", () => {
  const core = new Dispatcher();
  const [stranger, sibling, own] = ["bob", "ann", "ann"].map((owner, at) => {
    const value = { name: `g${at}`, owner, topic: "t", topicId: 5, epoch: 1 };
    const [source = assert.fail()] = core.create({ ...value, order: "key" }, [10]).partitions;
    if (at < 2) cancel(source, 1, undefined);
    return source;
  });
  const { cancelledRanges } = core.context;
  while (cancelledRanges.admits("ann", 1)) cancelledRanges.add("ann", 1);
  makeRoomToCancel(own ?? assert.fail(), 20, core.all());
  assert.deepEqual([stranger?.cancelled?.ranges.length, sibling?.cancelled], [1, undefined]);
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

test("a range is not forgotten while an earlier record is unfinished", () => {
  const fixture = new Fixture("key");
  const { core, group, records } = fixture;
  const [source = assert.fail()] = group.partitions;
  records.keys = [1, 1, 2];
  cancel(source, 1, undefined);
  assert.deepEqual([fixture.lease().length, source.cursor], [2, 3]);
  core.context.cancelledRanges.add("", core.context.cancelledRanges.max - 1);
  assert.throws(() => makeRoomToCancel(source, 9, core.all()), { code: "RESOURCE_EXHAUSTED" });
  assert.ok(source.cancelled?.has(1));
});

test("passed ranges are forgotten only in an entry that has room for the others", () => {
  const fixture = new Fixture("key");
  const [source = assert.fail()] = fixture.group.partitions;
  const length = groupCancelledRangesMax;
  setCancelled(
    source,
    Array.from({ length }, (_, at) => ({ from: 2 * at, to: 2 * at + 1 })),
  );
  source.cursor = 8;
  const { changes } = fixture.core.context;
  const largestEntry = stateEntryBytes - cancelledRangesBytesMax - 1;
  changes.bytes = stateEntryBytes - 1;
  assert.equal(makeRoomForRange(fixture.group, [], 0), false);
  changes.bytes = largestEntry;
  assert.ok(changes.hasCapacityToCancel && makeRoomForRange(fixture.group, [], 0));
  assert.ok(changes.bytes <= stateBytesMax);
});
