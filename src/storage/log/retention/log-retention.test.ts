import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { newLog, SEGMENT_BYTES } from "../../../../test/log/sparse-rig.ts";
import { appendBatch, openOn, put } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE } from "#base";
import { encodeLogStart } from "../format/log-start.ts";
import { commit, MemoryArchive, settle } from "../testing/tiered-log.ts";

const RECORDS = 6;
const LOWEST_OFFSET = 3;
const TURNS_MAX = 1_000;

/** A follower with one record per segment, a committed log start that is not applied, and an uncommitted entry. */
async function follower({ coldSegments }: { coldSegments: number }) {
  const { disk, log } = await newLog();
  for (let n = 0; n < RECORDS; n++) {
    appendBatch(log, ["x".repeat(SEGMENT_BYTES)]);
    await commit(log);
  }
  if (coldSegments > 0) {
    const source = await MemoryArchive.of(log);
    source.coveredEnd = coldSegments + 1;
    log.retention.reclaim.start();
    log.tiering.start({ source, localBytes: 1 });
    await settle(log);
  }
  assert.equal(log.tiering.status.coldSegments, coldSegments);
  const start = log.retention.logStartAt(LOWEST_OFFSET);
  put(log, ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
  await commit(log);
  appendBatch(log, ["uncommitted"]);
  await log.sync();
  return { disk, log, start };
}

/** The work may either finish or wait for a held disk call. */
async function runUntilBlocked(work: Promise<unknown>): Promise<void> {
  const turns = async (): Promise<void> => {
    for (let n = 0; n < TURNS_MAX; n++) await nextTurn();
  };
  await Promise.race([work, turns()]);
}

test("a log opens after a crash in which a truncation overlapped the deletion of a segment", async () => {
  const { disk, log, start } = await follower({ coldSegments: 0 });
  const hold = disk.hold({ kind: "unlink", path: /\.log$/ });
  void log.retention.startAt(start);
  await hold.arrived;
  await runUntilBlocked(log.truncation.removeFrom(log.lastIndex));
  const reopened = await openOn(disk.kill("none"));
  assert.ok(reopened.nextOffset >= RECORDS);
});

test("a truncation does not recreate the .side file of a cold segment that retention deletes", async () => {
  const { disk, log, start } = await follower({ coldSegments: 2 });
  await log.retention.startAt(start);
  const hold = disk.hold({ kind: "rename", path: /\.side/ });
  const truncating = log.truncation.removeFrom(log.lastIndex);
  await hold.arrived;
  const deleting = log.retention.startAt(start);
  await runUntilBlocked(deleting);
  hold.release();
  await Promise.all([truncating, deleting]);
  for (let n = 0; n < LOWEST_OFFSET; n++) await log.retention.startAt(start);
  assert.equal(log.entries.firstIndex, start.index);
  await log.close();
  assert.equal((await openOn(disk)).entries.firstIndex, start.index);
});
