/** What readers get of transactions, also from damaged disks, and what retention leaves them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import type { TopicSettings } from "../../src/base/index.ts";
import type { LogOptions, Removal } from "../../src/storage/log/index.ts";
import { ManualClock } from "./manual-clock.ts";
import { runTransactions } from "./transaction-program.ts";
import { ERASED, GAP, TransactionRig } from "./transaction-rig.ts";
import { DIRECTORY, openOn, prepare } from "./workload.ts";

async function start(options: Partial<LogOptions> = {}, settings: TopicSettings = {}) {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const rig = new TransactionRig(await openOn(disk, options));
  rig.create("a", 1, settings);
  rig.create("other");
  rig.init("x");
  rig.init("y");
  await rig.commit();
  return { disk, rig };
}

/** Commits records of another topic until there are so many more segments. */
async function roll(rig: TransactionRig, segments = 1): Promise<void> {
  for (
    const wanted = rig.log.entries.segmentCount + segments;
    rig.log.entries.segmentCount < wanted;
  ) {
    rig.produce(undefined, "other/0", 1, 400);
    await rig.commit();
  }
}

async function reopen(rig: TransactionRig, disk: FaultDisk, options: Partial<LogOptions> = {}) {
  rig.log = await openOn(disk, options);
  rig.log.setCommitIndex(rig.log.lastIndex);
}

function filesOf(disk: FaultDisk, extension: string): string[] {
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(extension));
  return names.map((name) => `${DIRECTORY}/${name}`);
}

/** Flips a bit of the time in the header of an entry. */
function damageEntry(disk: FaultDisk, index: number, type: number): void {
  for (const path of filesOf(disk, ".log")) {
    const bytes = Buffer.from(disk.medium.bytes(path));
    for (let at = 0; at < bytes.length && bytes.readUInt32LE(at) > 0;) {
      const isWanted = bytes.readUInt32LE(at + 8) === index && bytes[at + 44] === type;
      if (isWanted) disk.medium.flipBit(path, (at + 32) * 8);
      at += 8 + bytes.readUInt32LE(at);
    }
  }
}

test("a random program of transactions against a model", async () => {
  for (const seed of [103, 108]) await runTransactions(seed, 120);
});

for (const tailCacheBytesMax of [0, 1e6]) {
  test(`each kind of reader gets its view, with a cache of ${tailCacheBytesMax} bytes`, async () => {
    const { rig } = await start({ tailCacheBytesMax });
    for (const writer of ["x", "y", undefined, "x"]) rig.produce(writer, "a/0", 1, 1);
    rig.end("x", "abort");
    await rig.commit();
    assert.deepEqual(await rig.read("a/0"), [GAP]);
    let told = 0;
    rig.reads("a/0").onCommit(() => (told += 1));
    rig.end("y", "commit");
    await rig.log.sync();
    assert.equal(rig.reads("a/0").stableOffset, 1, "the end is not committed");
    await rig.commit();
    rig.log.committedTopics.tell();
    assert.equal(told, 1);
    assert.deepEqual(await rig.read("a/0"), [GAP, "1", "2", GAP, GAP, GAP]);
    assert.deepEqual(await rig.read("a/0", "committed"), [GAP, "1", "2", GAP, "abort", "commit"]);
    assert.deepEqual(await rig.read("a/0", "uncommitted"), ["0", "1", "2", "3", "abort", "commit"]);
  });
}

test("one read from the disk hides each of several aborted transactions of a producer", async () => {
  const { rig } = await start({ segmentBytesMax: 1e6, tailCacheBytesMax: 0 });
  for (const result of ["abort", "commit", "abort"] as const) {
    rig.produce("x", "a/0", 1, 1);
    rig.end("x", result);
  }
  await rig.commit();
  assert.deepEqual(await rig.read("a/0", "committed"), [GAP, "abort", "1", "commit", GAP, "abort"]);
});

test("an abort that is truncated hides nothing", async () => {
  const { rig } = await start({ segmentBytesMax: 1e6 });
  rig.produce("x", "a/0", 1, 1);
  await rig.commit();
  rig.end("x", "abort");
  await rig.truncate(rig.log.lastIndex);
  rig.end("x", "commit");
  await rig.commit();
  assert.deepEqual(await rig.read("a/0"), ["0", GAP]);
});

test("an abort in place of a truncated commit hides only its own transaction in the cache", async () => {
  const { rig } = await start({ segmentBytesMax: 1e6, tailCacheBytesMax: 1e6 });
  rig.produce("x", "a/0", 1, 1);
  rig.end("x", "commit");
  rig.produce("x", "a/0", 1, 1);
  await rig.commit();
  rig.end("x", "commit");
  rig.produce("x", "a/0", 1, 1);
  await rig.log.sync();
  await rig.truncate(rig.log.lastIndex - 1);
  rig.end("x", "abort");
  await rig.commit();
  assert.deepEqual(await rig.read("a/0"), ["0", GAP, GAP, GAP]);
});

