/** When segments are sorted, and what that costs and saves. The damage matrix and the explorer have the faults. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Folder } from "../../src/base/checksums/fold.ts";
import { ENTRY_TYPE, heldEntries, SORTED_LEVEL } from "../../src/base/index.ts";
import { ENTRY_HEADER_BYTES, frameOf } from "../../src/storage/log/format/entry.ts";
import type { LogOptions } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { Segment } from "../../src/storage/log/segment/segment.ts";
import { entriesOf } from "../../src/storage/log/testing/tiered-log.ts";
import { untilTurn } from "../support/until.ts";
import { ManualClock } from "./manual-clock.ts";
import { PLACES, Services } from "./services.ts";
import { reopen } from "./sparse-rig.ts";

const SIZES = { segmentBytesMax: 380_000, sortedChunkBytes: 100_000 } as const;
const CLOSED_SEGMENTS = 3;
const VALUE_BYTES = 500;

async function fill(services: Services, bytes = VALUE_BYTES): Promise<Services> {
  while (services.rig.log.entries.segmentCount <= CLOSED_SEGMENTS) {
    services.append(PLACES, { bytes });
    await services.rig.commit();
  }
  return services;
}

async function backlog(options: Partial<LogOptions> = {}, level = SORTED_LEVEL): Promise<Services> {
  return fill(await Services.start({ ...SIZES, ...options }, level));
}

async function sortedCountOf(services: Services): Promise<number> {
  await services.rig.log.retention.reclaim.run();
  return services.sortedFiles.length;
}

async function sortedBacklog(options: Partial<LogOptions> = {}): Promise<Services> {
  const services = await backlog(options);
  assert.equal(await sortedCountOf(services), CLOSED_SEGMENTS);
  return services;
}

async function restart(services: Services, clock = new ManualClock()): Promise<void> {
  await services.rig.log.close();
  const log = await reopen(services.rig, services.disk, { ...SIZES, clock });
  log.setCommitIndex(log.lastIndex);
}

describe("a sorted segment", () => {
  test("has the same entries and needs no more space, also after a restart", async () => {
    const services = await backlog();
    const { rig } = services;
    const entries = await entriesOf(rig.log);
    const sizeBytes = rig.log.entries.sizeBytes;
    assert.equal(await sortedCountOf(services), CLOSED_SEGMENTS);
    assert.ok(rig.log.entries.sizeBytes <= sizeBytes);
    await restart(services);
    assert.deepEqual(await entriesOf(rig.log), entries);
    assert.deepEqual([...(await rig.log.repairs.verify()).keys()], []);
    services.disk.onCall = ({ kind, path }) => assert.ok(kind !== "rename", `${path} is rewritten`);
    assert.equal(await sortedCountOf(services), CLOSED_SEGMENTS);
    services.disk.onCall = undefined;
    await rig.log.close();
  });

  for (const joinsBatches of [false, true]) {
    test(`costs a reader of ${joinsBatches ? "joined" : "single"} batches little more than it gets`, async () => {
      const services = await sortedBacklog();
      await restart(services);
      services.joinsBatches = joinsBatches;
      const bytes = await services.bytesReadBy(() => services.readAll(["b/2"], 1e6));
      const ownBytes = services.rig.log.entries.sizeBytes / PLACES.length;
      assert.ok(bytes > 0.8 * ownBytes && bytes < 1.5 * ownBytes, `${bytes} for ${ownBytes}`);
      await services.rig.log.close();
    });
  }

  test("is read without its index once the directories are in memory", async () => {
    const services = await sortedBacklog({ sortedChunkBytes: 35_000 });
    await restart(services);
    const indexReadsOf = async (place: (typeof PLACES)[number]): Promise<number> => {
      let count = 0;
      services.disk.onCall = ({ kind, path }) => {
        if (kind === "read" && path.endsWith(".parts")) count++;
      };
      await services.readAll([place], 1e6);
      services.disk.onCall = undefined;
      return count;
    };
    assert.ok((await indexReadsOf("b/2")) > 0);
    assert.equal(await indexReadsOf("a/1"), 0);
    await services.rig.log.close();
  });

  test("has the runs of one chunk verified while those of the next are loaded", async (t) => {
    // With so few partitions, runs are long enough for `Folder`, whose calls show the verification.
    const services = await Services.start({ ...SIZES, sortedChunkBytes: 180_000 }, SORTED_LEVEL);
    while (services.rig.log.entries.segmentCount < 2) {
      services.append(PLACES.slice(0, 4), { bytes: VALUE_BYTES });
      await services.rig.commit();
    }
    assert.equal(await sortedCountOf(services), 1);
    await restart(services);
    await services.readAll(["a/1"], 1e6);
    const folds = t.mock.method(Folder.prototype, "fold").mock;
    const path = services.sortedFiles[0] as string;
    const secondLoad = services.disk.hold({ kind: "read", path, nth: 2 });
    const reading = services.read("a/1", 0, 1e6);
    await secondLoad.arrived;
    await untilTurn(() => folds.callCount() > 0);
    secondLoad.release();
    assert.equal(await reading, services.recordsOf("a/1").length);
    await services.rig.log.close();
  });

  test("has its lost index rebuilt once for concurrent readers", async (t) => {
    const services = await sortedBacklog();
    await services.disk.unlink((services.sortedFiles[0] as string).replace(/log$/, "parts"));
    await restart(services);
    const rebuilds = t.mock.method(Segment.prototype, "rebuildIndexes").mock;
    await Promise.all(PLACES.map((place) => services.readAll([place], 1e6)));
    assert.equal(rebuilds.callCount(), 1);
    await services.rig.log.close();
  });

  test("is read once for a follower, and the memory is freed", async () => {
    const clock = new ManualClock();
    const heldBytes = heldEntries.bytes;
    const services = await sortedBacklog({ clock });
    const { log } = services.rig;
    const bytes = await services.bytesReadBy(async () => {
      for (let next = 1; next <= log.lastIndex;) {
        next += (await log.entries.read(next, { maxBytes: 30_000 })).length;
      }
    });
    assert.ok(bytes < 2 * log.entries.sizeBytes, `${bytes} bytes`);
    for (let sweeps = 0; sweeps < 3; sweeps++) clock.advance(limits.sortedChunkIdleMs);
    assert.equal(heldEntries.bytes, heldBytes);
    await log.close();
  });

  test("stays sorted when a record is erased, and no longer has it", async () => {
    const services = await sortedBacklog();
    const has = (value: string): boolean =>
      services.sortedFiles.some((path) =>
        Buffer.from(services.disk.medium.bytes(path)).includes(value),
      );
    assert.ok(has("<a/1 5>"));
    services.erase("a/1", 5);
    await services.rig.commit();
    assert.equal(await sortedCountOf(services), CLOSED_SEGMENTS);
    assert.deepEqual([has("<a/1 5>"), has("<a/1 6>")], [false, true]);
    await services.readAll(PLACES, 1e6);
    await services.rig.log.close();
  });

  test("loses only one entry to a damaged run, and other runs lose nothing", async () => {
    const services = await sortedBacklog();
    await restart(services);
    assert.ok(services.damage("a/0", 5));
    await assert.rejects(
      services.rig.reads("a/0").readBatches(5, { maxBytes: 1, limitOffset: 9 }),
      {
        code: "DATA_LOSS",
      },
    );
    services.lost.clear();
    services.lost.add("<a/0 5>");
    await services.readAll(PLACES, 1e6);
    await services.rig.log.close();
  });

  test("ends a read before a damaged run in a later chunk", async () => {
    const services = await sortedBacklog();
    await restart(services);
    const offset = 20;
    assert.ok(offset * PLACES.length * VALUE_BYTES > SIZES.sortedChunkBytes);
    assert.ok(services.damage("a/0", offset));
    assert.equal(await services.read("a/0", 0, 1e6), offset);
    await services.rig.log.close();
  });

  test("is repaired without a deletion if an abort is damaged, also after a read has met it", async () => {
    const services = await Services.start(SIZES, SORTED_LEVEL);
    const { rig, disk } = services;
    services.append(PLACES, { bytes: VALUE_BYTES });
    services.append(PLACES, { isTransaction: true });
    services.end("abort");
    const abortIndex = rig.log.lastIndex;
    assert.equal(await sortedCountOf(await fill(services)), CLOSED_SEGMENTS);
    const [abort] = await rig.log.entries.read(abortIndex, { maxBytes: 1 });
    const path = services.sortedFiles[0] ?? assert.fail();
    const header = frameOf(abort ?? assert.fail()).subarray(0, ENTRY_HEADER_BYTES);
    await restart(services);
    disk.medium.flipBit(path, 8 * (Buffer.from(disk.medium.bytes(path)).indexOf(header) + 20));
    await assert.rejects(rig.log.entries.read(abortIndex, { maxBytes: 1 }), { code: "DATA_LOSS" });
    await rig.log.retention.reclaim.run();
    assert.deepEqual([...(await rig.log.repairs.verify()).keys()], []);
    await services.readAll(PLACES, 1e6);
    await rig.log.close();
  });

  test("becomes plain before its damaged end is given up", async () => {
    const services = await sortedBacklog();
    const { rig } = services;
    const entries = await entriesOf(rig.log);
    const clock = new ManualClock();
    await restart(services, clock);
    assert.ok(services.damage("a/0", rig.at("a/0").nextOffset - 10));
    await rig.log.repairs.verify();
    const { fromIndex } = rig.log.repairs.damage[0] ?? assert.fail("the damage is not found");
    // A read that fails only once must not cost the entries before the damage.
    const { medium } = services.disk;
    const path = services.sortedFiles.at(-1) ?? assert.fail();
    const bit = 8 * Buffer.from(medium.bytes(path)).indexOf("<a/1 ");
    for (let sweeps = 0; sweeps < 3; sweeps++) clock.advance(limits.sortedChunkIdleMs);
    medium.flipBit(path, bit);
    await assert.rejects(rig.log.truncation.giveUpFrom(fromIndex), { code: "STORAGE_FAILED" });
    medium.flipBit(path, bit);
    await restart(services);
    await rig.log.repairs.verify();
    await rig.log.truncation.giveUpFrom(fromIndex);
    assert.equal(services.sortedFiles.length, CLOSED_SEGMENTS - 1);
    await restart(services);
    assert.deepEqual(await entriesOf(rig.log), entries.slice(0, fromIndex - 1));
    await rig.log.close();
  });
});

describe("a segment is not sorted", () => {
  test("below the feature level, but as soon as that is raised", async () => {
    const services = await backlog({}, SORTED_LEVEL - 1);
    const { rig } = services;
    assert.equal(await sortedCountOf(services), 0);
    rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(SORTED_LEVEL, 0, 0, 0));
    await rig.commit();
    assert.equal(await sortedCountOf(services), CLOSED_SEGMENTS);
    await rig.log.close();
  });

  test("if its batches are large", async () => {
    const services = await Services.start({ ...SIZES, segmentBytesMax: 2e6 }, SORTED_LEVEL);
    await fill(services, 2 * limits.sortedBatchBytesMax);
    assert.equal(await sortedCountOf(services), 0);
    await services.rig.log.close();
  });

  test("if its records expire soon", async () => {
    const services = await Services.start(SIZES, SORTED_LEVEL);
    const settings = { "retention.ms": String(limits.sortedLifetimeMsMin / 2) };
    for (const topic of ["a", "b", "c"]) services.rig.create(topic, 6, settings);
    assert.equal(await sortedCountOf(await fill(services)), 0);
    await services.rig.log.close();
  });

  test("while the archive uploads it, but not for long", async () => {
    const clock = new ManualClock();
    const services = await backlog({ clock });
    const { log } = services.rig;
    log.entries.committed.hold(1);
    log.retention.reclaim.start();
    const startMs = clock.monotonic();
    await untilTurn(() => {
      clock.advance(limits.sortPauseMs);
      return services.sortedFiles.length > 0;
    });
    assert.ok(clock.monotonic() - startMs >= limits.sortUploadWaitMsMax);
    await log.close();
  });

  test("while the disk has no room for its copy", async () => {
    const services = await backlog();
    const { disk, rig } = services;
    disk.capacityBytes = rig.log.entries.sizeBytes + SIZES.segmentBytesMax / 2;
    assert.equal(await sortedCountOf(services), 0);
    services.append(PLACES);
    await rig.commit();
    disk.capacityBytes = Infinity;
    assert.equal(await sortedCountOf(services), CLOSED_SEGMENTS);
    await rig.log.close();
  });
});
