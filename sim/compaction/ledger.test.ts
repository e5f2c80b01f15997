/** The planted bugs show the other rules failing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EntryFacts, RecordFacts } from "./entries.ts";
import { Ledger, TOPICS } from "./ledger.ts";

const OLD: RecordFacts = { offset: 0, key: "k", value: "old", content: "old" };
const TOMBSTONE: RecordFacts = { offset: 1, key: "k", value: null, content: "tombstone" };
const LATER: RecordFacts = { offset: 2, key: "other", value: "later", content: "later" };
const AGES = { lagMsMin: 100, deleteRetentionMs: 1_000 };

type Round = readonly [atMs: number, ...kept: RecordFacts[]];

function rulesOf(...rounds: Round[]): string[] {
  return rulesBefore([LATER], rounds);
}

/** The violated rules of rounds over a value and its tombstone, which were appended at the time 0, before `later`. */
function rulesBefore(later: readonly RecordFacts[], rounds: readonly Round[]): string[] {
  const rules: string[] = [];
  const ledger = new Ledger(
    AGES,
    (rule) => rules.push(rule),
    () => undefined,
  );
  const commit = (facts: EntryFacts): number => {
    const index = ledger.index + 1;
    ledger.sent({ index, term: 1, previousTerm: 1 }, () => facts);
    ledger.committed(index, 1);
    return index;
  };
  const append = (topicId: number, records: readonly RecordFacts[], to = 2): void => {
    const part = { topicId, partition: 0, producerId: undefined, marker: undefined };
    commit({ kind: "append", parts: [{ ...part, from: 0, to, records }], appendedAt: 0 });
  };
  const topicId = commit({ kind: "create", name: TOPICS.state, partitions: 1 });
  append(topicId, [OLD, TOMBSTONE, ...later], 2 + later.length);
  for (const [appendedAt, ...kept] of rounds) {
    const of = { topicId, partition: 0, appendedAt };
    const copyId = commit({ kind: "begin", copyId: 0, offset: 0, ...of });
    append(copyId, kept);
    commit({ kind: "switch", copyId, offset: 2, ...of });
  }
  return rules;
}

test("the ledger of compaction lets a tombstone go only after its time in a copy", () => {
  assert.deepEqual(rulesOf([5_000, TOMBSTONE], [6_000]), []);
  assert.deepEqual(rulesOf([5_000, TOMBSTONE], [5_999]), ["L3"]);
});

test("the ledger of compaction reports a last record that is dropped", () => {
  assert.deepEqual(rulesBefore([], [[5_000, TOMBSTONE], [6_000]]), ["L3"]);
});

test("the ledger of compaction reports a young record that is dropped", () => {
  assert.deepEqual(rulesOf([99, TOMBSTONE]), ["L4"]);
});

test("the ledger of compaction reports a record that changes or returns", () => {
  assert.deepEqual(rulesOf([100, { ...TOMBSTONE, content: "other" }]), ["L1"]);
  assert.deepEqual(rulesOf([100, TOMBSTONE], [2_000, OLD]), ["L5"]);
});
