/** Readers of many partitions share windows of the log. They must get what a simple model says. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import type { FaultDisk } from "../../sim/disk/index.ts";
import {
  below,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  asTransactional,
  heldEntries,
  isGapBatch,
  ProglogError,
  seededRandom,
  withFetches,
} from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { encodeParts, offsetsOf } from "../../src/storage/log/index.ts";
import type { LogOptions, PartitionId } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { BatchRun } from "../../src/storage/log/read/batch-run.ts";
import { scanWindow } from "../../src/storage/log/read/window-scan.ts";
import { MemoryArchive, settle } from "../../src/storage/log/testing/tiered-log.ts";
import { ManualClock } from "./manual-clock.ts";
import { compactByHand } from "./rounds.ts";
import { newLog, rigOf } from "./sparse-rig.ts";
import type { Place, TransactionRig } from "./transaction-rig.ts";
import { DIRECTORY } from "./workload.ts";

const SEEDS = 8;
const STEPS = 60;
const PARTITIONS = 6;
const TOPICS = ["a", "b", "c"];
const PLACES = TOPICS.flatMap((topic) =>
  Array.from({ length: PARTITIONS }, (_, partition): Place => `${topic}/${partition}`),
);

interface Modelled {
  readonly key: string;
  /** Null after its erasure. */
  value: string | null;
  /** `gone`: aborted, compacted, or a marker. */
  state: "visible" | "open" | "gone";
}

/** Writes entries that have one small batch for each of many partitions. */
class Services {
  readonly model = new Map<Place, Modelled[]>(PLACES.map((place) => [place, []]));
  /** The values in a damaged entry. */
  readonly lost = new Set<string>();
  readonly rig: TransactionRig;
  readonly disk: FaultDisk;
  readonly #added = new Set<Place>();

  private constructor(rig: TransactionRig, disk: FaultDisk) {
    this.rig = rig;
    this.disk = disk;
  }

  static async start(options: Partial<LogOptions>): Promise<Services> {
    const { disk, log } = await newLog(options);
    const rig = rigOf(log);
    for (const topic of TOPICS) rig.create(topic, PARTITIONS);
    await rig.commit();
    return new Services(rig, disk);
  }

  recordsOf(place: Place): Modelled[] {
    return this.model.get(place) ?? assert.fail();
  }

  append(places: readonly Place[], { isTransaction = false, bytes = 100 } = {}): void {
    const { rig } = this;
    for (const place of isTransaction ? places : []) {
      rig.add("writer", place);
      this.#added.add(place);
    }
    const parts = places.map((place) => {
      const { topicId, partition, nextOffset: baseOffset } = rig.at(place);
      const key = `key ${baseOffset % 7}`;
      const value = `<${place} ${baseOffset}>`.padEnd(bytes);
      this.recordsOf(place).push({ key, value, state: isTransaction ? "open" : "visible" });
      const stamp = isTransaction ? { ...rig.row("writer").producer, sequence: 0 } : undefined;
      const records = [{ key: Buffer.from(key), value: Buffer.from(value) }];
      const batch = encodeBatch(records, { nowMs: 1, stamp, baseOffset, leaderEpoch: 1 });
      if (isTransaction) asTransactional(batch);
      return { topicId, partition, batch };
    });
    if (parts.length > 0) rig.put(ENTRY_TYPE.topicRecords, encodeParts(parts));
  }

