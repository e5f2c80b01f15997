import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { ASSIGNORS, type SubscribedTopic } from "./assignors.ts";
import { byTopic, keyOf, partitionOf } from "./partitions.ts";

function assign(
  name: keyof typeof ASSIGNORS,
  before: readonly number[][],
  topics: readonly SubscribedTopic[],
): number[][] {
  const assignments = before.map((keys) => ({ before: keys, after: new Set<number>() }));
  Array.from(ASSIGNORS[name](assignments, topics));
  return assignments.map(({ after }) => [...after].sort((a, b) => a - b));
}

const upTo = (length: number): number[] => Array.from({ length }, (_, at) => at);
const nothing = (members: number): number[][] => upTo(members).map(() => []);

test("each partition gets one subscriber, uniform is balanced, and a result is stable", () => {
  const topic = fc.record({
    partitionCount: fc.integer({ min: 1, max: 9 }),
    subscribers: fc.subarray(upTo(5), { minLength: 1 }),
  });
  const topicList = fc
    .array(topic, { maxLength: 5 })
    .map((all) => all.map((each, id) => ({ id, ...each })));
  const property = fc.property(
    fc.constantFrom("uniform", "range"),
    topicList,
    topicList,
    (name, former, topics) => {
      const assignments = assign(name, assign(name, nothing(5), former), topics);
      const all = topics.flatMap(({ id, partitionCount }) =>
        upTo(partitionCount).map((at) => keyOf(id, at)),
      );
      assert.deepEqual(
        assignments.flat().sort((a, b) => a - b),
        all,
      );
      for (const [at, keys] of assignments.entries()) {
        for (const key of keys) {
          const subscribers = topics[partitionOf(key).topicId]?.subscribers ?? [];
          assert.ok(subscribers.includes(at));
          const least = Math.min(...subscribers.map((other) => assignments[other]?.length ?? 0));
          assert.ok(name === "range" || keys.length <= least + 1);
        }
      }
      assert.deepEqual(assign(name, assignments, topics), assignments);
    },
  );
  fc.assert(property, { numRuns: 200 });
});

test("uniform moves only what a new member gets", () => {
  const among = (members: number) => [{ id: 1, partitionCount: 100, subscribers: upTo(members) }];
  const before = assign("uniform", nothing(10), among(10));
  const after = assign("uniform", [...before, []], among(11));
  assert.equal(
    after.flatMap((keys, at) => keys.filter((key) => before[at]?.includes(key) !== true)).length,
    9,
  );
});

test("range divides equal topics alike", () => {
  const topics = [1, 2].map((id) => ({ id, partitionCount: 5, subscribers: [0, 1] }));
  const assignments = assign("range", nothing(2), topics).map((keys) =>
    byTopic(keys).map(({ partitions }) => partitions.join("")),
  );
  assert.deepEqual(assignments, [
    ["012", "012"],
    ["34", "34"],
  ]);
});
