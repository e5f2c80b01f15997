/** Readers skip the records of a final `DATA_LOSS`, so a read must name the true cause of its failure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError, hasCode } from "../../src/base/index.ts";
import { awaitsCopy } from "../../src/storage/log/read/awaited.ts";
import { segmentPath } from "../../src/storage/log/segment/segment-files.ts";
import { Segment } from "../../src/storage/log/segment/segment.ts";
import { addTraffic, newLog, reopen, rigOf } from "./sparse-rig.ts";
import { DIRECTORY } from "./workload.ts";

test("a bug in a read is never DATA_LOSS", async (t) => {
  const { log } = await newLog();
  const rig = rigOf(log);
  await addTraffic(rig, 1);
  const reads = [() => rig.read("kept/0"), () => log.entries.read(1, { maxBytes: 1 })];
  let bug: Error = new TypeError("a bug");
  t.mock.method(Segment.prototype, "withFile", () => Promise.reject(bug));
  for (const read of reads) await assert.rejects(read, { code: "INTERNAL", cause: bug });
  bug = new AssertionError("a bug");
  for (const read of reads) await assert.rejects(read, AssertionError);
});

test("damage before a sparse segment is reported as damage, which a replica can repair", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  rig.produce(undefined, "kept/0", 1, 5_300);
  rig.produce(undefined, "busy/0", 1, 2_000);
  rig.produce(undefined, "kept/0", 1, 2_000);
  await addTraffic(rig, 10);
  await log.retention.reclaim.run();
  const second = (await log.entries.markerAfter(1)) ?? assert.fail();
  const isSparse = [1, second.firstIndex].map((index) => log.entries.isSparseAt(index));
  assert.deepEqual(isSparse, [false, true]);
  disk.medium.flipBit(segmentPath(DIRECTORY, 1, "log"), 8 * 3_000);
  await assert.rejects(
    rig.read("kept/0"),
    (error) => hasCode(error, "DATA_LOSS") && !awaitsCopy(error),
  );
  assert.equal(log.repairs.damage.length, 1);
});

test("no flipped bit in the row of a sparse segment's skips hides a committed record", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  rig.produce("writer", "kept/0");
  rig.end("writer", "commit");
  for (let n = 0; n < 40; n++) rig.produce(undefined, "busy/0", 1, 500);
  rig.removeBefore("busy/0", 40);
  await rig.commit();
  await log.retention.reclaim.run();
  assert.ok(log.entries.isSparseAt(1));
  await log.close();
  // The file has one page, and then this row.
  for (let byte = 4_096; byte < 4_136; byte++) {
    const damaged = disk.clone();
    damaged.medium.flipBit(segmentPath(DIRECTORY, 1, "parts"), 8 * byte);
    await reopen(rig, damaged);
    await rig.check();
  }
});
