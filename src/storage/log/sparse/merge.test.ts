/** The preconditions of a merge: durable removals and complete states. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { addTraffic, newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import { Segment } from "../segment/segment.ts";
import { TopicRows } from "../segment/side-search.ts";
import { TopicTable } from "../topics/topic-table.ts";

test("with relaxed fsync, a merge is not durable before the removals that it relies on", async () => {
  const { disk, log } = await newLog({ fsync: false });
  const rig = rigOf(log);
  await addTraffic(rig, 8);
  const removalIndex = log.lastIndex;
  const before = await reopen(rig, disk.clone().crash({ keep: "none" }));
  assert.ok(before.lastIndex < removalIndex, "the removal is not durable yet");
  // The power fails inside the merge, because a later rewrite would sync the log too.
  const hold = disk.hold({ kind: "unlink", path: /\.log$/, nth: 1 });
  const merging = log.retention.reclaim.run();
  await hold.arrived;
  const after = await reopen(rig, disk.clone().crash({ keep: "none" }));
  hold.release();
  await merging;
  assert.ok(after.entries.isSparseAt(1), "the merge is durable");
  assert.equal(after.lastIndex, removalIndex);
});

test("a merge keeps its inputs if their states turn out to lack damaged entries", async (t) => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  await addTraffic(rig, 8);
  // The planner skips incomplete states, so they change only after the merge has begun.
  const hold = disk.hold({ kind: "open", path: /\.tmp$/, nth: 1 });
  const merging = log.retention.reclaim.run();
  await hold.arrived;
  const withoutTopics = new TopicTable();
  withoutTopics.lost([]);
  const rows = new TopicRows(withoutTopics.encode());
  const states = t.mock.method(Segment.prototype, "topicsBefore", () => Promise.resolve(rows));
  hold.release();
  await assert.rejects(merging, { code: "DATA_LOSS", message: /incomplete/ });
  states.mock.restore();
  assert.equal(log.entries.isSparseAt(1), false);
  await rig.check();
});
