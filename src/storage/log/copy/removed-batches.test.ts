import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { newLog, rigOf } from "../../../../test/log/sparse-rig.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { batchBaseOffset } from "#base";

const COUNT = 300;
const OFFSETS = Array.from({ length: COUNT }, (_, offset) => offset);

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
  const search = async () => {
    const offsets = [];
    const batches = log.entries.committed.removedBatches([rig.at("busy/0").topicId]);
    for await (const { batch } of batches) offsets.push(batchBaseOffset(batch));
    return offsets;
  };
  return { disk, search };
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

  test("omits only a damaged batch", async () => {
    const { disk, search } = await scattered(5_000);
    const path = `${DIRECTORY}/${disk.medium.names(DIRECTORY).find((name) => name.endsWith(".log"))}`;
    // The rig numbers the records of both topics together, so this is the one at offset 10.
    const position = Buffer.from(disk.medium.bytes(path)).indexOf("20".padEnd(20, "."));
    disk.medium.flipBit(path, 8 * position);
    assert.deepEqual(await search(), OFFSETS.toSpliced(10, 1));
  });
});
