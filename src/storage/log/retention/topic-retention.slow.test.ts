import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { PriceList } from "../../../../test/log/price-list.ts";
import { openOn, prepare } from "../../../../test/log/workload.ts";
import { notesOfCreation, seededRandom, settingsOfExpiry } from "#base";

const SEGMENTS = 30;

test("a removal finds its size in a few side files, and passes over a damaged one", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  await using log = await openOn(disk, { segmentBytesMax: 8_000 });
  const prices = await PriceList.create(log, {});
  const sizes = [0];
  for (let count = 0; count < SEGMENTS; count++) {
    await prices.write("a");
    await prices.endSegment();
    sizes.push(prices.partition.appendedBytes);
  }
  const paths = new Set<string>();
  disk.onCall = ({ path }) => {
    if (path.endsWith(".side")) paths.add(path);
  };
  const bytesBefore = async (offset: number): Promise<number> =>
    (await log.retention.topics.removalBefore(prices.partition, offset)).removedBytes;
  for (const [offset, bytes] of sizes.entries()) {
    paths.clear();
    assert.equal(await bytesBefore(offset), bytes);
    assert.ok(paths.size <= 8, `${paths.size} files for the offset ${offset}`);
  }
  const [middle = ""] = paths;
  const file = await disk.open(middle, "write");
  await file.write(new Uint8Array(64), 0);
  await file.close();
  assert.deepEqual([await bytesBefore(1), await bytesBefore(SEGMENTS)], [sizes[1], sizes.at(-1)]);
});

test("a pass removes nothing by a retention time that is raised during its reads", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const clock = new ManualClock();
  await using log = await openOn(disk, { segmentBytesMax: 8_000, clock });
  const prices = await PriceList.create(log, { "retention.ms": "60000" });
  await prices.write("a");
  await prices.endSegment();
  await prices.write("b");
  const { nowMs } = prices;
  // The first pass starts measuring the segment's age.
  assert.deepEqual(await log.retention.planTopicRemovals(nowMs), []);
  clock.advance(61_000);
  assert.equal((await log.retention.planTopicRemovals(nowMs))[0]?.offset, 1);
  const hold = disk.hold({ path: /\.side$/, nth: 1 });
  const planning = log.retention.planTopicRemovals(nowMs);
  await hold.arrived;
  await prices.setSettings({ "retention.ms": "3600000" });
  hold.release();
  assert.deepEqual(await planning, []);
});

test("a record that is appended after the start of an expiry is kept for the whole time", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const atMs = Date.UTC(2026, 5, 2);
  const keptMs = 60_000;
  const clock = new ManualClock();
  clock.advance(atMs - clock.now());
  await using log = await openOn(disk, { segmentBytesMax: 8_000, clock });
  const prices = await PriceList.create(log, {});
  const expiry = settingsOfExpiry({ atMs, keptMs, term: 1 });
  await prices.setSettings({ ...notesOfCreation("", atMs), ...expiry });
  const removedAfter = async (ms: number): Promise<number[]> => {
    clock.advance(ms);
    return (await log.retention.planTopicRemovals(clock.now())).map(({ offset }) => offset);
  };
  clock.advance(30_000);
  prices.nowMs = clock.now();
  await prices.write("a");
  assert.deepEqual(await removedAfter(59_000), []);
  assert.deepEqual(await removedAfter(5_000), [1]);
});
