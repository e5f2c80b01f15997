/** Disk faults and stops that meet a log without appends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { newLog } from "../../../../test/log/sparse-rig.ts";
import { appendBatch, DIRECTORY, openOn } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE } from "#base";
import { encodeLogStart, type LogStart } from "../format/log-start.ts";
import type { Log } from "../log.ts";
import { readWhole, removeSegmentFiles, segmentPath } from "../segment/segment-files.ts";
import { commit, put } from "../testing/tiered-log.ts";

const ignore = (): void => undefined;

/** Each has one uncommitted entry. The active segment is empty afterwards. */
async function addSegments(log: Log, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    appendBatch(log, ["record"]);
    await log.repairs.endSegment();
  }
}

async function removeAll(log: Log): Promise<LogStart> {
  const start = log.retention.logStartAt(log.nextOffset);
  put(log, ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
  await commit(log);
  return start;
}

async function damageHead(disk: FaultDisk, path: string): Promise<void> {
  const file = await disk.open(path, "write");
  await file.write(Uint8Array.of(0xff), 20);
  await file.sync();
  await file.close();
}

for (const fsync of [true, false]) {
  test(`an earlier clean stop does not hide a lost active segment (fsync: ${fsync})`, async () => {
    const { disk, log: first } = await newLog();
    await addSegments(first, 1);
    await first.close();
    const clock = new ManualClock();
    const log = await openOn(disk, { fsync, clock });
    appendBatch(log, ["fsynced"]);
    await commit(log);
    clock.advance(5_000);
    await nextTurn();
    const stopped = disk.crash({ keep: "none" });
    assert.equal((await openOn(stopped.clone())).lastIndex, 2);
    await removeSegmentFiles(stopped, DIRECTORY, 2);
    await assert.rejects(openOn(stopped), { code: "DATA_LOSS" });
  });
}

test("a log continues after a full disk has rejected the deletion of a segment", async () => {
  const { disk, log } = await newLog();
  await addSegments(log, 1);
  const start = await removeAll(log);
  disk.inject({ kind: "unlink", path: /\.log$/ }, { error: "ENOSPC" });
  await assert.rejects(log.retention.startAt(start), { code: "UNAVAILABLE" });
  assert.equal(await log.retention.startAt(start), 0);
  appendBatch(log, ["later"]);
  await commit(log);
});

test("a failed fsync of the scrub stops the log", async () => {
  const clock = new ManualClock();
  let hasFailed = false as boolean;
  const onFailure = (): void => void (hasFailed = true);
  const { disk, log } = await newLog({ clock, onFailure, scrubBytesPerSecond: 1e6 });
  await addSegments(log, 1);
  await damageHead(disk, segmentPath(DIRECTORY, 1, "log"));
  disk.inject({ kind: "sync", path: /0001\.log$/ }, { error: "EIO" });
  const { callCount } = disk;
  clock.advance(5_000);
  await nextTurn();
  const calls = disk.calls.slice(callCount);
  assert.ok(calls.some(({ kind, path }) => kind === "sync" && path.endsWith("0001.log")));
  assert.ok(hasFailed);
});

test("the scrub continues its round when retention deletes its segment", async () => {
  const clock = new ManualClock();
  const { disk, log } = await newLog({ clock, scrubBytesPerSecond: 1e6 });
  await addSegments(log, 3);
  const third = segmentPath(DIRECTORY, 3, "log");
  await damageHead(disk, third);
  const damaged = await readWhole(disk, third);
  const start = await removeAll(log);
  const step = async (): Promise<void> => {
    clock.advance(5_000);
    await nextTurn();
  };
  // A step checks one segment, and chooses the next.
  await step();
  await log.retention.startAt(start);
  await log.retention.startAt(start);
  assert.equal(log.entries.firstIndex, 3);
  assert.deepEqual(await readWhole(disk, third), damaged);
  await step();
  await step();
  assert.notDeepEqual(await readWhole(disk, third), damaged, "the fence is repaired");
});

test("an empty active segment with a damaged .side file is dropped, even after a crash", async () => {
  const { disk, log } = await newLog();
  await addSegments(log, 1);
  const killed = disk.clone();
  await log.close();
  const side = segmentPath(DIRECTORY, 2, "side");
  const withoutFile = killed.clone();
  await withoutFile.unlink(segmentPath(DIRECTORY, 2, "log"));
  for (const each of [disk, killed, withoutFile]) await damageHead(each, side);
  assert.equal((await openOn(disk)).lastIndex, 1);
  assert.equal((await openOn(killed)).lastIndex, 1);
  // Nothing shows that a missing file was empty.
  await assert.rejects(openOn(withoutFile), { code: "DATA_LOSS" });
  assert.notEqual(await readWhole(withoutFile, side), undefined);
});

test("a log that is closed during a truncation opens without damage", async () => {
  const { disk, log } = await newLog();
  await addSegments(log, 4);
  const hold = disk.hold({ kind: "unlink", path: /\.log$/ });
  const truncating = log.truncation.removeFrom(2).catch(ignore);
  await hold.arrived;
  const closing = log.close();
  await nextTurn();
  hold.release();
  await Promise.all([truncating, closing]);
  const reopened = await openOn(disk);
  assert.deepEqual(reopened.repairs.damage, []);
  assert.equal(reopened.lastIndex, 1);
});
