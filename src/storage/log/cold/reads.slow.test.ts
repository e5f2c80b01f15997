import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { newLog } from "../../../../test/log/sparse-rig.ts";
import * as limits from "../limits.ts";
import { fill, MemoryArchive, settle, valuesOf } from "../testing/tiered-log.ts";

test("further passes over a small partition in many cold segments read no index file", async () => {
  const { disk, log } = await newLog({ clock: new ManualClock(), segmentBytesMax: 24_000 });
  await fill(log, 1_200);
  log.retention.reclaim.start();
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await settle(log);
  assert.ok(log.tiering.status.coldSegments > limits.openSegmentsMax);
  const values = await valuesOf(log, "rare");
  let calls = 0;
  disk.onCall = ({ path }) => {
    const index = Number(/(\d+)\.(index|time|parts)$/.exec(path)?.[1]);
    if (log.tiering.isCold(index, index)) calls += 1;
  };
  assert.deepEqual(await valuesOf(log, "rare"), values);
  assert.equal(calls, 0);
  await log.close();
});
