import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { appendBatch, DIRECTORY, openOn, prepare } from "../../../../test/log/workload.ts";
import { seededRandom } from "#base";
import type { Entry } from "#base";
import type { Log } from "../log.ts";

const FIRST = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;

/** A log of several segments, with the original second entry, which the disk has lost. */
async function damagedLog(disk: FaultDisk): Promise<{ readonly log: Log; readonly lost: Entry[] }> {
  await prepare(disk);
  const log = await openOn(disk);
  for (let i = 0; i < 30; i++) {
    appendBatch(log, [`old${i}`]);
    await log.sync();
  }
  log.setCommitIndex(3);
  const lost = await log.entries.read(2, { maxBytes: 1, toIndex: 2 });
  const file = await disk.open(FIRST, "write");
  await file.write(new Uint8Array(1), Buffer.from(disk.medium.bytes(FIRST)).indexOf("old1"));
  await file.close();
  await log.repairs.verify();
  assert.equal(log.repairs.damage.length, 1);
  return { log, lost };
}

/**
 * Truncates the damaged segment, appends, kills the process, and checks that the durable entries
 * remain.
 */
async function cutAndGoOn(disk: FaultDisk, log: Log, repairing: Promise<unknown>): Promise<void> {
  await log.truncation.removeFrom(5);
  await repairing;
  for (let i = 0; i < 3; i++) {
    appendBatch(log, [`new${i}`]);
    await log.sync();
  }
  const again = await openOn(disk.kill());
  assert.equal(again.lastIndex, 7);
  await again.close();
}

test("entries appended after a truncation remain when a repair of the segment ends later", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const { log, lost } = await damagedLog(disk);
  let give = (): void => undefined;
  const asked = new Promise<void>((resolve) => (give = resolve));
  const repairing = assert.rejects(
    log.repairs.run(() => asked.then(() => lost), 3),
    { code: "UNAVAILABLE" },
  );
  await log.truncation.removeFrom(5);
  give();
  await cutAndGoOn(disk, log, repairing);
});

test("a truncation waits for a repaired segment that is being installed", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const { log, lost } = await damagedLog(disk);
  const renaming = disk.hold({ kind: "rename", path: /\.log/ });
  const repairing = log.repairs.run(() => Promise.resolve(lost), 3);
  await renaming.arrived;
  const goingOn = cutAndGoOn(disk, log, repairing);
  setImmediate(() => {
    renaming.release();
  });
  await goingOn;
});

test("a repair during a truncation does not replace the writer's file", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const { log, lost } = await damagedLog(disk);
  const beginning = disk.hold({ kind: "sync", path: /raft\.state/ });
  const cut = log.truncation.removeFrom(5);
  await beginning.arrived;
  await assert.rejects(
    log.repairs.run(() => Promise.resolve(lost), 3),
    { code: "UNAVAILABLE" },
  );
  beginning.release();
  await cut;
  await cutAndGoOn(disk, log, Promise.resolve());
});

test("retention cancels a repair, which does not bring the deleted segment back", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const { log, lost } = await damagedLog(disk);
  log.setCommitIndex(30);
  const start = log.retention.logStartAt(20);
  const slowSource = async () => {
    while ((await log.retention.startAt(start)) > 0);
    return lost;
  };
  await assert.rejects(log.repairs.run(slowSource, 30), { code: "UNAVAILABLE" });
  assert.deepEqual(
    disk.medium.names(DIRECTORY).filter((name) => name.includes("00001.")),
    [],
  );
  assert.equal(log.entries.firstIndex, start.index);
  await log.close();
});
