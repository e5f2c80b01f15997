import assert from "node:assert/strict";
import { test } from "node:test";
import type { GroupDetails } from "#clients/browser";
import { type Rates, ratesOf } from "./rates.ts";

function counted(sinceMs: number, completedRecords: number, failedAttempts: number, topic = "a") {
  return { topic, counters: { sinceMs, completedRecords, failedAttempts } };
}

function workers(...topics: object[]): object {
  return { kind: "consumer", topics, partitions: [{ topic: "a", partition: 0, committed: 5 }] };
}

function kafka(...offsets: (number | null)[]): object {
  const partitions = offsets.map((committed, partition) => ({ topic: "a", partition, committed }));
  return { kind: "kafka", topics: [], partitions };
}

/** The rates after the last description. They are two seconds apart. */
function after(...groups: object[]): Rates["perSecond"] {
  let rates: Rates | undefined;
  for (const [at, group] of groups.entries()) {
    rates = ratesOf(group as GroupDetails, at * 2_000, rates);
  }
  return rates?.perSecond ?? [];
}

test("counters of different leaders are never subtracted, even if the new ones are higher", () => {
  const groups = [counted(1, 10, 0), counted(1, 30, 2), counted(2, 500, 9), counted(2, 508, 9)].map(
    (each) => workers(each),
  );
  assert.deepEqual(after(...groups.slice(0, 2)), [10, 1]);
  assert.deepEqual(after(...groups.slice(0, 3)), [null, null]);
  assert.deepEqual(after(...groups), [4, 0]);
});

test("rates are summed over topics, and a topic that becomes visible causes no spike", () => {
  const first = workers(counted(1, 0, 0));
  const second = workers(counted(1, 2, 0), counted(1, 9_000, 50, "b"));
  const third = workers(counted(1, 4, 0), counted(1, 9_010, 54, "b"));
  assert.deepEqual(after(first, second), [1, 0]);
  assert.deepEqual(after(first, second, third), [6, 2]);
});

test("without counters from the leader, the rates are unknown instead of 0", () => {
  assert.deepEqual(after(workers({ topic: "a" }), workers({ topic: "a" })), [null, null]);
});

test("a Kafka group's rate ignores a first commit, and starts again after a rewind", () => {
  assert.deepEqual(after(kafka(0, null), kafka(20, 7_000)), [10]);
  assert.deepEqual(after(kafka(900), kafka(0), kafka(6)), [3]);
});

test("a Kafka group that commits every five seconds has a steady rate", () => {
  const groups = Array.from({ length: 25 }, (_, at) => kafka(500 * Math.floor((2 * at) / 5)));
  for (let end = 20; end <= 25; end++) assert.deepEqual(after(...groups.slice(0, end)), [100]);
});
