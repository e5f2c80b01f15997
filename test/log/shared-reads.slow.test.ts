/** Readers of many partitions share windows of the log, or read runs. They must get what a simple model says. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { below, heldEntries, seededRandom, SORTED_LEVEL } from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { memoryPlan } from "../../src/memory/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { BatchPlaces } from "../../src/storage/log/read/batch-places.ts";
import { BatchRun } from "../../src/storage/log/read/batch-run.ts";
import { RunReads } from "../../src/storage/log/read/run-reads.ts";
import { scanWindow } from "../../src/storage/log/read/window-scan.ts";
import { MemoryArchive, settle } from "../../src/storage/log/testing/tiered-log.ts";
import { ManualClock } from "./manual-clock.ts";
import { PARTITIONS, PLACES, Services } from "./services.ts";
import type { Place } from "./transaction-rig.ts";

const SEEDS = { unsorted: 8, sorted: 4 };
const STEPS = 60;

function pick<T>(random: Random, all: readonly T[]): T {
  return all[below(random, all.length)] as T;
}

test("concurrent readers of interleaved partitions get what the model has", async (t) => {
  const reached = new Set<string>();
  const served = mock.method(BatchRun.prototype, "addTo");
  const scans = t.mock.method(scanWindow, "run");
  t.after(() => served.mock.restore());
  const runReads = t.mock.method(RunReads.prototype, "read");
  for (let seed = 1; seed <= SEEDS.unsorted + SEEDS.sorted; seed++) {
    await t.test(`seed ${seed}`, async () => {
      const random = seededRandom(seed);
      // Only large segments have enough index rows for a row scan.
      const isSorted = seed > SEEDS.unsorted;
      const isLarge = !isSorted && seed > SEEDS.unsorted - 3;
      const services = isSorted
        ? await Services.start({ segmentBytesMax: 60_000, sortedChunkBytes: 20_000 }, SORTED_LEVEL)
        : await Services.start({ segmentBytesMax: isLarge ? 1_200_000 : 60_000 });
      services.joinsBatches = seed % 2 === 1;
      const { rig } = services;
      const { log } = rig;
      const archive = await MemoryArchive.of(log);
      if (seed % 4 === 0) log.tiering.start({ source: archive, localBytes: 150_000 });
      log.retention.reclaim.start();
      const some = (): Place[] => PLACES.filter(() => below(random, 3) > 0);
      const readers = Array.from({ length: 3 }, () => new Map<Place, number>());
      const readInTurn = async (offsets: Map<Place, number>): Promise<void> => {
        if (below(random, 4) === 0) offsets.clear();
        for (const place of some()) {
          const maxBytes = pick(random, [1, 2_000, 100_000]);
          const companions = pick(random, [undefined, undefined, [], [rig.at("b/1")]]);
          const from = offsets.get(place) ?? 0;
          offsets.set(place, await services.read(place, from, maxBytes, companions));
        }
      };
      served.mock.resetCalls();
      runReads.mock.resetCalls();
      for (let step = 0; step < STEPS; step++) {
        const place = pick(random, PLACES);
        const { lowestOffset, stableOffset } = rig.at(place);
        const offset = lowestOffset + below(random, stableOffset - lowestOffset + 1);
        const choice = below(random, 12);
        if (choice === 0) {
          services.append(some(), { isTransaction: true });
        } else if (choice === 1) {
          services.end(pick(random, ["abort", "commit"]));
        } else if (choice === 2) {
          services.erase(place, offset);
        } else if (choice === 3) {
          await services.compact(place);
        } else if (choice === 4) {
          for (const each of PLACES.slice(PARTITIONS)) {
            rig.removeBefore(each, rig.at(each).stableOffset);
          }
        } else {
          for (let left = isLarge ? 30 : 10; left > 0; left--) services.append(some());
        }
        await rig.commit();
        while (archive.endIndex <= log.lastIndex) {
          const added = await log.entries.read(archive.endIndex, { maxBytes: 1e6 });
          archive.entries = [...archive.entries, ...added];
        }
        const { segmentCount } = log.entries;
        const changes = [log.retention.reclaim.run(), settle(log)];
        await Promise.all([...changes, ...readers.map(readInTurn)]);
        if (log.entries.segmentCount < segmentCount) reached.add("merged");
        if (log.tiering.status.coldSegments > 0) reached.add("cold");
      }
      assert.ok(served.mock.callCount() > 0, "no read has used a window");
      assert.equal(runReads.mock.callCount() > 0, isSorted, "whether a read has used runs");
      for (let left = 40; left > 0; left--) services.append(PLACES);
      await rig.commit();
      if (isSorted) await log.retention.reclaim.run();
      if (services.damage("a/0", rig.at("a/0").nextOffset - 20)) reached.add("damaged");
      if (isLarge) await services.readAll(PLACES, 100_000, []);
      await services.readAll(PLACES, 100_000);
      if (scans.mock.calls.some(({ arguments: [input] }) => input.rows)) reached.add("row scan");
      scans.mock.resetCalls();
      await log.close();
    });
  }
  assert.deepEqual(reached, new Set(["merged", "cold", "damaged", "row scan"]));
});

/** Three windows in one segment, and one in the next. */
async function backlog(clock = new ManualClock()): Promise<Services> {
  const services = await Services.start({ segmentBytesMax: 3 * limits.windowBytes, clock });
  while (services.rig.log.entries.sizeBytes < 4 * limits.windowBytes) {
    for (let left = 20; left > 0; left--) services.append(PLACES, { bytes: 900 });
    await services.rig.commit();
  }
  return services;
}