test("no damage to an index or a .side file reveals aborted records of earlier segments", async () => {
  const { disk, rig } = await start();
  rig.produce("x", "a/0");
  rig.produce("y", "a/0");
  await roll(rig, 2);
  rig.end("x", "abort");
  rig.end("y", "commit");
  await roll(rig);
  await rig.log.close();
  const parts = filesOf(disk, ".parts")[2] as string;
  const { length } = disk.medium.bytes(parts);
  assert.equal(length, 4096 + 40 + 24 + 24, "a page, a range, the directory and the trailer");
  const damages = filesOf(disk, ".side")
    .slice(1, 3)
    .map((path) => (copy: FaultDisk) => copy.medium.flipBit(path, 8 * 300));
  for (let at = 4096; at < length; at += 4) {
    damages.push((copy) => copy.medium.flipBit(parts, 8 * at));
    damages.push((copy) => copy.medium.resize(parts, at));
  }
  for (const damage of damages) {
    const copy = disk.clone();
    damage(copy);
    await reopen(rig, copy);
    assert.deepEqual(await rig.read("a/0"), [GAP, "1".padEnd(20, "."), GAP, GAP]);
  }
});

for (const segments of [0, 1]) {
  test(`a lost end costs only its transaction, ${segments} segments before the last`, async () => {
    const options = { segmentBytesMax: 5_000 };
    const { disk, rig } = await start(options);
    rig.produce("y", "a/0", 1, 1);
    rig.end("y", "commit");
    rig.produce("y", "a/0", 1, 1);
    rig.end("y", "abort");
    rig.produce("x", "a/0", 1, 1);
    await rig.commit();
    rig.end("x", "abort");
    const lostIndex = rig.log.lastIndex;
    await rig.commit();
    rig.produce("y", "a/0", 1, 1);
    rig.end("y", "commit");
    await rig.commit();
    await roll(rig, segments);
    await rig.log.close();
    damageEntry(disk, lostIndex, 9);
    for (const path of filesOf(disk, ".parts")) disk.medium.remove(path);
    // The second time, the index comes from the file that the first has written.
    for (let round = 0; round < 2; round++) {
      await reopen(rig, disk, options);
      if (rig.row("x").open !== undefined) rig.end("x", "abort");
      await rig.commit();
      const reads = rig.reads("a/0");
      const all = { maxBytes: 1e6, limitOffset: reads.highWatermark };
      assert.deepEqual(
        (await reads.readBatches(0, all)).map(({ length }) => length > 61),
        [true, false, false, false],
      );
      await assert.rejects(reads.readBatches(4, all), {
        code: "DATA_LOSS",
        details: { from_offset: "4", to_offset: "5" },
      });
      assert.equal((await rig.read("a/0", undefined, { from: 6 }))[0], "3");
      await rig.log.close();
    }
  });
}

test("open records of a producer whose entry is lost are not returned", async () => {
  const options = { segmentBytesMax: 1e6, tailCacheBytesMax: 1e6 };
  const { disk, rig } = await start(options);
  rig.init("z");
  const lostIndex = rig.log.lastIndex;
  await rig.commit();
  rig.produce("z", "a/0");
  await rig.commit();
  const crashed = disk.crash();
  damageEntry(crashed, lostIndex, 9);
  await reopen(rig, crashed, options);
  await assert.rejects(rig.read("a/0"), { code: "DATA_LOSS" });
});

test("retention stops at the stable offset, and continues after the end", async () => {
  const offsetsOf = (removals: readonly Removal[] = []): number[] =>
    removals.filter(({ topicId }) => topicId === 2).map(({ offset }) => offset);
  for (const settings of [{ "retention.ms": "1" }, { "retention.bytes": "0" }]) {
    const clock = new ManualClock();
    clock.advance(Date.UTC(2026, 5, 2) - clock.now());
    const { rig } = await start({ clock }, settings);
    // Times count only after the clock has run for a while without a jump.
    clock.advance(10);
    const { log } = rig;
    const planned = async (): Promise<number[]> => {
      const nowMs = clock.now();
      const cut = await log.retention.planTotalCut({ bytesMax: 1, cutIndex: 0 });
      const plans = [
        await log.retention.planTopicRemovals(nowMs),
        await log.retention.planBatchRemovals(nowMs),
      ];
      return [...plans, cut?.removals].map((each) => offsetsOf(each)[0] ?? 0);
    };
    for (const writer of [undefined, "x", undefined]) rig.produce(writer, "a/0");
    await roll(rig, 2);
    assert.deepEqual(await planned(), [0, 1, 0]);
    rig.end("x", "commit");
    await rig.commit();
    for (const offset of await planned()) assert.ok(offset >= 3, `${offset}`);
  }
});

test("erasure takes aborted records from the disk, and leaves markers", async () => {
  const { disk, rig } = await start();
  rig.produce("x", "a/0", 1, 30);
  rig.end("x", "abort");
  rig.erase("a/0", 0, 2);
  await rig.commit();
  await rig.log.retention.reclaim.run();
  assert.equal(rig.log.retention.reclaimStatus.pendingErasures, 0);
  for (const path of filesOf(disk, ".log")) {
    assert.ok(!Buffer.from(disk.medium.bytes(path)).includes(".".repeat(29)));
  }

  assert.deepEqual(await rig.read("a/0", "uncommitted"), [ERASED, "abort"]);
  await rig.check();
});

test("the offsets in entries of transactions do not count as removed records", async (t) => {
  const { disk, rig } = await start();
  for (let round = 0; round < 6; round++) {
    rig.addOffsets("x", new Uint8Array(200));
    rig.end("x", "abort");
    await rig.commit();
  }
  assert.ok(rig.log.entries.segmentCount > 1);
  const opened = t.mock.method(disk, "open");
  await rig.log.retention.reclaim.run();
  assert.ok(!opened.mock.calls.some(({ arguments: [path] }) => path.includes("rewrite")));
  assert.equal(rig.log.retention.reclaimStatus.reclaimableBytes, 0);
});
