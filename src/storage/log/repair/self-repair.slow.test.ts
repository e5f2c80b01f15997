import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { NO_MEMBERS } from "#base";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { addTraffic, catchUp, newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { decodeSide, encodeSide } from "../format/side-file.ts";
import * as limits from "../limits.ts";
import type { LogOptions } from "../options.ts";
import { isPlaceholder } from "../topics/log-state.ts";

function files(disk: FaultDisk, extension: string): string[] {
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(extension));
  return names.sort().map((name) => `${DIRECTORY}/${name}`);
}

function fileWith(disk: FaultDisk, text: string): string | undefined {
  return files(disk, ".log").find((path) => Buffer.from(disk.medium.bytes(path)).includes(text));
}

function damageText(disk: FaultDisk, text: string): string {
  const path = fileWith(disk, text) ?? assert.fail(`no file has ${text}`);
  disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf(text));
  return path;
}

async function put(rig: TransactionRig, place: `${string}/0`, count: number, bytes = 500) {
  for (let n = 0; n < count; n++) {
    rig.produce(undefined, place, 1, bytes);
    await rig.commit();
  }
}

async function restart(rig: TransactionRig, disk: FaultDisk, options: Partial<LogOptions> = {}) {
  const log = await reopen(rig, disk, options);
  log.setCommitIndex(log.lastIndex);
  return log;
}

/** Closes the log, and removes what lets the next start skip its scan. */
async function crash(rig: TransactionRig, disk: FaultDisk) {
  await rig.log.close();
  disk.medium.remove(files(disk, ".side").at(-1) as string);
}

/** The log is undamaged, and a new server can copy it. */
async function assertWhole(rig: TransactionRig) {
  const source = rig.log;
  assert.deepEqual([...(await source.repairs.verify()).keys()], []);
  assert.deepEqual(source.repairs.damagedFiles, []);
  await rig.check();
  const { log: copy } = await newLog();
  if (source.entries.firstIndex > 1) {
    await copy.truncation.reset((await source.entries.prefixMarker()) ?? assert.fail());
  }
  await catchUp(source, copy);
  rig.log = copy;
  await rig.check();
  await copy.close();
  await source.close();
}

const DAMAGES: Record<string, (disk: FaultDisk, path: string) => void> = {
  "a bit in its head": (disk, path) => disk.medium.flipBit(path, 8 * 30),
  "a bit in its body": (disk, path) => disk.medium.flipBit(path, 8 * 200),
  "a missing file": (disk, path) => disk.medium.remove(path),
};

for (const [name, damage] of Object.entries(DAMAGES)) {
  describe(`a .side file with ${name}`, () => {
    test("is recomputed from the previous segment", async () => {
      const { disk, log } = await newLog();
      const rig = rigOf(log);
      for (let n = 0; n < 5; n++) await put(rig, "kept/0", 10);
      await log.close();
      const path = files(disk, ".side")[2] as string;
      const before = decodeSide(disk.medium.bytes(path));
      damage(disk, path);
      await restart(rig, disk);
      assert.deepEqual([...(await rig.log.repairs.verify()).keys()], [path]);
      await rig.log.retention.reclaim.run();
      const after = decodeSide(disk.medium.bytes(path));
      assert.deepEqual({ ...after, commitIndex: 0 }, { ...before, commitIndex: 0 });
      await assertWhole(rig);
    });

    test("after a sparse segment is merged away", async () => {
      const { disk, log } = await newLog();
      const rig = rigOf(log);
      await addTraffic(rig, 20);
      await put(rig, "kept/0", 40);
      await log.retention.reclaim.run();
      await log.close();
      const path = files(disk, ".side")[1] as string;
      assert.equal(decodeSide(disk.medium.bytes(path))?.followsSparse, true);
      damage(disk, path);
      await (await restart(rig, disk)).retention.reclaim.run();
      assert.ok(!disk.medium.has(path));
      await assertWhole(rig);
    });

    for (const hasDeletedFront of [false, true]) {
      test(`of the first segment is replaced${hasDeletedFront ? " after retention" : ""}`, async () => {
        const { disk, log } = await newLog();
        const rig = rigOf(log);
        await put(rig, "busy/0", 25);
        await addTraffic(rig, 5);
        await put(rig, "kept/0", 30);
        if (hasDeletedFront) {
          const [index] = log.entries.committed.segmentEnds(1);
          await log.retention.startAt({ ...log.control.logStart, index: (index as number) + 1 });
          assert.ok(log.entries.firstIndex > 1);
        }
        await log.close();
        const path = files(disk, ".side")[0] as string;
        // This start has no entry that explains the missing front.
        if (hasDeletedFront) disk.medium.overwrite(path, 0, alone(disk.medium.bytes(path)));
        damage(disk, path);
        await restart(rig, disk);
        assert.equal(await rig.log.entries.prefixMarker(), undefined);
        await rig.log.retention.reclaim.run();
        await assertWhole(rig);
      });
    }
  });
}

