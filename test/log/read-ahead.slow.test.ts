/** A small topic whose records are spread over many segments. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../sim/disk/index.ts";
import { heldEntries, seededRandom } from "../../src/base/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import type { EmbeddedLog } from "../../src/clients/embedded/index.ts";
import { offsetsOf } from "../../src/storage/log/index.ts";
import * as baseLimits from "../../src/base/limits.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { Segment } from "../../src/storage/log/segment/segment.ts";
import { ManualClock } from "./manual-clock.ts";

const RECORDS = 30;
const ALL = Array.from({ length: RECORDS }, (_, offset) => offset);

interface Spread {
  readonly disk: FaultDisk;
  readonly log: EmbeddedLog;
}

/** Each record is in another segment; `gapAfter` gives the further segments behind it. */
async function spread(gapAfter: (offset: number) => number = () => 0): Promise<Spread> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const options = {
    disk,
    clock: new ManualClock(),
    segmentBytesMax: 2_000,
    tailCacheBytesMax: 0,
    freeBytesMin: 0,
    scrubBytesPerSecond: 0,
    reclaimBytesPerSecond: 0,
  };
  {
    await using log = await openLog("/data", options);
    for (const offset of ALL) {
      await log.topic("small").append([{ value: new Uint8Array(100) }]);
      for (let n = 0; n <= gapAfter(offset); n++) {
        await log.topic("other").append([{ value: new Uint8Array(1_500) }]);
      }
    }
  }
  return { disk, log: await openLog("/data", options) };
}

async function read({ storage }: EmbeddedLog, maxBytes = 1e6): Promise<number[]> {
  const partition = storage.topics.named("small")?.partitions[0];
  assert.ok(partition !== undefined);
  const options = { maxBytes, limitOffset: RECORDS };
  const batches = await storage.records.partition(partition).readBatches(0, options);
  return batches.map((batch) => offsetsOf(batch).from);
}

/** The number of disk calls that readers begin while all opens of indexes from the 16th on hang. */
async function hangingCalls({ disk, log }: Spread): Promise<number> {
  const hold = disk.hold({ kind: "open", path: ".parts", nth: 16, always: true });
  let opens = 0;
  disk.onCall = ({ kind, path }) => {
    if (kind === "open" && path.endsWith(".parts")) opens += 1;
  };
  const reading = read(log);
  await hold.arrived;
  await nextTurn();
  const hanging = opens - 15;
  hold.release();
  assert.deepEqual(await reading, ALL);
  return hanging;
}

test("segments are read concurrently", async () => {
  const idle = await spread();
  assert.equal(await hangingCalls(idle), limits.segmentsAheadMax);
});

test("a read needs only the directory and one page of each index", async () => {
  const { disk, log } = await spread();
  let indexBytes = 0;
  disk.onCall = ({ kind, path, bytes }) => {
    if (kind === "read" && path.endsWith(".parts")) indexBytes += bytes;
  };
  assert.deepEqual(await read(log), ALL);
  assert.ok(indexBytes < 2 * RECORDS * limits.diskPageBytes, `${indexBytes} bytes`);
});

test("more readers than the budget get all records, across short and long gaps", async () => {
  const { log } = await spread((offset) => ({ 3: 2, 20: 12 })[offset] ?? 0);
  const readers = Array.from({ length: limits.segmentsAheadMax + 2 }, () => read(log));
  for (const offsets of await Promise.all(readers)) assert.deepEqual(offsets, ALL);
});

test("a read that is full ends with consecutive batches, and leaves no disk call behind", async () => {
  const { disk, log } = await spread();
  const offsets = await read(log, 2_000);
  assert.ok(offsets.length > 5 && offsets.length < RECORDS, `${offsets.length} batches`);
  assert.deepEqual(offsets, ALL.slice(0, offsets.length));
  const { callCount } = disk;
  await nextTurn();
  assert.equal(disk.callCount, callCount);
});

test("a segment that cannot be read ahead is read again", async () => {
  const { disk, log } = await spread();
  const failures = [
    disk.inject({ kind: "open", path: ".log", nth: 7 }, { error: "EMFILE" }),
    disk.inject({ kind: "read", path: ".parts", nth: 12 }, { flipBit: 9 }),
    disk.inject({ kind: "read", path: ".log", nth: 20 }, { flipBit: 40 }),
  ];
  assert.deepEqual(await read(log), ALL);
  assert.deepEqual(
    failures.map(({ hits }) => hits),
    [1, 1, 1],
  );
});

test("a repeated search for a segment reads no `.side` file, unless the first one was misled", async () => {
  for (const isMisled of [false, true]) {
    const { disk, log } = await spread();
    const id = log.storage.topics.named("small")?.partitions[0];
    assert.ok(id !== undefined);
    const sideReads = async (): Promise<number> => {
      let reads = 0;
      disk.onCall = ({ path }) => void (reads += Number(path.endsWith(".side")));
      const batches = await log.storage.records
        .partition(id)
        .readBatches(7, { maxBytes: 1, limitOffset: RECORDS });
      assert.deepEqual(batches.map(offsetsOf), [{ from: 7, to: 8 }]);
      return reads;
    };
    const wrongRow = () => Promise.resolve({ nextOffset: 0, appendedBytes: 0 });
    if (isMisled) mock.method(Segment.prototype, "rowBefore", wrongRow, { times: 1 });
    assert.ok((await sideReads()) > 0);
    assert.equal((await sideReads()) > 0, isMisled);
    assert.equal(await sideReads(), 0);
  }
});

test("a read loads one large entry at a time, and counts it", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const options = { disk, clock: new ManualClock(), tailCacheBytesMax: 0, freeBytesMin: 0 };
  await using log = await openLog("/data", options);
  const bytes = baseLimits.entryPayloadBytesMax;
  await log.createTopic("small", { settings: { "max.message.bytes": String(bytes) } });
  for (const size of [1, bytes, 1, bytes, bytes]) {
    await log.topic("small").append([{ value: new Uint8Array(size) }]);
  }
  const before = heldEntries.bytes;
  let most = 0;
  disk.onCall = () => {
    most = Math.max(most, heldEntries.bytes - before);
  };
  assert.deepEqual(await read(log, 4 * bytes), [0, 1, 2, 3, 4]);
  assert.deepEqual([Math.round(most / bytes), heldEntries.bytes], [1, before]);
});
