/** Faults of the disk at every call during rounds of compaction, and while their space is given back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import { awaitsCopy } from "../../src/storage/log/index.ts";
import { CopyRig } from "./copy-rig.ts";
import { CRASHES, labelled } from "./crash-points.ts";
import { openOn, prepare } from "./workload.ts";

/** Two rounds, and the deletion and rewriting of segments after each. */
async function run(seed: number, meddle: (disk: FaultDisk) => void) {
  const disk = new FaultDisk({ random: seededRandom(seed) });
  await prepare(disk);
  const rig = new CopyRig(await openOn(disk));
  for (let n = 0; n < 9; n++) {
    rig.write(`k${n % 4}=${n}`, `k${n % 3}`);
    await rig.commit();
  }
  const callsBefore = disk.callCount;
  meddle(disk);
  const rounds = async (): Promise<void> => {
    await rig.round({ end: 16 });
    await rig.free();
    rig.write("k0=last");
    await rig.round({ dropTombstones: true });
    await rig.roll();
    await rig.free();
  };
  const error = await Promise.race([rounds().catch((caught: unknown) => caught), disk.stopped]);
  return { disk, rig, error, callsBefore };
}

/** The next start has every committed entry, readers get the state of its last one, and a further round works. */
async function recoversFrom(disk: FaultDisk, rig: CopyRig): Promise<void> {
  const { commitIndex } = rig.log;
  const log = (rig.log = await openOn(disk));
  assert.deepEqual(log.repairs.recovery.damage, []);
  assert.ok(log.lastIndex >= commitIndex);
  rig.forgetFrom(log.lastIndex + 1);
  // The stored commit index can be below a switch whose originals have left the disk.
  await log.startAsOf(log.commitIndex);
  await rig.check().catch((error: unknown) => {
    if (!awaitsCopy(error) || log.commitIndex >= commitIndex) throw error;
  });
  await rig.commit();
  await rig.check();
  await rig.round();
  await rig.check();
  assert.equal([...log.topics.copies].length, 1);
}

test("killed or powered off at every disk call of two rounds: readers get all keys", async () => {
  const whole = await run(1, () => undefined);
  assert.equal(whole.error, undefined);
  assert.ok(whole.rig.log.entries.firstIndex > 11, "the segments of the originals are deleted");
  const kinds = [undefined, ...CRASHES];
  for (let at = whole.callsBefore + 1; at <= whole.disk.callCount; at++) {
    const crash = kinds[at % kinds.length];
    const { disk, rig } = await run(at, (each) => each.stopAfter(at));
    await labelled(`call ${at}, ${JSON.stringify(crash ?? "kill")}`, () =>
      recoversFrom(crash === undefined ? disk.kill() : disk.crash(crash), rig),
    );
  }
});

test("a write or an fsync fails during two rounds: readers get all keys", async () => {
  const kind = ["write", "sync"] as const;
  for (const error of ["ENOSPC", "EIO"] as const) {
    for (let nth = 1, isHit = true; isHit; nth++) {
      let hits = (): number => 0;
      const { disk, rig } = await run(nth, (each) => {
        const injection = each.inject({ kind, nth }, { error, keep: nth % 40 });
        hits = () => injection.hits;
      });
      isHit = hits() > 0;
      await labelled(`${error} at call ${nth}`, async () => {
        // After a full disk, the same process continues with the entries that are left.
        if (rig.log.failure === undefined) await rig.check();
        await recoversFrom(disk.crash({ keep: "random" }), rig);
      });
    }
  }
});
