/** A start that finds an empty active segment, or misses one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { addTraffic, catchUp, newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import { DIRECTORY, openOn } from "../../../../test/log/workload.ts";
import { listFiles, readWhole, removeSegmentFiles, segmentPath } from "../segment/segment-files.ts";

const MISSING = { code: "DATA_LOSS", message: /the segment before index \d+ is missing/ };

/** An erasure has sealed the only segment with entries, and has made its file larger. */
async function erasedLog() {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  rig.produce(undefined, "kept/0", 2, 1);
  rig.erase("kept/0", 0, 1);
  await rig.commit();
  const size = async () => (await readWhole(disk, segmentPath(DIRECTORY, 1, "log")))?.length ?? 0;
  const formerBytes = await size();
  await log.retention.reclaim.run();
  assert.ok((await size()) > formerBytes, "the file has grown");
  return { disk, log, rig, activeIndex: log.lastIndex + 1 };
}

test("a log opens after an erasure has enlarged the segment before an empty active one", async () => {
  const { disk, rig } = await erasedLog();
  await reopen(rig, disk.kill("none"));
  await rig.commit();
  await rig.check();
});

test("a log opens and continues if 0.5.0 has deleted that empty segment", async () => {
  const { disk, log, rig, activeIndex } = await erasedLog();
  await log.close();
  await removeSegmentFiles(disk, DIRECTORY, activeIndex);
  assert.equal((await reopen(rig, disk)).lastIndex, activeIndex - 1);
  rig.produce(undefined, "kept/0");
  await rig.commit();
  await reopen(rig, disk.crash({ keep: "none" }));
  await rig.commit();
  await rig.check();
});

for (const stop of ["a crash", "a clean stop"]) {
  test(`a missing active segment that had entries is reported after ${stop}`, async () => {
    const { disk, log, rig, activeIndex } = await erasedLog();
    rig.produce(undefined, "kept/0");
    await rig.commit();
    if (stop === "a clean stop") await log.close();
    const stopped = disk.kill("none");
    await removeSegmentFiles(stopped, DIRECTORY, activeIndex);
    await assert.rejects(openOn(stopped), MISSING);
  });
}

test("a missing empty segment does not hide the loss of the one before it", async () => {
  const { disk, log, rig, activeIndex } = await erasedLog();
  rig.produce(undefined, "kept/0");
  await rig.commit();
  await log.repairs.endSegment();
  await log.close();
  for (const index of [activeIndex, log.lastIndex + 1]) {
    await removeSegmentFiles(disk, DIRECTORY, index);
  }
  await assert.rejects(openOn(disk), MISSING);
});

test("a sparse segment does not become the active one", async () => {
  const { log: source } = await newLog();
  await addTraffic(rigOf(source), 20);
  await source.retention.reclaim.run();
  const { disk, log } = await newLog();
  assert.equal(await catchUp(source, log, { lastIndex: 1 }), 1);
  await log.close();
  await removeSegmentFiles(disk, DIRECTORY, log.lastIndex + 1);
  assert.deepEqual((await listFiles(disk, DIRECTORY)).firstIndexes, [1]);
  await assert.rejects(openOn(disk), MISSING);
});
