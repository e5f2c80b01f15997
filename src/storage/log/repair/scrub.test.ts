/** The scrub reaches the newest segments despite restarts and failures. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { newLog } from "../../../../test/log/sparse-rig.ts";
import { appendBatch, DIRECTORY, openOn } from "../../../../test/log/workload.ts";
import { hearing } from "../../../../test/support/heard.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import { Segment } from "../segment/segment.ts";
import { segmentPath } from "../segment/segment-files.ts";

const ENTRIES = 60;
const ENTRY_BYTES = 5_000;
const FOUND = "log.scrub-found-damage";
/** A step checks about one entry or one `.side` file, so a run checks a third of the log. */
const RUN = Array.from({ length: ENTRIES / 3 }, () => limits.scrubStepMs);

class Machine {
  disk: FaultDisk;
  /** The first index of each damaged range that the last run knew at its end. */
  knownDamage: number[] = [];

  constructor(disk: FaultDisk) {
    this.disk = disk;
  }

  static async withSegmentsOf(entries: number): Promise<Machine> {
    const { disk, log } = await newLog({ segmentBytesMax: 1e6 });
    for (let index = 1; index <= ENTRIES; index++) {
      appendBatch(log, ["x".repeat(ENTRY_BYTES)]);
      if (index % entries === 0) await log.repairs.endSegment();
    }
    await log.close();
    return new Machine(disk);
  }

  damage(firstIndex: number, position: number, extension: "log" | "index" = "log"): void {
    this.disk.medium.flipBit(segmentPath(DIRECTORY, firstIndex, extension), 8 * position);
  }

  /** Opens the log, lets these times pass, and kills the process. Returns the logged events. */
  async run(stepsMs: readonly number[], onOpened?: (log: Log) => unknown): Promise<string[]> {
    const clock = new ManualClock();
    const { observer, events } = hearing();
    const scrubBytesPerSecond = (1_000 * ENTRY_BYTES) / limits.scrubStepMs;
    const log = await openOn(this.disk, { clock, observer, scrubBytesPerSecond });
    await onOpened?.(log);
    for (const ms of stepsMs) {
      clock.advance(ms);
      await nextTurn();
    }
    this.knownDamage = log.repairs.damage.map(({ fromIndex }) => fromIndex);
    this.disk = this.disk.kill();
    return events.map(({ event }) => event);
  }

  async assertLaterRunLogs(event: string, stepsMs: readonly number[] = RUN): Promise<void> {
    assert.ok(!(await this.run(stepsMs)).includes(event), "one run is too short");
    for (let runs = 0; runs < 10; runs++) {
      if ((await this.run(stepsMs)).includes(event)) return;
    }
    assert.fail(`no run has logged ${event}`);
  }
}

test("the scrub continues with the next segment after a restart", async () => {
  const machine = await Machine.withSegmentsOf(1);
  machine.damage(ENTRIES - 1, 1_000);
  await machine.assertLaterRunLogs(FOUND);
});

test("the scrub continues inside a large segment after a restart", async () => {
  const machine = await Machine.withSegmentsOf(ENTRIES - 5);
  machine.damage(1, 50 * ENTRY_BYTES);
  await machine.assertLaterRunLogs(FOUND);
});

test("the check of index files continues after a restart", async () => {
  const machine = await Machine.withSegmentsOf(1);
  machine.damage(ENTRIES - 5, 4, "index");
  await machine.assertLaterRunLogs("log.indexes-rebuilt", [limits.scrubSideStartMs, ...RUN]);
});

test("a resumed round is followed by the older segments without a pause", async () => {
  const machine = await Machine.withSegmentsOf(1);
  await machine.run(RUN);
  machine.damage(1, 1_000);
  assert.ok((await machine.run(RUN.flatMap(() => RUN))).includes(FOUND));
});

test("the scrub starts at the oldest segment if its stored position is damaged", async () => {
  const machine = await Machine.withSegmentsOf(1);
  await machine.run(RUN);
  machine.damage(1, 1_000);
  machine.disk.medium.flipBit(`${DIRECTORY}/scrub.position`, 0);
  assert.ok((await machine.run(RUN)).includes(FOUND));
});

test("a segment that cannot be opened does not keep the scrub from the later ones", async () => {
  const machine = await Machine.withSegmentsOf(1);
  machine.damage(3, 1_000);
  const match = { kind: "open", path: segmentPath(DIRECTORY, 2, "log"), always: true } as const;
  const events = await machine.run([...RUN, limits.scrubPauseMs, ...RUN], () =>
    machine.disk.inject(match, { error: "EIO" }),
  );
  assert.deepEqual(
    events.filter((event) => event.startsWith("log.scrub")),
    ["log.scrub-stopped", FOUND],
  );
});

test("a resumed scan keeps the known damage before its start", async () => {
  const machine = await Machine.withSegmentsOf(ENTRIES / 2);
  await machine.run(RUN);
  for (const index of [2, 28]) machine.damage(1, (index - 0.2) * ENTRY_BYTES);
  assert.ok((await machine.run(RUN, (log) => log.repairs.verify())).includes(FOUND));
  assert.deepEqual(machine.knownDamage, [2, 28]);
});

test("a scan that fails keeps the damage that it has found", async (t) => {
  const machine = await Machine.withSegmentsOf(ENTRIES / 2);
  machine.damage(1, 2.8 * ENTRY_BYTES);
  const events = await machine.run(RUN, () => {
    const { mock } = t.mock.method(Segment.prototype, "withFile");
    mock.mockImplementationOnce(() => Promise.reject(new Error("EIO")), RUN.length / 2);
  });
  assert.ok(events.includes("log.scrub-stopped"));
  assert.deepEqual(machine.knownDamage, [3]);
});
