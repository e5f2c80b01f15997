/** The checks of a run, tested with impossible histories. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { unknownTopic } from "../../src/base/index.ts";
import type { Drained } from "./drain.ts";
import { checkAtomic, judge } from "./judge.ts";
import { Histories } from "./load/histories.ts";
import { History, nameOf, textOf } from "./load/history.ts";
import { Journal } from "./load/journal.ts";
import { checkVacuity, figuresOf } from "./outcome.ts";

const rulesOf = (history: History, drained?: Drained): string[] => [
  ...new Set(judge(history, drained).map(({ rule }) => rule)),
];

/** Records of two producers, acknowledged in order and read by one reader. */
function goodHistory(): History {
  const history = new History();
  for (let offset = 0; offset < 10; offset++) {
    const text = textOf(`idempotent-${offset % 2}.0`, offset >> 1);
    history.end(history.begin("idempotent", text), offset, 1);
    history.saw(offset, text);
  }
  history.absent(10, history.moment());
  return history;
}

const namesOf = (history: History): string[] => [...history.acknowledged.values()];

describe("a run is judged", () => {
  test("a correct run passes", () => {
    const history = goodHistory();
    const values = namesOf(history);
    const holdings = [0, 1].map((replica) => ({ replica, from: 0, values }));
    assert.deepEqual(judge(history, { next: 10, lowest: 0, holdings }), []);
  });

  test("a replica lacks the last record", () => {
    const history = goodHistory();
    const values = namesOf(history);
    const holdings = [values, values.slice(0, 9)].map((held, replica) => ({
      replica,
      from: 0,
      values: held,
    }));
    assert.deepEqual(rulesOf(history, { next: 10, lowest: 0, holdings }), ["D1"]);
  });

  test("records are missing that were not deleted", () => {
    const history = goodHistory();
    history.deletedBefore(2);
    const holdings = [{ replica: 0, from: 3, values: namesOf(history).slice(3) }];
    assert.deepEqual(rulesOf(history, { next: 10, lowest: 3, holdings }), ["D3"]);
  });

  test("an acknowledged record is replaced by another one later", () => {
    const history = goodHistory();
    history.saw(4, textOf("plain-0", 1));
    assert.ok(rulesOf(history).includes("R1"));
  });

  test("a linearizable read lacks a record that was acknowledged before", () => {
    const history = goodHistory();
    history.absent(9, history.moment());
    assert.deepEqual(rulesOf(history), ["R5"]);
  });

  test("a record of an idempotent producer is in the log twice", () => {
    const history = goodHistory();
    history.saw(10, textOf("idempotent-0.0", 4));
    assert.ok(rulesOf(history).includes("R2"));
  });

  test("a rejected record is in the log", () => {
    const history = goodHistory();
    const text = textOf("plain-0", 0);
    history.end(history.begin("plain", text), "fail");
    history.saw(10, text);
    assert.ok(rulesOf(history).includes("R3"));
  });

  test("a record has bytes that no writer sent", () => {
    const history = goodHistory();
    history.saw(10, `${textOf("plain-0", 0)}!`);
    assert.deepEqual(rulesOf(history), ["R3"]);
  });

  test("a producer's records are in another order", () => {
    const history = goodHistory();
    for (const [offset, n] of [
      [10, 1],
      [11, 0],
    ] as const) {
      history.end(history.begin("idempotent", textOf("idempotent-9.0", n)), offset, 1);
    }
    assert.deepEqual(rulesOf(history), ["P2"]);
  });

  test("a later record has an older term", () => {
    const history = goodHistory();
    history.end(history.begin("plain", textOf("plain-0", 0)), 10, 3);
    history.end(history.begin("plain", textOf("plain-0", 1)), 11, 2);
    assert.deepEqual(rulesOf(history), ["term-order"]);
  });

  test("nothing happened", () => {
    const nothing = { stormSeconds: 60, healedMs: 0, events: [], leaderships: [] };
    const figures = figuresOf(new Histories(), nothing);
    const messages = checkVacuity(figures, 12).map(({ message }) => message);
    assert.equal(messages.length, 12, messages.join("\n"));
  });

  test("an existing topic is unknown to a server", () => {
    const history = goodHistory();
    history.failed(history.begin("plain", textOf("plain-0", 0)), unknownTopic("orders"));
    assert.deepEqual(rulesOf(history), ["unknown-topic"]);
  });
});

describe("appends to several topics", () => {
  /** Two partitions in which the appends with these numbers are, in this order. */
  function appendsIn(...places: readonly (readonly number[])[]): History[] {
    const journal = new Journal();
    return places.map((numbers, partition) => {
      const history = new History(journal, { topic: "orders", partition });
      for (const [offset, n] of numbers.entries()) history.saw(offset, textOf("atomic-0", n));
      return history;
    });
  }
  const messagesOf = (histories: readonly History[]): string[] =>
    checkAtomic(histories).map(({ rule, message }) => `${rule}: ${message}`);

  test("are in all of them, in the same order", () => {
    assert.deepEqual(messagesOf(appendsIn([0, 1, 2], [0, 1, 2])), []);
  });

  test("one of them is only in one topic", () => {
    const [message, ...others] = messagesOf(appendsIn([0, 1, 2], [0, 2]));
    assert.match(
      message ?? "",
      /^T2: 1 appends of orders\/0 in orders\/1 are missing, such as "atomic-0\/1"/,
    );
    assert.deepEqual(others, []);
  });

  test("a deleted record that was never read may be the missing one", () => {
    const histories = appendsIn([0, 1, 2], [0, 2]);
    histories[1]?.saw(3, textOf("plain-0", 0));
    assert.deepEqual(messagesOf(histories), []);
  });

  test("two of them have another order in one topic", () => {
    assert.match(messagesOf(appendsIn([0, 1], [1, 0])).join("\n"), /^T2: .* have another order/);
  });
});

test("the text of a record contains its name, and any changed byte is detected", () => {
  for (const n of [0, 1, 7, 300]) {
    const text = textOf("plain-1", n);
    assert.equal(nameOf(text), `plain-1/${n}`);
    assert.equal(nameOf(`${text}x`), undefined);
  }
  assert.equal(nameOf(""), undefined);
});
