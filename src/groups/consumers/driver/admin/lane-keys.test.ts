import assert from "node:assert/strict";
import { test } from "node:test";
import { Deferred, ProglogError } from "#base";
import { findPartition } from "#server/service";
import * as limits from "../limits.ts";
import { type Rig, withRig } from "../testing/rig.ts";

const ORDERS = { topic: "orders", partition: 0 };

async function keysAt(rig: Rig, offsets: readonly number[]): Promise<(string | null)[]> {
  const lanes = offsets.map((offset) => ({ ...ORDERS, offset }));
  return (await rig.consumers.loaded()).keysAt(lanes, "");
}

test("keys are cut between characters, and vanish with an erasure or with their topic", () =>
  withRig(async (rig) => {
    await rig.produce(["ada", "€".repeat(100), "", { value: null }]);
    assert.deepEqual(await keysAt(rig, [0, 1, 2, 3]), ["ada", "€".repeat(85), "", null]);
    await rig.replica.eraser.eraseRecords(ORDERS, { from: 0, to: 1 });
    assert.deepEqual(await keysAt(rig, [0, 2]), [null, ""]);
    await rig.deleteTopic("orders");
    assert.deepEqual(await keysAt(rig, [2]), [null]);
  }));

test("a read that hangs or fails only leaves out the key", (t) =>
  withRig(async (rig) => {
    await rig.produce(["ada"]);
    const disk = new Deferred<never>();
    const read = t.mock.method(findPartition(rig.topics, ORDERS), "read", () => disk.promise);
    const waiting = keysAt(rig, [0, 0]);
    await rig.until(() => read.mock.callCount() > 0);
    rig.clock.advance(limits.laneKeysWaitMsMax);
    assert.deepEqual([await waiting, read.mock.callCount()], [[null, null], 1]);
    disk.reject(new ProglogError("DATA_LOSS", "damaged"));
    assert.deepEqual(await keysAt(rig, [0]), [null]);
  }));

test("the reads for a backlog are limited", () =>
  withRig(async (rig) => {
    const offsets = Array.from({ length: limits.laneKeyReadsMax + 1 }, (_, at) => at);
    const record = { key: Buffer.from("k"), value: new Uint8Array(limits.headReadBytes) };
    await Promise.all(offsets.map(() => rig.produce([record])));
    assert.equal((await keysAt(rig, offsets)).indexOf(null), limits.laneKeyReadsMax);
  }));
