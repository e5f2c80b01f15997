import assert from "node:assert/strict";
import { test } from "node:test";
import { cancel, makeRoomToCancel, setCancelled } from "./cancel.ts";
import { replay } from "./codec.ts";
import { Dispatcher } from "./dispatcher.ts";
import { groupCancelledRangesMax } from "./limits.ts";
import { OffsetSet } from "./offset-set.ts";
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
