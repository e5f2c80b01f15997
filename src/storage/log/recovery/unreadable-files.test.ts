/** A file that the disk cannot read is never taken for one that is absent or has nothing to say. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { newLog, rigOf } from "../../../../test/log/sparse-rig.ts";
import { appendBatch, DIRECTORY, openOn } from "../../../../test/log/workload.ts";
import { encodeConfiguration, ENTRY_TYPE } from "#base";
import { FilePool } from "../disk/file-pool.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { encodeRemovals } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import { KeptFile } from "../segment/kept-file.ts";
import { segmentPath } from "../segment/segment-files.ts";
import { put } from "../testing/tiered-log.ts";

function breakSide(disk: FaultDisk, firstIndex: number) {
  const path = segmentPath(DIRECTORY, firstIndex, "side");
  return disk.inject({ kind: "read", path, always: true }, { error: "EIO" });
}

/** Leaves the entries 2 and 3. The second one is the log start that explains why entry 1 is missing. */
async function deleteFirstSegment(log: Log) {
  appendBatch(log, ["deleted"]);
  await log.repairs.endSegment();
  appendBatch(log, ["kept"]);
  await log.repairs.endSegment();
  const start = log.retention.logStartAt(1);
  put(log, ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
  await log.sync();
  await log.retention.startAt(start);
  assert.equal(log.entries.firstIndex, 2);
}

test("a single read error does not mark a .side file as damaged", async () => {
  const { disk, log } = await newLog();
  disk.inject({ kind: "read", path: ".side" }, { error: "EIO" });
  assert.deepEqual([...(await log.repairs.verify())], []);
});

test("a truncation keeps the log start if it cannot unlink the first segment from a deleted one", async () => {
  const { disk, log } = await newLog();
  await deleteFirstSegment(log);
  appendBatch(log, ["truncated"]);
  const fault = breakSide(disk, 2);
  await log.truncation.removeFrom(4);
  await assert.rejects(log.truncation.removeFrom(3), /2\.side cannot be read/);
  fault.remove();
  assert.equal((await openOn(disk.kill("none"))).lastIndex, 3);
});

test("the search for the last configuration continues before an unreadable .side file", async () => {
  const { disk, log } = await newLog();
  put(log, ENTRY_TYPE.configuration, encodeConfiguration(log.hardState.configuration));
  await log.repairs.endSegment();
  appendBatch(log, ["record"]);
  await log.sync();
  breakSide(disk, 2);
  assert.equal((await log.entries.lastConfiguration(0, 2))?.index, 1);
});

for (const firstIndex of [1, 2]) {
  test(`a start without ${firstIndex}.side does not take appended topics for committed ones`, async () => {
    const { disk, log: first } = await newLog();
    if (firstIndex === 2) await deleteFirstSegment(first);
    rigOf(first);
    await first.close();
    await using log = await openOn(disk);
    breakSide(disk, firstIndex);
    await log.startAsOf(1);
    const { committedTopics } = log;
    const isServed = () => !committedTopics.lacksEntries && committedTopics.table.size > 0;
    assert.equal(isServed(), false);
    log.setCommitIndex(log.lastIndex);
    assert.equal(isServed(), true);
  });
}

test("a salvage does not take a .kept file that it cannot open for an empty one", async () => {
  const { disk } = await newLog();
  const kept = new KeptFile(new FilePool(disk, 1), segmentPath(DIRECTORY, 1, "kept"));
  assert.deepEqual(await kept.entries(), []);
  disk.inject({ kind: "open", path: ".kept" }, { error: "EIO" });
  await assert.rejects(kept.entries(), { code: "EIO" });
});

test("a truncation unlinks the first segment from a deleted one despite a damaged state", async () => {
  const { disk, log } = await newLog();
  await deleteFirstSegment(log);
  const file = await disk.open(segmentPath(DIRECTORY, 2, "side"), "write");
  await file.truncate((await file.size()) - 1);
  await log.truncation.removeFrom(3);
  const reopened = await openOn(disk.kill("none"));
  assert.deepEqual([reopened.lastIndex, await reopened.entries.prefixMarker()], [2, undefined]);
});

test("an erasure stays pending while its record is unreadable", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  appendBatch(log, ["personal data"]);
  rig.put(ENTRY_TYPE.removal, encodeRemovals([], [{ topicId: 0, partition: 0, from: 0, to: 1 }]));
  await rig.commit();
  await log.repairs.endSegment();
  const fault = disk.inject({ kind: "read", path: "01.log", always: true }, { error: "EIO" });
  await assert.rejects(log.records.entryAt(0), { code: "DATA_LOSS" });
  await log.retention.reclaim.run();
  assert.equal(log.retention.reclaimStatus.pendingErasures, 1);
  fault.remove();
  await log.repairs.verify();
  await log.retention.reclaim.run();
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
});
