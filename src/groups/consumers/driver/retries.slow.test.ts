import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "#base";
import type { Lease } from "#base";
import { compressBatch, inflateBatch } from "#storage/compression";
import { Meter } from "#server/service";
import * as consumerLimits from "../core/limits.ts";
import { KEY, offsetsOf, resultOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const settings = { delayMsMin: 10_000, delayMsMax: 10_000, leaseMs: 600_000 };

async function leaseAll(rig: Rig, count: number, maxLeases: number): Promise<Lease[]> {
  const leases: Lease[] = [];
  while (leases.length < count) {
    leases.push(...(await rig.lease({ maxLeases, settings, waitMs: 30_000 })));
  }
  return leases;
}

async function failAll(rig: Rig, count: number): Promise<void> {
  const results = (await leaseAll(rig, count, 1_000)).map((lease) => resultOf(lease, "fail"));
  while (results.length > 0) await rig.work({ results: results.splice(0, 1_000), settings });
}

for (const [partitions, maxLeases] of [
  [1, 1],
  [3, 50],
] as const) {
  test(`due retries read each batch once: ${partitions} partitions, ${maxLeases} leases in a call`, () =>
    withRig(async (rig) => {
      const batches = 12;
      const records = 20;
      let reads = 0;
      await rig.failOver({
        // The cache has room for two batches.
        meter: new Meter({ bytesMax: 2 ** 21 }),
        inflate: (...given) => {
          reads += 1;
          return inflateBatch(...given);
        },
      });
      const plain = encodeBatch(new Array(records).fill({ value: new Uint8Array(10_000) }), {
        nowMs: 1,
      });
      for (let at = 0; at < batches; at++) {
        const to = { topic: KEY.topic, partition: at % partitions };
        await rig.topics.appendBatch(await compressBatch(plain, "lz4"), { to });
      }
      await failAll(rig, batches * records);
      await rig.pass(12_000);
      reads = 0;
      await leaseAll(rig, batches * records, maxLeases);
      assert.ok(reads <= 2 * batches, `${reads} reads`);
    }, partitions));
}

test("in a large group, neighbouring records are due together, and others are not", () =>
  withRig(async (rig) => {
    const ownBelow = consumerLimits.ownJitterJobsMax + consumerLimits.sharedJitterOffsets;
    const count = ownBelow + 32 * consumerLimits.sharedJitterOffsets;
    await rig.produce(new Array(count).fill({ value: null }));
    await failAll(rig, count);
    await rig.pass(8_500);
    const due: number[] = [];
    for (let leases; (leases = await rig.lease({ maxLeases: 1_000 })).length > 0;) {
      due.push(...offsetsOf(leases).filter((offset) => offset >= ownBelow));
    }
    const runs = new Set(
      due.map((offset) => Math.floor(offset / consumerLimits.sharedJitterOffsets)),
    );
    assert.ok(runs.size > 0 && runs.size < 32);
    assert.equal(due.length, runs.size * consumerLimits.sharedJitterOffsets);
  }));
