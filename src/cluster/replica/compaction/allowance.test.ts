import assert from "node:assert/strict";
import { test } from "node:test";
import type { Partition } from "#storage/log";
import { Allowance } from "./allowance.ts";

const MiB = 1024 * 1024;
const HOUR_MS = 3_600_000;

/** The first partition of a topic whose copies have these sizes, and were made at the time 0. */
function partitionWith(ownBytes: number, ...copySizes: number[]): Partition {
  const topic = { partitions: [] as unknown[] };
  topic.partitions = copySizes.map((bytes) => ({
    topic,
    ownBytes,
    copy: bytes === 0 ? undefined : { topicId: 9, ownBytes: bytes, state: { switchedAt: 0 } },
  }));
  return topic.partitions[0] as Partition;
}

const hoursOf = (partition: Partition, atHours = 0, bytesPerHour = MiB): number =>
  new Allowance(bytesPerHour, { removals: 0 }).waitMs(partition, atHours * HOUR_MS) / HOUR_MS;

test("appends and time pay for the copy of a round", () => {
  assert.equal(hoursOf(partitionWith(0, 6 * MiB)), 6);
  assert.equal(hoursOf(partitionWith(0, 6 * MiB), 4), 2);
  assert.equal(hoursOf(partitionWith(MiB, 6 * MiB)), 3);
  assert.equal(hoursOf(partitionWith(2 * MiB, 6 * MiB)), 0);
  assert.equal(hoursOf(partitionWith(0, 6 * MiB), 0, 3 * MiB), 2);
  assert.equal(hoursOf(partitionWith(0, 6 * MiB), 0, 0), 0, "no limit");
  assert.equal(hoursOf(partitionWith(0, 1_000 * MiB)), 7 * 24, "at most a week");
  assert.equal(hoursOf(partitionWith(0, 6 * MiB), -1_000), 0, "a clock was ahead");
});

test("small topics never wait, but small partitions share the allowance of their topic", () => {
  assert.equal(hoursOf(partitionWith(1, MiB / 2, MiB / 2)), 0);
  assert.equal(hoursOf(partitionWith(0, ...new Array<number>(8).fill(MiB / 2))), 4);
});

test("rounds that are cancelled use the allowance too", () => {
  const allowance = new Allowance(MiB, { removals: 0 });
  const large = partitionWith(2 * MiB, 0);
  const small = partitionWith(MiB / 2, 0);
  const waits = [1, 2, 3, 4].map(() => {
    for (const partition of [large, small]) allowance.wasted(partition, partition.ownBytes, 0);
    return allowance.waitMs(large, 0) / HOUR_MS;
  });
  assert.deepEqual([waits, allowance.waitMs(small, 0)], [[0, 0, 0, 2], 0]);
});

test("after a week, one round is free, and not each of a series that are cancelled", () => {
  const allowance = new Allowance(MiB, { removals: 0 });
  const partition = partitionWith(0, 1_000 * MiB);
  const weekMs = 7 * 24 * HOUR_MS;
  assert.equal(allowance.waitMs(partition, weekMs), 0);
  allowance.wasted(partition, 1_000 * MiB, weekMs);
  assert.equal(allowance.waitMs(partition, weekMs), weekMs);
});