  end(result: "abort" | "commit"): void {
    if (this.#added.size > 0) this.rig.end("writer", result);
    for (const place of this.#added) {
      const records = this.recordsOf(place);
      for (const each of records)
        if (each.state === "open") each.state = result === "commit" ? "visible" : "gone";
      records.push({ key: "", value: "", state: "gone" });
    }
    this.#added.clear();
  }

  erase(place: Place, offset: number): void {
    const record = this.recordsOf(place)[offset];
    if (record?.state !== "visible" || offset < this.rig.at(place).lowestOffset) return;
    this.rig.erase(place, offset, offset + 1);
    record.value = null;
  }

  async compact(place: Place): Promise<void> {
    const { rig } = this;
    const { lowestOffset, stableOffset } = rig.at(place);
    if (stableOffset === lowestOffset) return;
    await compactByHand(rig.log, (type, payload) => rig.put(type, payload), rig.at(place));
    const range = this.recordsOf(place).slice(lowestOffset, stableOffset);
    const visible = range.filter(({ state, value }) => state === "visible" && value !== null);
    const latest = new Set(new Map(visible.map((each) => [each.key, each])).values());
    for (const each of range) if (!latest.has(each)) each.state = "gone";
  }

  /** Flips a bit in the entry of a record. */
  damage(place: Place, offset: number): boolean {
    const { medium } = this.disk;
    for (const name of medium.names(DIRECTORY).filter((each) => each.endsWith(".log"))) {
      const bytes = Buffer.from(medium.bytes(`${DIRECTORY}/${name}`));
      const at = bytes.indexOf(`<${place} ${offset}>`);
      if (at < 0) continue;
      // No entry is larger, and damage costs only its entry.
      const near = bytes.toString("latin1", Math.max(0, at - 4_000), at + 4_000);
      for (const [value] of near.matchAll(/<\S+ \d+>/g)) this.lost.add(value);
      medium.flipBit(`${DIRECTORY}/${name}`, 8 * at);
      return true;
    }
    return false;
  }

  /** Reads once, compares the result with the model, and returns the next offset. */
  async read(
    place: Place,
    from: number,
    maxBytes: number,
    companions?: readonly PartitionId[],
  ): Promise<number> {
    const reads = this.rig.reads(place);
    const offset = Math.max(from, reads.lowestOffset);
    if (offset >= reads.stableOffset) return offset;
    const records = this.recordsOf(place);
    const options = { maxBytes, limitOffset: reads.highWatermark, companions };
    let batches: Uint8Array[];
    try {
      batches = await withFetches(() => reads.readBatches(offset, options));
    } catch (error) {
      assert.ok(error instanceof ProglogError && error.code === "DATA_LOSS", error as Error);
      assert.ok(this.lost.has(`<${place} ${offset}>`), `${place} ${offset}: ${error.message}`);
      return offset + 1;
    }
    const end = offsetsOf(batches.at(-1) ?? assert.fail(`nothing at ${place} ${offset}`)).to;
    const found = batches
      .filter((batch) => !isGapBatch(batch))
      .flatMap((batch) => decodeBatch(batch))
      .filter((each) => each.offset >= offset)
      .map((each) => [each.offset, each.value && Buffer.from(each.value).toString()]);
    const expected = records
      .slice(offset, end)
      .flatMap(({ state, value }, at) => (state === "gone" ? [] : [[offset + at, value]]));
    assert.ok(end > offset && end <= reads.stableOffset);
    assert.deepEqual(found, expected, `${place} from ${offset}`);
    return end;
  }

  /** Reads partitions in turns until they end. */
  async readAll(
    places: readonly Place[],
    maxBytes: number,
    companions?: readonly PartitionId[],
  ): Promise<void> {
    const offsets = new Map(places.map((place) => [place, 0]));
    while (offsets.size > 0) {
      for (const [place, offset] of offsets) {
        const next = await this.read(place, offset, maxBytes, companions);
        if (next === offset) offsets.delete(place);
        else offsets.set(place, next);
      }
    }
  }

  /** The bytes that are read from segments during the work. */
  async bytesReadBy(work: () => Promise<unknown>): Promise<number> {
    let bytes = 0;
    this.disk.onCall = (call) => {
      if (call.kind === "read" && call.path.endsWith(".log")) bytes += call.bytes;
    };
    await work();
    this.disk.onCall = undefined;
    return bytes;
  }
}

function pick<T>(random: Random, all: readonly T[]): T {
  return all[below(random, all.length)] as T;
}

test("concurrent readers of interleaved partitions get what the model has", async (t) => {
  const reached = new Set<string>();
  const served = mock.method(BatchRun.prototype, "addTo");
  const scans = t.mock.method(scanWindow, "run");
  t.after(() => served.mock.restore());
  for (let seed = 1; seed <= SEEDS; seed++) {
    await t.test(`seed ${seed}`, async () => {
      const random = seededRandom(seed);
      // Only large segments have enough index rows for a row scan.
      const isLarge = seed > SEEDS - 3;
      const services = await Services.start({ segmentBytesMax: isLarge ? 1_200_000 : 60_000 });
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
      for (let step = 0; step < STEPS; step++) {
        const place = pick(random, PLACES);
        const { lowestOffset, stableOffset } = rig.at(place);
        const offset = lowestOffset + below(random, stableOffset - lowestOffset + 1);
        const choice = below(random, 12);
        if (choice === 0) services.append(some(), { isTransaction: true });
        else if (choice === 1) services.end(pick(random, ["abort", "commit"]));
        else if (choice === 2) services.erase(place, offset);
        else if (choice === 3) await services.compact(place);
        else if (choice === 4) {
          for (const each of PLACES.slice(PARTITIONS))
            rig.removeBefore(each, rig.at(each).stableOffset);
        } else for (let left = isLarge ? 30 : 10; left > 0; left--) services.append(some());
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
      for (let left = 40; left > 0; left--) services.append(PLACES);
      await rig.commit();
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
