import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError, seededRandom } from "../../src/base/index.ts";
import { FaultDisk } from "../../sim/disk/index.ts";
import type { DiskErrorCode } from "../../sim/disk/index.ts";
import { SCALE } from "../support/scale.ts";
import { CRASHES, labelled, recoversFrom, run } from "./crash-points.ts";
import { appendBatch, openOn, prepare, readAll } from "./workload.ts";

test("killed or powered off at every disk call: no acknowledged entry is lost, and none is invented", async () => {
  const whole = await run(1, () => undefined);
  assert.equal(whole.error, undefined);
  const calls = whole.disk.callCount;
  assert.ok(calls > 150, `${calls} calls`);
  const overwrites = whole.disk.calls.filter(({ kind }) => kind === "durableWrite").length;
  assert.ok(overwrites > 0, "the workload writes zeros ahead, and overwrites them");
  for (let at = 1; at <= calls; at++) {
    for (const [i, crash] of [undefined, ...CRASHES].entries()) {
      // Tests every fourth combination of call and kind of crash, so that each call has one or two
      // kinds. A larger scale tests them all.
      if (SCALE === 1 && (at + i) % 4 !== 0) continue;
      const { disk, journal } = await run(at * 10 + i, (each) => each.stopAfter(at));
      const next = crash === undefined ? disk.kill() : disk.crash(crash);
      await labelled(`call ${at}, ${JSON.stringify(crash ?? "kill")}`, () =>
        recoversFrom(next, journal),
      );
    }
  }
});

test("powered off at every call of a burst, whose zeros and groups have several pages", async () => {
  const options = { segmentBytesMax: 100_000, freeBytesMin: 0 };
  const burst = async (disk: FaultDisk, acknowledged: string[]): Promise<void> => {
    await prepare(disk);
    const log = await openOn(disk, options);
    for (let n = 0; n < 22; n++) {
      const value = `${n} `.padEnd(n < 8 ? 100 : 9_000, "x");
      appendBatch(log, [value]);
      await log.sync();
      acknowledged.push(value);
    }
    await log.close();
  };
  const whole = new FaultDisk({ random: seededRandom(1) });
  await burst(whole, []);
  const first = whole.calls.find(({ kind }) => kind === "durableWrite")?.number;
  assert.ok(first !== undefined);
  for (let at = first - 6; at < whole.callCount; at++) {
    for (const [i, crash] of CRASHES.entries()) {
      const disk = new FaultDisk({ random: seededRandom(at * 10 + i) });
      const acknowledged: string[] = [];
      disk.stopAfter(at);
      await Promise.race([burst(disk, acknowledged), disk.stopped]);
      await labelled(`call ${at}, ${JSON.stringify(crash)}`, async () => {
        const log = await openOn(disk.crash(crash), options);
        assert.deepEqual(log.repairs.recovery.damage, []);
        assert.equal((await log.repairs.verify()).size, 0);
        const { values } = await readAll(log);
        assert.deepEqual(values.slice(0, acknowledged.length), acknowledged);
        assert.ok(values.length <= acknowledged.length + 1);
      });
    }
  }
});

test("powered off again at every disk call of the recovery", async () => {
  const whole = await run(1, () => undefined);
  for (let at = 1; at <= whole.disk.callCount; at += 7) {
    const { disk, journal } = await run(at, (each) => each.stopAfter(at));
    const first = disk.crash({ keep: "random" });
    await prepare(first);
    const probe = first.clone();
    await openOn(probe);
    for (let stop = 1; stop <= probe.callCount; stop += 2) {
      const second = first.clone();
      second.stopAfter(stop);
      await Promise.race([openOn(second), second.stopped]);
      await labelled(`call ${at}, then ${stop} of the recovery`, () =>
        recoversFrom(second.crash({ keep: "random" }), journal),
      );
    }
  }
});

for (const code of ["EIO", "ENOSPC"] as const satisfies readonly DiskErrorCode[]) {
  for (const always of [false, true]) {
    test(`every call fails ${always ? "from then on" : "once"} with ${code}`, async () => {
      const whole = await run(1, () => undefined);
      // Skips the calls that `run` makes before the workload.
      const calls = whole.disk.calls.slice(4);
      for (let nth = 1; nth <= calls.length; nth++) {
        const { disk, journal, error } = await run(nth, (each) => {
          each.inject({ nth, always }, { error: code, keep: nth % 40 });
        });
        const clone = disk.clone();
        if (error instanceof ProglogError && error.notAppended) journal.before = journal.after;
        // After a failed write of a directory, a journaling file system shuts down and is mounted
        // again only after a restart.
        const isDirectory = calls[nth - 1]?.kind === "syncDirectory";
        const cut = disk.crash({ keep: "random" });
        for (const next of isDirectory || nth % 2 === 0 ? [cut] : [clone]) {
          await labelled(`call ${nth}`, () => recoversFrom(next, journal));
        }
      }
    });
  }
}

test("after an append that does not fit on the disk, the next one that fits succeeds", async () => {
  const disk = new FaultDisk({ random: seededRandom(3) });
  await prepare(disk);
  const log = await openOn(disk);
  appendBatch(log, ["before"]);
  await log.sync();
  for (let nth = 1; nth <= 12; nth++) {
    const match = { kind: ["write", "open"], path: /\.(log|side\.tmp|index)$/, nth } as const;
    const injection = disk.inject(match, { error: "ENOSPC", keep: 30 });
    for (let i = 0; injection.hits === 0 && i < 40; i++) {
      const before = await readAll(log);
      appendBatch(log, [`value ${nth} ${i} ${"y".repeat(300)}`]);
      try {
        await log.sync();
      } catch (error) {
        assert.ok(error instanceof ProglogError);
        assert.equal(error.code, "RESOURCE_EXHAUSTED");
        assert.equal(error.notAppended, true);
        assert.deepEqual(await readAll(log), before);
      }
    }
    injection.remove();
  }
  const found = await readAll(log);
  assert.deepEqual(await readAll(await openOn(disk.crash({ keep: "none" }))), found);
});
