/** Two tasks that change the files of one log at the same time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { addTraffic, newLog, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { appendBatch, DIRECTORY, openOn } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE } from "#base";
import { encodeLogStart, type LogStart } from "../format/log-start.ts";
import { retryAfterEdits, SegmentChanged } from "../segment/segment-changed.ts";
import { segmentPath } from "../segment/segment-files.ts";
import { commit, entriesOf } from "../testing/tiered-log.ts";

const ignore = (): void => undefined;

/** Removes all records, and appends the log start for that without committing it. */
async function appendLogStart(rig: TransactionRig): Promise<LogStart> {
  const { retention } = rig.log;
  rig.removeBefore("kept/0", rig.at("kept/0").nextOffset);
  await rig.commit();
  await retention.topics.findFirstNeededIndex();
  const start = retention.logStartAt(0);
  assert.ok(start.index > 1);
  rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, rig.log.control.featureLevel));
  await rig.log.sync();
  return start;
}

async function logWithTraffic() {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  await addTraffic(rig, 20);
  return { disk, log, rig };
}

test("a log opens after retention has continued past a failed deletion", async () => {
  const { disk, log, rig } = await logWithTraffic();
  const start = await appendLogStart(rig);
  await rig.commit();
  disk.inject({ kind: "unlink", path: /0001\.log$/ }, { error: "EIO" });
  await assert.rejects(log.retention.startAt(start));
  await log.retention.startAt(start).catch(ignore);
  await log.close();
  await openOn(disk);
});

test("a log opens after retention has waited for a merge that failed after its commit", async () => {
  const { disk, log, rig } = await logWithTraffic();
  const hold = disk.hold({ kind: "rename", path: /\.merge\.tmp$/ });
  const merging = assert.rejects(log.retention.reclaim.run(), { code: "STORAGE_FAILED" });
  await hold.arrived;
  const start = await appendLogStart(rig);
  await rig.commit();
  const deleting = log.retention.startAt(start).catch(ignore);
  disk.inject({ kind: "list" }, { error: "EIO" });
  hold.release();
  await Promise.all([merging, deleting]);
  for (let n = log.entries.segmentCount; n > 0; n--) {
    await log.retention.startAt(start).catch(ignore);
  }
  await openOn(disk.kill("none"));
});

test("retention deletes nothing after it has waited for the truncation of its log start", async () => {
  const { disk, log, rig } = await logWithTraffic();
  const start = await appendLogStart(rig);
  const hold = disk.hold({ kind: "syncDirectory" });
  const truncating = log.truncation.removeFrom(log.lastIndex);
  await hold.arrived;
  const deleting = log.retention.startAt(start);
  hold.release();
  await Promise.all([truncating, deleting]);
  await log.close();
  assert.equal((await openOn(disk)).entries.firstIndex, 1);
});

test("a closed log makes no more disk calls for a deletion", async () => {
  const { disk, log, rig } = await logWithTraffic();
  const start = await appendLogStart(rig);
  await rig.commit();
  const hold = disk.hold({ kind: "unlink", path: /\.log$/ });
  const deleting = log.retention.startAt(start).catch(ignore);
  await hold.arrived;
  const callsAtClose = log.close().then(() => disk.callCount);
  await nextTurn();
  hold.release();
  await Promise.all([deleting, callsAtClose]);
  assert.equal(disk.callCount, await callsAtClose);
});

test("a repair of the active segment that overlaps a roll loses no entry", async () => {
  const { disk, log } = await newLog();
  for (const value of ["first", "second", "third"]) {
    appendBatch(log, [value.repeat(100)]);
    await commit(log);
  }
  const entries = await entriesOf(log);
  const file = await disk.open(segmentPath(DIRECTORY, 1, "log"), "write");
  await file.write(Uint8Array.of(0), 1_000);
  await file.sync();
  await log.repairs.verify();
  assert.equal(log.repairs.damage.length, 1);
  const hold = disk.hold({ kind: "rename", path: /\.side\.tmp$/ });
  const rolling = log.repairs.endSegment();
  await hold.arrived;
  const source = (from: number, to: number) => Promise.resolve(entries.slice(from - 1, to));
  const repairing = log.repairs.run(source, log.lastIndex, (install) => {
    void nextTurn().then(() => hold.release());
    return install();
  });
  await Promise.all([rolling, repairing.catch(ignore)]);
  appendBatch(log, ["acknowledged"]);
  await commit(log);
  const reopened = await openOn(disk.kill("none"));
  assert.equal(reopened.lastIndex, log.lastIndex);
});

test("a read that insists on a deleted segment fails instead of retrying forever", async () => {
  const deletion = { phase: "ended", isDeletion: true, ended: Promise.resolve() } as const;
  let attempts = 0;
  const read = () =>
    Promise.reject(++attempts < 1_000 ? new SegmentChanged(deletion) : new Error("no limit"));
  await assert.rejects(retryAfterEdits(read), { code: "UNAVAILABLE" });
});

test("the next cleanup deletes a temporary file whose deletion has failed", async () => {
  const { disk, log } = await logWithTraffic();
  const hasTemporary = () => disk.medium.names(DIRECTORY).some((name) => name.endsWith(".tmp"));
  for (const kind of ["sync", "unlink"] as const) {
    disk.inject({ kind, path: ".merge.tmp" }, { error: "EIO" });
  }
  await assert.rejects(log.retention.reclaim.run());
  assert.equal(hasTemporary(), true);
  await log.retention.reclaim.run();
  assert.equal(hasTemporary(), false);
});

test("close() makes an entry durable that is appended during its last fence", async () => {
  const { disk, log } = await newLog({ fsync: false });
  appendBatch(log, ["first"]);
  await log.sync();
  const hold = disk.hold({ kind: "sync", path: ".log" });
  const closing = log.close();
  await hold.arrived;
  appendBatch(log, ["second"]);
  hold.release();
  await Promise.all([log.sync(), closing]);
  assert.equal((await openOn(disk.crash({ keep: "none" }))).lastIndex, 2);
});
