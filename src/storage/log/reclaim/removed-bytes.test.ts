import assert from "node:assert/strict";
import { test } from "node:test";
import { newLog, rigOf } from "../../../../test/log/sparse-rig.ts";
import { entriesOf } from "../testing/tiered-log.ts";
import { entryWithoutErased } from "../topics/erasures.ts";

test("a server that received erased batches without their content frees the removed ones beside them", async () => {
  const options = { segmentBytesMax: 20_000 };
  const rig = rigOf((await newLog(options)).log);
  for (const name of ["erased", "removed"]) rig.create(name);
  for (let n = 0; n < 40; n++) {
    rig.produce(undefined, "erased/0", 1, 2_000);
    rig.produce(undefined, "removed/0", 1, 2_000);
  }
  rig.erase("erased/0", 0, 40);
  rig.removeBefore("removed/0", 40);
  await rig.commit();

  const { log } = await newLog(options);
  for (const entry of await entriesOf(rig.log)) {
    log.append((await entryWithoutErased(entry, rig.log.topics.erasures)) ?? entry);
  }
  await log.sync();
  log.setCommitIndex(log.lastIndex);
  const bytesBefore = log.entries.sizeBytes;
  await log.retention.reclaim.run();
  assert.ok(log.entries.sizeBytes < bytesBefore / 2, `${log.entries.sizeBytes} of ${bytesBefore}`);
});
