import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { bytes, DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";

const LETTERS = 100_000;
const CALLER = { subject: "", mayReadLetters: () => true };

test("with 100,000 dead letters, a leader reads the queue once, and then at most one batch for a lookup", (t) =>
  withRig(async (rig) => {
    const isFinished = (offset: number): boolean => offset % 101 === 100;
    const end = LETTERS + LETTERS / 100;
    const records = Array.from({ length: 202 }, () => ({ value: bytes("job") }));
    for (let offset = 0; offset < end; offset += records.length) await rig.produce(records);
    for (let leased = 0; leased < end;) {
      const leases = await rig.lease({ maxLeases: 200 });
      leased += leases.length;
      await rig.report(
        ...leases.map((each) =>
          resultOf(each, isFinished(each.records[0]?.offset ?? 0) ? "done" : "reject"),
        ),
      );
    }
    await rig.until(() => rig.summary.deadRecords === LETTERS);
    await rig.failOver();
    const log = rig.topics.partition({ topic: DEAD_TOPIC, partition: 0 }) ?? assert.fail();
    const { mock } = t.mock.method(log, "read");
    const bytesReadFor = async (offset: number): Promise<number> => {
      // This empties the cache of records.
      for (let sweep = 0; sweep < 3; sweep++) await rig.pass(limits.recordCacheIdleMs);
      mock.resetCalls();
      const { state } = await (await rig.consumers.jobs()).stateOf(KEY, { offset }, CALLER);
      assert.equal(state, isFinished(offset) ? "finished" : "dead");
      const reads = await Promise.all(mock.calls.map(async ({ result }) => (await result) ?? []));
      return reads.flat().reduce((sum, { length }) => sum + length, 0);
    };
    assert.equal(await bytesReadFor(end - 1), 0, "a job after the last letter needs no index");
    const indexBytes = await bytesReadFor(0);
    assert.equal(await bytesReadFor(100), 0);
    let bytesMax = 0;
    for (let offset = 1; offset < end; offset += 4_999) {
      bytesMax = Math.max(bytesMax, await bytesReadFor(offset));
    }
    t.diagnostic(`the index read ${indexBytes} bytes, and a lookup at most ${bytesMax}`);
    assert.ok(bytesMax > 0 && bytesMax <= limits.chunkBytesMax);
  }));