function alone(bytes: Uint8Array): Uint8Array {
  return encodeSide({ ...(decodeSide(bytes) ?? assert.fail()), previousFirstIndex: 0 });
}

test("the scrub finds a .side file that is damaged while the log is open", async () => {
  const clock = new ManualClock();
  const { disk, log } = await newLog({ clock, scrubBytesPerSecond: 1e6 });
  await put(rigOf(log), "kept/0", 30);
  const path = files(disk, ".side")[1] as string;
  disk.medium.flipBit(path, 8 * 200);
  assert.deepEqual(log.repairs.damagedFiles, []);
  for (let step = 0; step < 100 && log.repairs.damagedFiles.length === 0; step++) {
    clock.advance(limits.scrubSideStartMs);
    await nextTurn();
  }
  assert.deepEqual(log.repairs.damagedFiles, [path]);
  await log.close();
});

describe("a damaged record on a sole voter", () => {
  for (const where of ["a sealed segment", "the active segment"]) {
    test(`in ${where} stays while it is live, and is merged away after its removal`, async () => {
      const { disk, log } = await newLog();
      const rig = rigOf(log);
      await put(rig, "kept/0", 1);
      await put(rig, "busy/0", 2);
      await put(rig, "kept/0", where === "a sealed segment" ? 30 : 1);
      await crash(rig, disk);
      const path = damageText(disk, "2......");
      await (await restart(rig, disk)).repairs.verify();
      assert.equal(rig.log.topics.isIncomplete, where === "the active segment");
      await rig.log.retention.reclaim.run();
      assert.deepEqual(rig.log.repairs.damagedFiles, [path]);
      assert.equal(rig.log.topics.isIncomplete, false);
      await assert.rejects(rig.read("busy/0"), { code: "DATA_LOSS" });
      rig.removeBefore("busy/0", 2);
      await rig.commit();
      await rig.log.retention.reclaim.run();
      await assertWhole(rig);
    });
  }

  test("does not stop later merges, even after a restart", async () => {
    const { disk, log } = await newLog();
    const rig = rigOf(log);
    await put(rig, "kept/0", 3);
    await crash(rig, disk);
    damageText(disk, "1......");
    assert.ok((await restart(rig, disk)).topics.isIncomplete);
    await put(rig, "busy/0", 100);
    rig.create("busy");
    await rig.commit();
    await rig.log.close();
    assert.ok((await restart(rig, disk)).topics.isIncomplete);
    await rig.log.retention.reclaim.run();
    assert.ok(rig.log.entries.sizeBytes < 25_000, `${rig.log.entries.sizeBytes} bytes`);
    await put(rig, "kept/0", 1);
    await rig.log.close();
    assert.ok(!(await restart(rig, disk)).topics.isIncomplete);
    await rig.log.close();
  });

  const CREATIONS = {
    topic: (rig: TransactionRig) => rig.create("the-lost-name"),
    producer: (rig: TransactionRig) => rig.init("the-lost-name"),
  };
  for (const [what, create] of Object.entries(CREATIONS)) {
    test(`that created a ${what} keeps its records, and names their file`, async () => {
      const { disk, log } = await newLog();
      const rig = rigOf(log);
      await rig.commit();
      create(rig);
      await rig.commit();
      if (what === "topic") rig.produce(undefined, "the-lost-name/0");
      else rig.produce("the-lost-name", "kept/0");
      await put(rig, "busy/0", 1);
      await crash(rig, disk);
      const path = damageText(disk, "the-lost-name");
      await restart(rig, disk);
      await addTraffic(rig, 20);
      await rig.log.retention.reclaim.run();
      assert.ok(rig.log.topics.isIncomplete);
      assert.equal(rig.log.repairs.orphanedFile, path);
      assert.equal(fileWith(disk, "0......"), path);
      await rig.log.close();
    });
  }
});

