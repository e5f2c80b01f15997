import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { newLog, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { batchBaseOffset } from "#base";
import { GROUPS_MAX } from "../read/indexed-reads.ts";

const COUNT = 300;
const OFFSETS = Array.from({ length: COUNT }, (_, offset) => offset);

async function removedOffsets(rig: TransactionRig) {
  const offsets = [];
  const batches = rig.log.entries.committed.removedBatches([rig.at("busy/0").topicId]);
  for await (const { batch } of batches) offsets.push(batchBaseOffset(batch));
  return offsets;
}

/** Each removed batch has its own index row, because a live record separates it from the next one. */
async function scattered(liveBytes: number) {
  const { disk, log } = await newLog({ segmentBytesMax: 64 * 2 ** 20 });
  const rig = rigOf(log);
  for (let n = 0; n <= COUNT; n++) {
    rig.produce(undefined, "busy/0");
    rig.produce(undefined, "kept/0", 1, liveBytes);
  }
  rig.removeBefore("busy/0", COUNT);
  await rig.commit();
  return { disk, search: () => removedOffsets(rig) };
}

async function inSmallSegments() {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  for (let n = 0; n < COUNT; n++) rig.produce(undefined, "busy/0", 1, 500);
  rig.removeBefore("busy/0", COUNT);
  await rig.commit();
  const files = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(".log"));
  assert.ok(files.length > 24, `${files.length} segments`);
  const holdRead = (at: number) =>
    disk.hold({ kind: "read", path: new RegExp(files.toSorted()[at] as string) });
  return { rig, holdRead };
}

describe("a search of removed batches", () => {
  test("reads nearby batches together", async () => {
    const { disk, search } = await scattered(5_000);
    const before = disk.callCount;
    assert.deepEqual(await search(), OFFSETS);
    const calls = disk.callCount - before;
    assert.ok(calls > 0 && calls < COUNT / 10, `${calls} disk calls`);
  });

  test("finds each batch once if they are far apart", async () => {
    const { search } = await scattered(70_000);
    assert.deepEqual(await search(), OFFSETS);
  });

  test("loads large batches one at a time", async () => {
    const { disk, log } = await newLog({ segmentBytesMax: 64 * 2 ** 20 });
    const rig = rigOf(log);
    for (let n = 0; n < GROUPS_MAX; n++) rig.produce(undefined, "busy/0", 1, 600_000);
    rig.removeBefore("busy/0", GROUPS_MAX);
    await rig.commit();
    const before = disk.callCount;
    const batches = log.entries.committed.removedBatches([rig.at("busy/0").topicId]);
    const calls = [];
    for await (const _ of batches) calls.push(disk.callCount - before);
    assert.equal(new Set(calls).size, GROUPS_MAX, "disk calls precede each batch");
  });

  test("reads small segments concurrently", async () => {
    const { rig, holdRead } = await inSmallSegments();
    const holds = [20, 21, 22, 23].map(holdRead);
    const searching = removedOffsets(rig);
    await Promise.all(holds.map(({ arrived }) => arrived));
    for (const hold of holds) hold.release();
    assert.deepEqual(await searching, OFFSETS);
  });

  test("keeps only the batches of the segments that it has read ahead", async () => {
    const { rig } = await inSmallSegments();
    const batches = rig.log.entries.committed.removedBatches([rig.at("busy/0").topicId]);
    const spareBytes = [];
    for await (const { batch } of batches) spareBytes.push(batch.buffer.byteLength - batch.length);
    assert.deepEqual(
      spareBytes,
      OFFSETS.map(() => 0),
    );
  });

  test("omits only a damaged batch", async () => {
    const { disk, search } = await scattered(5_000);
    const path = `${DIRECTORY}/${disk.medium.names(DIRECTORY).find((name) => name.endsWith(".log"))}`;
    // The rig numbers the records of both topics together, so this is the one at offset 10.
    const position = Buffer.from(disk.medium.bytes(path)).indexOf("20".padEnd(20, "."));
    disk.medium.flipBit(path, 8 * position);
    assert.deepEqual(await search(), OFFSETS.toSpliced(10, 1));
  });
});
