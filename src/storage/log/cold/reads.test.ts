import assert from "node:assert/strict";
import { test } from "node:test";
import { ColdRead } from "#base";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { newLog } from "../../../../test/log/sparse-rig.ts";
import { fill, MemoryArchive, recordsOf, settle } from "../testing/tiered-log.ts";
import { ColdReads } from "./reads.ts";

test("an abandoned cold read takes no share of the read-ahead, and other reads keep theirs", async (t) => {
  const clock = new ManualClock();
  const { log } = await newLog({ clock, segmentBytesMax: 24_000 });
  await fill(log, 50);
  log.retention.reclaim.start();
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await settle(log);
  const walks = t.mock.method(ColdReads.prototype, "walk");
  const readers = (): number => (walks.mock.calls[0]?.this as ColdReads).readers;
  const miss = async (topic: string): Promise<ColdRead> => {
    const read = recordsOf(log, topic).readBatches(0, { maxBytes: 1, limitOffset: 1 });
    const error = await read.catch((caught: unknown) => caught);
    assert.ok(error instanceof ColdRead);
    return error;
  };
  const overtaken = await miss("busy");
  (await miss("rare")).abandon();
  assert.equal(readers(), 1);
  (await miss("busy")).abandon();
  assert.equal(readers(), 1);
  clock.advance(1);
  await miss("busy");
  overtaken.abandon();
  assert.equal(readers(), 1);
  await log.close();
});