test("the partitions of all topics share one pass over the log, and the memory is freed", async () => {
  const clock = new ManualClock();
  const heldBytes = heldEntries.bytes;
  const services = await backlog(clock);
  const { log } = services.rig;
  const bytes = await services.bytesReadBy(() => services.readAll(PLACES, 1e6));
  // The first windows are read again for the second topic.
  assert.ok(
    bytes >= log.entries.sizeBytes / 2 && bytes < 2 * log.entries.sizeBytes,
    `${bytes} bytes`,
  );
  assert.ok(heldEntries.bytes > heldBytes + limits.windowBytes, "the meter counts the windows");
  for (let sweeps = 0; sweeps < 3; sweeps++) clock.advance(limits.windowIdleMs);
  assert.equal(heldEntries.bytes, heldBytes);
  await log.close();
});

test("a lone reader visits only the entries of its partition, and skips large ones of others", async () => {
  const services = await Services.start({ clock: new ManualClock(), segmentBytesMax: 1e8 });
  const { rig } = services;
  while (rig.log.entries.sizeBytes < 8 * limits.windowBytes) {
    services.append(["a/0", "a/1"]);
    services.append(["b/0"], { bytes: 40_000 });
    await rig.commit();
  }
  const end = rig.at("a/0").nextOffset;
  let next = 0;
  // The first read loads windows, for readers that may follow.
  while (next < end / 2) next = await services.read("a/0", next, 20_000);
  const bytes = await services.bytesReadBy(() => services.read("a/0", next, 1e6));
  const bytesPerRecord = bytes / (end - next);
  assert.ok(bytesPerRecord > 100 && bytesPerRecord < 10_000, `${bytesPerRecord} bytes`);
  await rig.log.close();
});

test("a row scan on a slow disk ends early, and the read continues with a window", async (t) => {
  const clock = new ManualClock();
  const services = await backlog(clock);
  const scans = t.mock.method(scanWindow, "run");
  const next = await services.read("a/0", 0, 1e6);
  scans.mock.resetCalls();
  services.disk.onCall = () => clock.advance(2);
  assert.ok((await services.read("a/0", next, 1e6)) > next + limits.rowScanRowsMin);
  const kinds = scans.mock.calls.map(({ arguments: [input] }) => (input.rows ? "rows" : "window"));
  assert.deepEqual(kinds.slice(0, 2), ["rows", "window"]);
  services.disk.onCall = undefined;
  await services.rig.log.close();
});

test("partitions that are read one after the other share a pass if they name each other", async () => {
  const services = await backlog();
  const { rig } = services;
  const places: Place[] = ["a/0", "b/3", "c/5", "a/2"];
  const bytes = await services.bytesReadBy(async () => {
    for (const [at, place] of places.entries()) {
      const companions = places.slice(at + 1).map((each) => rig.at(each));
      await services.readAll([place], 1e6, companions);
    }
  });
  assert.ok(bytes > 0 && bytes < 1.1 * rig.log.entries.sizeBytes, `${bytes} bytes`);
  await rig.log.close();
});

test("partitions with different lags share one pass, even if their windows do not fit in the cache", async (t) => {
  const services = await Services.start({ clock: new ManualClock(), segmentBytesMax: 1e9 });
  const { rig } = services;
  while (rig.log.entries.sizeBytes < 1.5 * memoryPlan().windowCacheBytes) {
    for (let left = 20; left > 0; left--) services.append(PLACES, { bytes: 900 });
    await rig.commit();
  }
  const placeReads = t.mock.method(BatchPlaces.prototype, "keep");
  const [lagging, ...others] = PLACES as [Place, ...Place[]];
  const bytes = await services.bytesReadBy(async () => {
    let next = await services.read(lagging, 0, 2_000);
    await services.readAll(others, 1e6);
    while (next < rig.at(lagging).nextOffset) next = await services.read(lagging, next, 1e6);
  });
  assert.ok(placeReads.mock.callCount() > 0, "no window was evicted before its reader");
  assert.ok(bytes < 1.5 * rig.log.entries.sizeBytes, `${bytes} bytes`);
  await rig.log.close();
});

test("a lookup loads no window", async () => {
  const services = await backlog();
  const bytes = await services.bytesReadBy(() => services.read("a/0", 100, 1));
  assert.ok(bytes > 0 && bytes < 100_000, `${bytes} bytes`);
  await services.rig.log.close();
});

test("a window is not used after the end of the log is truncated", async () => {
  const services = await Services.start({ segmentBytesMax: 1e6 });
  const { rig } = services;
  for (let left = 20; left > 0; left--) services.append(PLACES);
  await rig.commit();
  const index = rig.log.lastIndex + 1;
  services.append(PLACES, { bytes: 50 });
  await rig.log.sync();
  await services.readAll(PLACES, 1e6);
  await rig.truncate(index);
  for (const place of PLACES) services.recordsOf(place).pop();
  services.append(PLACES, { bytes: 60 });
  await rig.commit();
  await services.readAll(PLACES, 1e6);
  await rig.log.close();
});
