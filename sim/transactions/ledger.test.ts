/** The planted bugs show the other rules failing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EntryFacts, PartFacts } from "./entries.ts";
import { Ledger, TOPICS } from "./ledger.ts";

const PLAIN = { partition: 0, positions: [], values: new Map(), marker: undefined } as const;
const OUTPUT: PartFacts = { ...PLAIN, topicId: 1, producerId: 7, from: 0, to: 1 };
const POSITION = { worker: 0, next: 1 };

/** A log with one committed transaction that has this output. */
function committed(value: string): { ledger: Ledger; rules: string[] } {
  const rules: string[] = [];
  const ledger = new Ledger((rule) => rules.push(rule));
  const marker: PartFacts = { ...OUTPUT, from: 1, to: 2, marker: "commit" };
  const offsets = { ...OUTPUT, topicId: 2, producerId: undefined, positions: [POSITION] };
  const entries: EntryFacts[] = [
    { kind: "create", name: TOPICS.output, partitions: 1 },
    { kind: "create", name: "groups", partitions: 1 },
    { kind: "append", parts: [{ ...OUTPUT, values: new Map([[0, value]]) }] },
    { kind: "end", producerId: 7, positions: [], parts: [marker, offsets] },
  ];
  entries.forEach((facts, at) =>
    ledger.sent({ index: at + 1, term: 1, previousTerm: 1 }, () => facts),
  );
  ledger.committed(entries.length, 1);
  return { ledger, rules };
}

test("the ledger of transactions compares an acknowledged commit with what was sent", () => {
  const { ledger, rules } = committed("0:0");
  const sent = { topic: TOPICS.output, partition: 0, from: 0, values: ["0:0"] };
  ledger.acknowledged(POSITION, [sent]);
  assert.deepEqual(rules, []);
  ledger.acknowledged(POSITION, [{ ...sent, from: 5 }]);
  ledger.acknowledged(POSITION, [sent, { ...sent, partition: 1 }]);
  assert.deepEqual(rules, ["K3", "K3"]);
});

test("the ledger of transactions reports the output of another input", () => {
  assert.deepEqual(committed("0:1").rules, ["K4"]);
});
