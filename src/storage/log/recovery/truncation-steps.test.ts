import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { appendBatch, openOn, prepare } from "../../../../test/log/workload.ts";
import { seededRandom } from "#base";
import { fill } from "../testing/tiered-log.ts";

async function newDisk() {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  return disk;
}

test("a scan during a truncation finds no damage", async () => {
  const disk = await newDisk();
  await using log = await openOn(disk);
  for (let i = 0; i < 30; i++) appendBatch(log, [`value${i}`]);
  await log.sync();
  const shortening = disk.hold({ kind: "truncate", path: /0001\.log/ });
  const cut = log.truncation.removeFrom(3);
  await shortening.arrived;
  const syncing = disk.hold({ kind: "sync", path: /0001\.log/ });
  shortening.release();
  await syncing.arrived;
  const verifying = log.repairs.verify();
  await nextTurn();
  syncing.release();
  await cut;
  assert.deepEqual([...(await verifying)], []);
});

test("a truncation that rebuilds the indexes of its segment finds no damage", async () => {
  const disk = await newDisk();
  const former = await openOn(disk, { segmentBytesMax: 4_000 });
  await fill(former, 0);
  for (let i = 0; i < 60; i++) appendBatch(former, [`value${i}`]);
  await former.close();
  // A power failure can lose an index, because it is not fsynced.
  const parts = disk.calls.find(({ path }) => path.endsWith("0001.parts"));
  await disk.unlink(parts?.path ?? "");
  await using log = await openOn(disk);
  const seen: unknown[] = [];
  disk.onCall = () => void seen.push(...log.repairs.damage);
  await log.truncation.removeFrom(8);
  assert.deepEqual([log.lastIndex, seen], [7, []]);
});
