import assert from "node:assert/strict";
import { test } from "node:test";
import { judge } from "./judge.ts";
import type { Judgement } from "./judge.ts";
import type { Note } from "./notes.ts";

/**
 * Judges a run with the records 0 and 1 of one key. In `start a0`, worker `a` starts record 0; a further
 * call of that worker for that record is `a0'`.
 */
function judged(notes: string, outputs: string, dead: readonly number[] = []): Judgement {
  const fieldsOf = (call: string) => ({ call, worker: call[0], key: "k", number: Number(call[1]) });
  return judge({
    acknowledged: new Map([["k", 2]]),
    notes: notes.split(", ").map((text) => {
      const [kind, call = ""] = text.split(" ");
      return (call.length === 1 ? { kind, worker: call } : { kind, ...fieldsOf(call) }) as Note;
    }),
    outputs: outputs.split(" ").map(fieldsOf),
    deadLetters: dead.map((number) => ({ key: "k", number })),
    attempts: 2,
  });
}

const rulesOf = (...run: Parameters<typeof judged>): string[] =>
  judged(...run).violations.map(({ rule }) => rule);

const BOTH = "start a0, return a0, start a1, return a1";

test("the judge of consumers allows and counts repeats, retries, and overlaps after a lost lease", () => {
  const counts = {
    violations: [],
    calls: 3,
    failures: 0,
    repeats: 1,
    overlaps: 0,
    overlapsWithLater: 0,
  };
  const others = "start b0, return b0, start b1, return b1";
  assert.deepEqual(judged(`start a0, killed a, ${others}`, "b0 b1"), counts);
  assert.deepEqual(judged(`start a0, throw a0, ${others}`, "b0 b1"), {
    ...counts,
    failures: 1,
    repeats: 0,
  });
  for (const notes of [
    `start a0, abort a0, ${others}, return a0`,
    `start a0, ${others}, resumed a, return a0`,
    `${others}, resumed a, start a0, return a0`,
  ]) {
    assert.deepEqual(judged(notes, "b0 b1"), { ...counts, overlaps: 1, overlapsWithLater: 1 });
  }
});

test("the judge of consumers finds keys out of order, and two handlers of a key", () => {
  assert.deepEqual(rulesOf(`${BOTH}, start b0, return b0`, "a0 a1"), ["order"]);
  assert.deepEqual(rulesOf(`${BOTH}, resumed b, start b1, return b1, start b0`, "a0 a1"), [
    "order",
  ]);
  assert.deepEqual(rulesOf("start a0, start b1, return a0, return b1", "a0 b1"), [
    "order",
    "overlap",
  ]);
  assert.deepEqual(rulesOf(`start b0, ${BOTH}, return b0`, "a0 a1"), ["overlap"]);
});

test("the judge of consumers finds outputs that are missing, repeated, swapped, or of a failed call", () => {
  assert.deepEqual(rulesOf(BOTH, "a0"), ["lost"]);
  assert.deepEqual(rulesOf(BOTH, "a0 a1 a1"), ["twice"]);
  assert.deepEqual(rulesOf(BOTH, "a1 a0"), ["output-order"]);
  assert.deepEqual(rulesOf(`start b0, throw b0, ${BOTH}`, "b0 a1"), ["output-cause"]);
});

test("the judge of consumers finds dead letters without a cause, and repeated ones", () => {
  const once = "start a0, return a0, start a1, throw a1";
  const twice = `${once}, start a1', throw a1'`;
  assert.deepEqual(rulesOf(twice, "a0", [1]), []);
  assert.deepEqual(rulesOf(`${once}, start b1, killed b, start c1, killed c`, "a0", [1]), []);
  assert.deepEqual(rulesOf(`${once}, start b1, killed b`, "a0", [1]), ["dead-cause"]);
  assert.deepEqual(rulesOf(twice, "a0", [1, 1]), ["twice"]);
});
