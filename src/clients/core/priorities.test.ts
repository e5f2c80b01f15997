import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  Deferred,
  PRIORITIES_ENABLED,
  prioritiesRejection,
  PRIORITY_PARTITIONS,
  type ProglogError,
  unknownTopic,
} from "#base";
import { PriorityTopics } from "./priorities.ts";

/** A client whose lookups of the topic `jobs` end when the test ends them. */
function clientOf() {
  const world = { wasReset: false };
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

test("a topic is looked up once", async () => {
  const { lookups, known, respond } = clientOf();
  assert.equal(known(), undefined);
  await respond(true);
  assert.deepEqual([known(), known(), lookups.length], [true, true, 1]);
});

for (const event of ["`forget`", "the reset of a test server"]) {
  test(`${event} drops what is known, and the result of a running lookup`, async () => {
    const { world, topics, lookups, known, respond } = clientOf();
    known();
    await respond(false);
    // A high priority is rejected only after a new lookup.
    const appended = topics.withAnswer("jobs", { priority: "high" }, () => undefined);
    assert.deepEqual([known(), lookups.length], [false, 2]);
    if (event === "`forget`") topics.forget("jobs");
    else world.wasReset = true;
    assert.deepEqual([known(), lookups.length], [undefined, 3]);
    await respond(true, 1);
    await appended;
    assert.deepEqual([known(), lookups.length], [undefined, 3]);
    await respond(false);
    assert.equal(known(), false);
  });
}

test("an append to a missing topic looks the topic up again", async () => {
  const { topics, known, respond } = clientOf();
  known();
  await respond(true);
  const partitions: (number | undefined)[] = [];
  const missing = unknownTopic("jobs");
  const produced = topics.produce({ topic: "jobs" }, { value: "" }, { priority: "high" }, (to) => {
    partitions.push(to);
    return { produce: () => (to === undefined ? Promise.resolve({}) : Promise.reject(missing)) };
  });
  await nextTurn();
  await Promise.all([assert.rejects(produced, /has no priorities/), respond(false)]);
  assert.deepEqual(partitions, [PRIORITY_PARTITIONS.high]);
});

test("a wrong assumption is corrected without a lookup, and an append is not repeated forever", async () => {
  const { topics, lookups, known, respond } = clientOf();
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

test("the number of known topics is limited", async () => {
  const topics = new PriorityTopics({
    hasPriorities: () => Promise.resolve(true),
    takeReset: () => false,
  });
  for (let at = 0; at <= 10_000; at++) topics.known(`t${at}`, "high");
  await nextTurn();
  assert.deepEqual([topics.known("t0", "high"), topics.known("t10000", "high")], [undefined, true]);
});
