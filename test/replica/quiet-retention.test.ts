import assert from "node:assert/strict";
import { test } from "node:test";
import { ReplicaLab } from "../../sim/scenarios/replica/replica-lab.ts";

const RETENTION_MS = 60_000;

test("all servers of a quiet cluster hide a record after its time, and not before", async () => {
  const lab = new ReplicaLab(3);
  const leader = lab.replica(await lab.leader());
  await lab.answer(leader.retention.set({ retentionBytes: 0, retentionMs: RETENTION_MS }));
  const lowest = (): number[] =>
    lab.cluster.machines.map((each) => lab.replica(each).partitions.default.lowestOffset);
  await lab.append(1);
  await lab.run(RETENTION_MS - 1_000);
  assert.deepEqual(lowest(), [0, 0, 0]);
  await lab.append(1);
  lab.cluster.logStart.ordered(1);
  await lab.run(13_000);
  assert.deepEqual(lowest(), [1, 1, 1]);
  assert.deepEqual(lab.violations, []);
});
