/** Eviction and fetching back, also with crashes, damaged files and a full disk. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { DIRECTORY, prepare } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, GROUPS_TOPIC, seededRandom } from "#base";
import { FilePool } from "../disk/file-pool.ts";
import { spareSpaceDisk } from "../free-space.ts";
import {
  archived,
  assertEvicted,
  crashesIn,
  evicted,
  filesOf,
  localOf,
  newDisk,
  open,
  removeBefore,
  SEGMENT_BYTES,
} from "../testing/evicted-log.ts";
import { contentOf, fill, MemoryArchive, put, settle, valuesOf } from "../testing/tiered-log.ts";

test("with relaxed fsync, segments are evicted while the appender closes a file", async () => {
  const disk = await newDisk();
  const log = await open(disk, undefined, 0, { fsync: false });
  await fill(log, 40, 1_500);
  const source = await MemoryArchive.of(log);
  const hold = disk.hold({ kind: "close", path: filesOf(disk, ".log").at(-1) as string });
  put(log, ENTRY_TYPE.noop, new Uint8Array(SEGMENT_BYTES));
  const rolled = log.sync();
  await hold.arrived;
  log.tiering.start({ source, localBytes: 1 });
  await settle(log);
  assert.ok(log.tiering.status.coldSegments > 0);
  hold.release();
  await rolled;
});

test("a log evicts only what the archive covers, and only above its limit", async () => {
  const { disk, log, source, segments } = await archived();
  const firsts = segments.map(({ from }) => from);
  source.coveredEnd = 0;
  await settle(log);
  assert.deepEqual([localOf(disk), source.isOnlyCopy], [firsts, false]);
  source.coveredEnd = Infinity;
  log.tiering.start({ source, localBytes: log.entries.sizeBytes - 1 });
  await settle(log);
  // One byte above the limit, the oldest segment is enough.
  assert.deepEqual([localOf(disk), source.isOnlyCopy], [firsts.slice(1), true]);
});

test("a log that has evicted all it can opens with a damaged .side file of its active segment", async () => {
  const { disk, source, content } = await evicted();
  const crashed = disk.clone().kill();
  const active = filesOf(crashed, ".log").at(-1) as string;
  crashed.medium.flipBit(active.replace(/log$/, "side"), 70);
  await using again = await open(crashed, source);
  assert.deepEqual(await contentOf(again), content);
});

test("a log on a full disk can evict", async () => {
  const disk = new FaultDisk({ random: seededRandom(1), capacityBytes: 1024 * 1024 });
  await prepare(disk);
  const log = await open(disk, undefined, 0, { disk: spareSpaceDisk(disk, "/spare") });
  await fill(log, 20);
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await (await disk.open("/spare", "create")).write(new Uint8Array(await disk.free("/")), 0);
  assert.equal(await log.tiering.step(), true);
});

test("a start makes as many disk calls with a long cold history as with a short one", async () => {
  const calls: number[] = [];
  for (const rounds of [20, 100]) {
    const { disk, log } = await evicted(rounds);
    await log.close();
    const before = disk.callCount;
    await (await open(disk)).entries.termRuns();
    calls.push(disk.callCount - before);
  }
  assert.ok((calls[1] as number) <= (calls[0] as number) + 8, String(calls));
});

test("reads of a .kept file wait in the I/O queues of their topic", async (t) => {
  const { disk, log, source } = await evicted();
  await log.close();
  await using again = await open(disk, source);
  const use = t.mock.method(FilePool.prototype, "use");
  await valuesOf(again, GROUPS_TOPIC);
  const calls = use.mock.calls.filter(({ arguments: [path] }) => path.endsWith(".kept"));
  const flows = new Set(calls.map(({ arguments: [, , flow] }) => `${flow?.kind} ${flow?.name}`));
  const id = again.topics.named(GROUPS_TOPIC)?.id;
  assert.deepEqual(flows, new Set([`metadata ${id}`, `lookup ${id}`]));
});

test("damage to the list, an index or a .kept file loses nothing", async () => {
  const { disk, log, source, content } = await evicted();
  const terms = await log.entries.termRuns();
  await log.close();
  for (const end of [".list", ".index", ".time", ".parts", ".kept"]) {
    const damaged = disk.clone();
    for (const path of filesOf(damaged, end).slice(0, 2)) damaged.medium.flipBit(path, 70);
    await using again = await open(damaged, source);
    assert.deepEqual(await again.entries.termRuns(), terms);
    for (let attempt = 0; attempt < 2; attempt++) {
      await contentOf(again).catch((error: unknown) =>
        assert.match(String(error), /being fetched/),
      );
      await settle(again);
    }
    assert.deepEqual(await contentOf(again), content, end);
  }
  disk.medium.remove(`${DIRECTORY}/cold.list`);
  disk.medium.remove(filesOf(disk, ".index")[1] as string);
  await assert.rejects(open(disk), { code: "DATA_LOSS" }, "no row can be rebuilt without an index");
});

for (const path of [".index", ".time", ".parts"]) {
  test(`an eviction after a failed fsync of a ${path} file makes that file durable`, async () => {
    const { disk, log, source, content, segments } = await archived(20);
    const fault = disk.inject({ kind: "sync", path }, { error: "EIO", keep: 0 });
    await assert.rejects(settle(log), { code: "STORAGE_FAILED" });
    assert.equal(fault.hits, 1);
    const restarted = disk.kill("none");
    await settle(await open(restarted, source));
    assertEvicted(restarted, segments);
    await using again = await open(restarted.crash({ keep: "none" }), source);
    assert.deepEqual(await contentOf(again), content);
  });
}

test("after a crash at each step of an eviction, the segment is whole or cold", async () => {
  const { disk, log, source, content, segments } = await archived(20);
  for (const crashed of await crashesIn(disk, () => settle(log))) {
    await using again = await open(crashed, source);
    assert.deepEqual(await valuesOf(again, GROUPS_TOPIC), content[3]);
    assert.equal(again.tiering.status.fetches, 0);
    assert.deepEqual(await contentOf(again), content);
    await settle(again);
    assertEvicted(crashed, segments);
  }
});

test("fetching back survives a crash at each step, also if the archive begins inside the first segment", async () => {
  const { disk, log, source, segments } = await evicted(20);
  const inside = segments[0].to - 2;
  await removeBefore(log, source, inside);
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  log.tiering.start({ source, localBytes: 0 });
  for (const crashed of await crashesIn(disk, () => settle(log))) {
    source.isOnlyCopy = true;
    await using again = await open(crashed, source, 0);
    await settle(again);
    assert.deepEqual([again.entries.firstIndex, source.isOnlyCopy], [inside, false]);
    assert.deepEqual(
      [".list", ".kept", ".tmp"].flatMap((end) => filesOf(crashed, end)),
      [],
    );
    assert.deepEqual(await contentOf(again), content);
  }
});

test("without a limit, a log that is larger than its disk leaves room for appends", async () => {
  // A fetch back frees the indexes, so the segments must be clearly larger than those.
  const { disk, log, source, content } = await evicted(200, 1_500, 12_000);
  const { coldBytes } = log.tiering.status;
  const roomBytes = async (): Promise<number> =>
    (await disk.free(DIRECTORY)) - log.space.reserveBytes;
  disk.capacityBytes = 2 ** 30;
  disk.capacityBytes -= (await roomBytes()) - coldBytes / 2;
  log.tiering.start({ source, localBytes: 0 });
  await assert.rejects(settle(log), { code: "RESOURCE_EXHAUSTED" });
  assert.ok((await roomBytes()) > coldBytes / 5, "the fetched segments have filled the disk");
  assert.deepEqual(await contentOf(log), content);
});
