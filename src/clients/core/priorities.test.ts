import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  Deferred,
  PRIORITIES_ENABLED,
  prioritiesRejection,
  PRIORITY_PARTITIONS,
  ProglogError,
  unknownPartition,
} from "#base";
import { PriorityTopics } from "./priorities.ts";

/** A client whose lookups of the topic `jobs` end when the test ends them. */
function clientOf(t: TestContext) {
  const world = { nowMs: 0, wasReset: false };
  t.mock.method(performance, "now", () => world.nowMs);
  const lookups: Deferred<boolean>[] = [];
  const topics = new PriorityTopics({
    hasPriorities: () => {
      const lookup = new Deferred<boolean>();
      lookups.push(lookup);
      return lookup.promise;
    },
    takeReset: () => {
      const { wasReset } = world;
      world.wasReset = false;
      return wasReset;
    },
  });
  const known = () => topics.known("jobs", "high");
  const respond = async (response: boolean | ProglogError, at = -1): Promise<void> => {
    const lookup = lookups.at(at) ?? assert.fail("no lookup has started");
    if (typeof response === "boolean") lookup.resolve(response);
    else lookup.reject(response);
    await nextTurn();
  };
  return { world, topics, lookups, known, respond };
}

test("a lookup is refreshed after a second, and is not used after ten", async (t) => {
  const { world, lookups, known, respond } = clientOf(t);
  assert.equal(known(), undefined);
  await respond(true);
  const knownAt = (nowMs: number) => {
    world.nowMs = nowMs;
    return [known(), lookups.length];
  };
  assert.deepEqual([999, 1_000, 9_999, 10_000].map(knownAt), [
    [true, 1],
    [true, 2],
    [true, 2],
    [undefined, 2],
  ]);
  await respond(false);
  assert.equal(known(), false);
});

for (const event of ["`forget`", "the reset of a test server"]) {
  test(`${event} drops what is known, and the result of a running lookup`, async (t) => {
    const { world, topics, lookups, known, respond } = clientOf(t);
    known();
    await respond(true);
    world.nowMs = 1_000;
    assert.deepEqual([known(), lookups.length], [true, 2]);
    if (event === "`forget`") topics.forget("jobs");
    else world.wasReset = true;
    assert.deepEqual([known(), lookups.length], [undefined, 3]);
    await respond(true, 1);
    assert.deepEqual([known(), lookups.length], [undefined, 3]);
    await respond(false);
    assert.equal(known(), false);
  });
}

test("a refresh that fails keeps what is known, unless the topic is gone", async (t) => {
  const { world, known, respond } = clientOf(t);
  known();
  await respond(true);
  world.nowMs = 1_000;
  known();
  await respond(new ProglogError("UNAVAILABLE", "no leader"));
  assert.equal(known(), true);
  await respond(new ProglogError("UNKNOWN_LOG", "deleted"));
  assert.equal(known(), undefined);
});

test("an append that misses its partition looks the topic up again", async (t) => {
  const { topics, known, respond } = clientOf(t);
  known();
  await respond(true);
  const partitions: (number | undefined)[] = [];
  const missing = unknownPartition({ topic: "jobs", partition: 1 }, 1);
  const produced = topics.produce({ topic: "jobs" }, { value: "" }, { priority: "high" }, (to) => {
    partitions.push(to);
    return { produce: () => (to === undefined ? Promise.resolve({}) : Promise.reject(missing)) };
  });
  await nextTurn();
  await Promise.all([assert.rejects(produced, /has no priorities/), respond(false)]);
  assert.deepEqual(partitions, [PRIORITY_PARTITIONS.high]);
});

test("a wrong assumption is corrected without a lookup, and an append is not repeated forever", async (t) => {
  const { topics, lookups, known, respond } = clientOf(t);
  known();
  await respond(false);
  const attempts: unknown[] = [];
  const appended = topics.withPartition(
    { topic: "jobs" },
    { priority: "normal" },
    (to, assumed) => {
      attempts.push([to, assumed]);
      const settings = { [PRIORITIES_ENABLED]: String(!assumed) };
      throw prioritiesRejection("jobs", { settings, partitionCount: 3 }, assumed) as ProglogError;
    },
  );
  await assert.rejects(appended, { code: "UNKNOWN_LOG", notAppended: true });
  assert.deepEqual(attempts, [
    [undefined, false],
    [PRIORITY_PARTITIONS.normal, true],
    [undefined, false],
  ]);
  assert.equal(lookups.length, 1);
});

test("the number of known topics is limited", async (t) => {
  t.mock.method(performance, "now", () => 0);
  const topics = new PriorityTopics({
    hasPriorities: () => Promise.resolve(true),
    takeReset: () => false,
  });
  for (let at = 0; at <= 10_000; at++) topics.known(`t${at}`, "high");
  await nextTurn();
  assert.deepEqual([topics.known("t0", "high"), topics.known("t10000", "high")], [undefined, true]);
});
