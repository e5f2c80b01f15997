/** The storage engine can truncate or close without the lock that retention takes. That must not fail an assertion. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { TestContext } from "node:test";
import { FaultDisk } from "../../../sim/disk/index.ts";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import { BackgroundLoop, seededRandom } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { openLog } from "./open-log.ts";
import type { EmbeddedLog } from "./open-log.ts";

interface Rig {
  readonly log: EmbeddedLog;
  readonly disk: FaultDisk;
  /** Begins a pass of retention, and resolves when it has ended. */
  readonly pass: () => Promise<void>;
  readonly loop: BackgroundLoop;
}

/** A log with 30 records, each in a segment of its own, of which retention wants to delete most. */
async function overfullLog(t: TestContext): Promise<Rig> {
  const started = t.mock.method(BackgroundLoop.prototype, "start");
  const disk = new FaultDisk({ random: seededRandom(1) });
  const clock = new ManualClock();
  const sizes = { segmentBytesMax: 1_000, retentionBytes: 2_000, freeBytesMin: 0 };
  const log = await openLog("/data", { disk, clock, fsync: false, ...sizes });
  for (let count = 0; count < 30; count++) await log.append([{ value: new Uint8Array(700) }]);
  const loops = started.mock.calls.map((call) => call.this as BackgroundLoop);
  const loop = loops.find(({ name }) => name === "embedded.retention") ?? assert.fail();
  const pass = (): Promise<void> => {
    clock.advance(baseLimits.retentionIntervalMs);
    return loop.run(() => undefined);
  };
  return { log, disk, pass, loop };
}

test("a pass of retention during a truncation of the engine is repeated later", async (t) => {
  const { log, disk, pass, loop } = await overfullLog(t);
  const cutting = disk.hold({ kind: "truncate", path: /\.log$/ });
  const truncated = log.storage.truncation.removeFrom(log.storage.lastIndex);
  await cutting.arrived;
  await pass();
  cutting.release();
  await truncated;
  await pass();
  assert.ok(log.lowestOffset > 0);
  await log.close();
  await loop.ended;
});

test("small appends to another topic delete no record of default", async (t) => {
  const { log, pass } = await overfullLog(t);
  for (let passes = 0; passes < 5; passes++) await pass();
  assert.equal(log.lowestOffset, 27, "three batches are needed for 2,000 bytes");
  await log.createTopic("clicks");
  for (let count = 0; count < 100; count++) await log.topic("clicks").append([{ value: "x" }]);
  await pass();
  assert.equal(log.lowestOffset, 27);
  await log.close();
});

test("a deletion of segments ends with `CLOSED` when the engine is closed meanwhile", async (t) => {
  const { log, disk } = await overfullLog(t);
  // Segments go a tenth at a time, and with relaxed fsync each step first syncs the active one.
  const deleting = disk.hold({ kind: "unlink", path: /\.log$/ });
  const deleted = log.truncateFront(25);
  await deleting.arrived;
  // This waits for the running deletion.
  const closed = log.storage.close();
  await nextTurn();
  deleting.release();
  await assert.rejects(deleted, { code: "CLOSED" });
  await closed;
  await log.close();
});
