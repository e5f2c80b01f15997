/** The checkers of topics must refuse the violations of their rules, and accept what is allowed. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { checkTopicHistory, TopicLog } from "./index.ts";
import type { AppendAttempt, TopicAttempt, TopicFacts, TopicRecord } from "./index.ts";

const create = (name: string): TopicFacts => ({ kind: "create", name, partitions: 1 });
const append = (topicId: number, from: number, ...values: string[]): TopicFacts => ({
  kind: "append",
  batches: [{ topicId, partition: 0, from, values, producer: undefined }],
});

/** The rules that these entries break, if replicas serve these topics at these commit indexes. */
function broken(entries: readonly TopicFacts[], served: Record<number, string> = {}): string[] {
  const rules: string[] = [];
  const log = new TopicLog((rule) => rules.push(rule));
  entries.forEach((facts, i) => log.entry(i + 1, 1, i === 0 ? 0 : 1, () => facts));
  for (const [index, topics] of Object.entries(served)) log.served(1, Number(index), topics);
  log.replay(entries.length, 1);
  return rules;
}

describe("the entries of topics", () => {
  test("T5: records need an existing topic and its next offset", () => {
    const gone: TopicFacts = { kind: "delete", topicId: 1 };
    assert.deepEqual(broken([create("a"), append(1, 0, "x"), append(1, 1, "y"), gone]), []);
    assert.deepEqual(broken([create("a"), append(1, 1, "x")]), ["T5"]);
    assert.deepEqual(broken([create("a"), gone, create("a"), append(1, 0, "x")]), ["T5"]);
    assert.deepEqual(broken([create("a"), create("a")]), ["T5"]);
  });

  test("T3: a replica must serve the committed topics", () => {
    const entries = [create("a"), append(1, 0, "x", "y")];
    assert.deepEqual(broken(entries, { 1: "1 a 0-0", 2: "1 a 0-2" }), []);
    assert.deepEqual(broken(entries, { 1: "1 a 0-2" }), ["T3"]);
  });

  test("T3, T4: replicas must agree at equal positions", () => {
    const rules: string[] = [];
    const log = new TopicLog((rule) => rules.push(rule));
    log.served(1, 5, "");
    log.served(2, 5, "3 a 0-0");
    log.state("replica 1", 5, 1, "one");
    log.state("replica 2", 5, 2, "two");
    assert.deepEqual(rules, ["T3"]);
    log.state("replica 3", 5, 1, "two");
    assert.deepEqual(rules, ["T3", "T4"]);
  });
});

describe("the history of topics", () => {
  const sent = (
    value: string,
    outcome: AppendAttempt["outcome"],
    offset = 0,
    group?: number,
  ): TopicAttempt => {
    const times = { invokedAt: 1, returnedAt: outcome === "info" ? Infinity : 2 };
    const placed = outcome === "ok" ? { offset } : {};
    const attempt = { kind: "append", value, outcome, idempotent: false, ...times, ...placed };
    return { topic: "a", partition: 0, group, attempt: attempt as AppendAttempt };
  };
  const stored = (value: string, offset = 0, index = 2, sequence?: number): TopicRecord => {
    const producer = sequence === undefined ? undefined : { name: "p", sequence };
    return { value, offset, index, topic: "a", topicId: 1, partition: 0, producer };
  };
  const rulesOf = (...given: [TopicAttempt[], TopicRecord[]]): string[] =>
    checkTopicHistory(given[0], [], given[1], 9).map(({ rule }) => rule);

  test("T1: acknowledged records are at their offsets, and rejected ones are nowhere", () => {
    assert.deepEqual(rulesOf([sent("x", "ok"), sent("y", "fail")], [stored("x")]), []);
    assert.deepEqual(rulesOf([sent("x", "ok")], []), ["T1"]);
    assert.deepEqual(rulesOf([sent("x", "ok", 1)], [stored("x")]), ["T1"]);
    assert.deepEqual(rulesOf([sent("x", "fail")], [stored("x")]), ["T1"]);
  });

  test("T2: an append to several topics is in one entry or in none", () => {
    const both = [sent("x", "info", 0, 7), sent("y", "info", 0, 7)];
    assert.deepEqual(rulesOf(both, []), []);
    assert.deepEqual(rulesOf(both, [stored("x", 0), stored("y", 1)]), []);
    assert.deepEqual(rulesOf(both, [stored("x")]), ["T2"]);
    assert.deepEqual(rulesOf(both, [stored("x", 0, 2), stored("y", 1, 3)]), ["T2"]);
  });

  test("each partition follows the rules of histories and of producers", () => {
    assert.deepEqual(rulesOf([], [stored("x")]), ["R3"]);
    assert.deepEqual(rulesOf([sent("x", "info")], [stored("x", 0), stored("x", 1)]), ["R2"]);
    const two = [sent("x", "ok", 0), sent("y", "ok", 1)];
    assert.deepEqual(rulesOf(two, [stored("x", 0, 2, 0), stored("y", 1, 3, 1)]), []);
    assert.deepEqual(rulesOf(two, [stored("x", 0, 2, 0), stored("y", 1, 3, 2)]), ["P2"]);
  });

  test("a deleted topic and its successor have separate histories", () => {
    const successor = { ...stored("y"), topicId: 5, index: 6 };
    assert.deepEqual(rulesOf([sent("x", "ok"), sent("y", "ok")], [stored("x"), successor]), []);
  });
});
