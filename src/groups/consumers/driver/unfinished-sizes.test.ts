import assert from "node:assert/strict";
import { test } from "node:test";
import { cancelAll } from "./testing/jobs.ts";
import { bytes, KEY, resultOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const TINY = { value: bytes("x") };
const LARGE = { value: new Uint8Array(100_000) };

function pendingBytes(rig: Rig): number | undefined {
  const topic = rig.topics.named(KEY.topic) ?? assert.fail();
  const [progress] = rig.consumers.table?.progressIn(topic, 0) ?? [];
  const each = progress?.pendingRecordBytes?.();
  return each && each * (progress?.pendingRecords ?? 0);
}

/** Postpones the first record, and finishes the others. */
async function postponeFirst(rig: Rig): Promise<void> {
  const [first, ...others] = await rig.lease();
  const postponed = resultOf(first ?? assert.fail(), "release", { delayMs: 3_600_000 });
  await rig.report(postponed, ...others.map((each) => resultOf(each)));
  assert.equal(rig.summary.postponedLanes, 1);
}

test("a postponed record counts with its own size, also under a new leader", () =>
  withRig(async (rig) => {
    await rig.produce([TINY, LARGE, LARGE]);
    await postponeFirst(rig);
    const own = pendingBytes(rig) ?? assert.fail();
    assert.ok(own < 100, `${own} bytes`);
    await rig.failOver();
    assert.equal(pendingBytes(rig), undefined);
    await rig.until(() => pendingBytes(rig) === own);
  }));

test("large records behind a postponed one with their key count in full", () =>
  withRig(async (rig) => {
    const key = bytes("a");
    await rig.produce([{ key, ...TINY }, TINY, TINY, { key, ...LARGE }, TINY, { key, ...LARGE }]);
    await postponeFirst(rig);
    assert.equal(rig.summary.lagRecords, 3);
    assert.equal(Math.round((pendingBytes(rig) ?? 0) / 1_000), 200);
  }));

test("waiting records do not count with the size of cancelled neighbours", () =>
  withRig(async (rig) => {
    await rig.work();
    await rig.produce([TINY, LARGE, TINY, LARGE]);
    assert.deepEqual(await cancelAll(rig, 1, 3), [true, true]);
    await rig.until(() => pendingBytes(rig) !== undefined);
    assert.ok((pendingBytes(rig) ?? Infinity) < 200);
  }));
