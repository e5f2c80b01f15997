/** The search for the segment that has an offset, which reads the topic tables of `.side` files. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { offsetsOf } from "../../src/storage/log/index.ts";
import { SegmentStarts } from "../../src/storage/log/read/segment-starts.ts";
import {
  SegmentChanged,
  type SwapProgress,
} from "../../src/storage/log/segment/segment-changed.ts";
import { Segment } from "../../src/storage/log/segment/segment.ts";
import type { Partition } from "../../src/storage/log/topics/topic-table.ts";
import { ManualClock } from "./manual-clock.ts";

const ROUNDS = 12;

/** A reopened log. Each round of appends has a segment, and one record for each of the first `written` partitions. */
async function reopened(partitions: number, written: number) {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const options = {
    disk,
    clock: new ManualClock(),
    segmentBytesMax: 4_000,
    tailCacheBytesMax: 0,
    freeBytesMin: 0,
    scrubBytesPerSecond: 0,
    reclaimBytesPerSecond: 0,
  };
  {
    await using log = await openLog("/data", options);
    await log.createTopic("wide", { partitions });
    await log.createTopic("other");
    for (let round = 0; round < ROUNDS; round++) {
      for (let partition = 0; partition < written; partition++) {
        await log.topic("wide", { partition }).append([{ value: new Uint8Array(1) }]);
      }
      await log.append([{ value: new Uint8Array(3_900) }]);
    }
  }
  const log = await openLog("/data", options);
  const topicId = log.storage.topics.named("wide")?.id as number;
  const idOf = (partition: number) => ({ topicId, partition });
  const offsetsAt = async (partition: number, offset: number) => {
    const records = log.storage.records.partition(
      log.storage.topics.partition(idOf(partition)) as Partition,
    );
    return (await records.readBatches(offset, { maxBytes: 1, limitOffset: ROUNDS })).map(offsetsOf);
  };
  const other = { topicId: log.storage.topics.named("other")?.id as number, partition: 0 };
  return { disk, log, idOf, other, offsetsAt };
}

/** A segment in the middle of such a log. */
async function segmentOf(t: TestContext, partitions: number) {
  const { disk, log, idOf, other, offsetsAt } = await reopened(partitions, 3);
  t.after(() => log.close());
  const rowBefore = t.mock.method(Segment.prototype, "rowBefore");
  await offsetsAt(0, 7);
  const segment = rowBefore.mock.calls[0]?.this as Segment;
  rowBefore.mock.restore();
  return { disk, idOf, other, segment };
}

function sideReadsOf(disk: FaultDisk): string[] {
  const paths: string[] = [];
  disk.onCall = ({ kind, path }) => {
    if (kind === "read" && path.endsWith(".side")) paths.push(path);
  };
  return paths;
}

test("concurrent searches for different partitions read each `.side` file once", async (t) => {
  const { disk, log, offsetsAt } = await reopened(20, 20);
  t.after(() => log.close());
  const reads = sideReadsOf(disk);
  const found = await Promise.all(Array.from({ length: 20 }, (_, at) => offsetsAt(at, 7)));
  assert.deepEqual(found, Array(20).fill([{ from: 7, to: 8 }]));
  assert.ok(reads.length > 2);
  assert.deepEqual(reads, [...new Set(reads)]);
});

test("a search uses the blocks of another topic, but does not wait for its reads", async (t) => {
  const { disk, idOf, other, segment } = await segmentOf(t, 3);
  const starts = new SegmentStarts();
  const hold = disk.hold({ kind: "read", path: ".side" });
  const held = starts.of(segment, idOf(0), {});
  await hold.arrived;
  const finding = starts.of(segment, other, {});
  assert.equal((await Promise.race([finding, nextTurn()]))?.nextOffset, 0);
  const reads = sideReadsOf(disk);
  assert.ok(await Promise.race([starts.of(segment, idOf(1), {}), nextTurn()]));
  assert.deepEqual(reads, []);
  hold.release();
  await held;
});

test("a search does not reopen the file of a segment that is removed meanwhile", async (t) => {
  const { disk, idOf, segment } = await segmentOf(t, 400);
  const hold = disk.hold({ kind: "read", path: ".side" });
  const search = segment.rowBefore(idOf(399));
  await hold.arrived;
  await segment.beginSwap({ phase: "steps" } as SwapProgress, true);
  const kinds: string[] = [];
  disk.onCall = ({ kind }) => void kinds.push(kind);
  hold.release();
  await assert.rejects(search, SegmentChanged);
  assert.deepEqual(kinds, ["close"]);
});

test("a search of a large table finds every partition, whatever its hint", async (t) => {
  const { disk, idOf, segment } = await segmentOf(t, 400);
  const table = await segment.topicsBefore();
  const reads = sideReadsOf(disk);
  for (const block of [undefined, 0, 4, 9]) {
    const starts = new SegmentStarts();
    for (let partition = 0; partition < 400; partition++) {
      const id = idOf(partition);
      assert.deepEqual(
        await starts.of(segment, id, block === undefined ? {} : { block }),
        table?.find(id),
      );
    }
    assert.equal(reads.splice(0).length, 6, "the header, and five blocks of rows");
  }
  const hint = {};
  await segment.rowBefore(idOf(399), hint);
  reads.length = 0;
  await segment.rowBefore(idOf(398), hint);
  assert.equal(reads.length, 2, "the header, and the block of the hint");
});

for (const fault of [{ error: "EIO" }, { flipBit: 40 }] as const) {
  test(`a search reads a block again after ${JSON.stringify(fault)}`, async (t) => {
    const { disk, idOf, segment } = await segmentOf(t, 3);
    const starts = new SegmentStarts();
    disk.inject({ kind: "read", path: ".side" }, fault);
    assert.equal(await starts.of(segment, idOf(1), {}), undefined);
    const row = await starts.of(segment, idOf(1), {});
    assert.ok(row !== undefined && row.nextOffset > 0);
  });
}

test("`clear` also discards the blocks", async (t) => {
  const { disk, idOf, segment } = await segmentOf(t, 3);
  const starts = new SegmentStarts();
  const reads = sideReadsOf(disk);
  await starts.of(segment, idOf(1), {});
  starts.clear();
  await starts.of(segment, idOf(1), {});
  assert.equal(reads.length, 2);
});

test("the blocks of at most 512 segments stay in memory", async (t) => {
  const { disk, idOf, segment } = await segmentOf(t, 3);
  const another = () => ({ rowBefore: segment.rowBefore.bind(segment) }) as Segment;
  const starts = new SegmentStarts();
  await starts.of(segment, idOf(0), {});
  for (let count = 1; count < 512; count++) await starts.of(another(), idOf(0), {});
  const reads = sideReadsOf(disk);
  await starts.of(segment, idOf(1), {});
  assert.equal(reads.length, 0);
  await starts.of(another(), idOf(0), {});
  await starts.of(segment, idOf(2), {});
  assert.equal(reads.length, 2);
});