test("a flipped bit loses only its own entry, not the rest of that write", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  await rig.commit();
  for (const place of ["kept/0", "busy/0", "kept/0", "kept/0"] as const) {
    rig.produce(undefined, place);
  }
  await rig.commit();
  const index = log.lastIndex - 2;
  await crash(rig, disk);
  const path = damageText(disk, "1......");
  const ranges = (await (await restart(rig, disk)).repairs.verify()).get(path);
  assert.deepEqual(
    ranges?.map(({ fromIndex, toIndex }) => [fromIndex, toIndex]),
    [[index, index]],
  );
  assert.equal((await rig.read("kept/0")).length, 3);
  await rig.log.close();
});

describe("a missing active .log file", () => {
  const TOLERANT = { toleratesMissingFiles: true };

  async function withDeletion(options: Partial<LogOptions> = {}) {
    const { disk, log } = await newLog(options);
    const rig = rigOf(log);
    await put(rig, "busy/0", 12);
    rig.removeBefore("busy/0", 12);
    await rig.commit();
    return { disk, rig };
  }

  test("keeps the state of a clean stop, so deleted records stay deleted", async () => {
    const { disk, rig } = await withDeletion();
    await rig.log.close();
    const path = files(disk, ".log").at(-1) as string;
    disk.medium.remove(path);
    await restart(rig, disk, TOLERANT);
    assert.deepEqual(rig.log.repairs.damagedFiles, [path]);
    await rig.check();
    await rig.log.close();
  });

  test("stops the start of a sole voter after a crash, which would reuse offsets", async () => {
    const { disk, rig } = await withDeletion();
    const killed = disk.kill("all");
    killed.medium.remove(files(killed, ".log").at(-1) as string);
    await assert.rejects(restart(rig, killed, TOLERANT), { message: /is missing/ });
  });

  test("costs a replica its vote after a crash", async () => {
    const voters = [1, 2, 3].map((replicaId) => ({ replicaId, name: `s${replicaId}` }));
    const { disk, rig } = await withDeletion({
      initial: { configuration: { ...NO_MEMBERS, voters }, vote: 0 },
    });
    const killed = disk.kill("all");
    killed.medium.remove(files(killed, ".log").at(-1) as string);
    assert.ok((await restart(rig, killed, TOLERANT)).hardState.damaged);
    await rig.log.close();
  });
});

test("records in the active segment stay if a rebuilt .side file lacks their topic", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  await rig.commit();
  rig.create("the-lost-name");
  await put(rig, "busy/0", 12);
  rig.produce(undefined, "the-lost-name/0");
  await rig.commit();
  await crash(rig, disk);
  assert.equal(files(disk, ".log").length, 2);
  damageText(disk, "the-lost-name");
  disk.medium.flipBit(files(disk, ".side")[1] as string, 8 * 200);
  await (await restart(rig, disk)).retention.reclaim.run();
  assert.equal(rig.log.repairs.orphanedFile, files(disk, ".log")[1]);
  await rig.log.close();
});

test("no start computes its state from a placeholder", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  await put(rig, "busy/0", 22);
  rig.removeBefore("busy/0", 22);
  await rig.commit();
  const [index] = log.entries.committed.segmentEnds(1);
  await log.retention.startAt({ ...log.control.logStart, index: (index as number) + 1 });
  await log.close();
  assert.equal(files(disk, ".log").length, 2);
  const [first, active] = files(disk, ".side") as [string, string];
  disk.medium.remove(first);
  await (await restart(rig, disk)).retention.reclaim.run();
  assert.ok(isPlaceholder(decodeSide(disk.medium.bytes(first)) ?? assert.fail()));
  await crash(rig, disk);
  disk.medium.flipBit(active, 8 * 200);
  await assert.rejects(restart(rig, disk), { message: /cannot be rebuilt/ });
});

test("a missing .log file is damage of its records only, if the log tolerates that", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  await put(rig, "kept/0", 1);
  await put(rig, "busy/0", 40);
  await put(rig, "kept/0", 1);
  await log.close();
  const paths = files(disk, ".log").slice(1, 3);
  for (const path of paths) disk.medium.remove(path);
  await assert.rejects(restart(rig, disk), { code: "DATA_LOSS", message: /is missing/ });
  await restart(rig, disk, { toleratesMissingFiles: true });
  assert.deepEqual(rig.log.repairs.damagedFiles, paths);
  assert.equal((await rig.read("kept/0")).length, 2);
  rig.removeBefore("busy/0", 40);
  await rig.commit();
  await rig.log.retention.reclaim.run();
  await assertWhole(rig);
});
