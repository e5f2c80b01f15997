import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { CompactedPartition } from "./compacted-partition.ts";
import { Journal } from "./journal.ts";

const END = 200;
const ALL = Array.from({ length: END }, (_, offset) => offset);

function written() {
  const journal = new Journal();
  const model = new CompactedPartition(journal, 0);
  const records = ALL.map((offset) => model.send(offset));
  model.acknowledgedEnd = END;
  const read = (offsets: readonly number[], isLinearizable = false) => {
    const reading = model.begin("reader", 0, isLinearizable);
    for (const offset of offsets) reading.saw(offset, model.send(offset));
    return reading.table;
  };
  const last = [...new Map(records.map(({ key }, offset) => [key, offset])).values()];
  const values = last.filter((offset) => records[offset]?.value !== null).sort((a, b) => a - b);
  const rules = (): string[] => [...new Set(journal.violations.map(({ rule }) => rule))];
  return { model, records, read, last, values, rules };
}

describe("the checker of a compacted partition", () => {
  test("accepts all records, and later only the last values", () => {
    const { model, read, values, rules } = written();
    for (const offsets of [ALL, values, values]) {
      model.checkTable("reader", read(offsets, true), END);
    }
    assert.deepEqual(rules(), []);
    assert.equal(model.rounds, 1);
  });

  test("finds a repeated record", () => {
    const { read, rules } = written();
    read([0, 1, 2, 1]);
    assert.deepEqual(rules(), ["compacted-order"]);
  });

  test("finds a record at another offset", () => {
    const { model, rules } = written();
    model.begin("reader", 0, false).saw(0, model.send(1));
    assert.deepEqual(rules(), ["compacted-order"]);
  });

  test("finds that the last value of a key is missing", () => {
    const { read, values, rules } = written();
    read(values.slice(1));
    assert.deepEqual(rules(), ["compacted-gap"]);
  });

  test("finds a removed record that returns, unless the server may be behind", () => {
    const { read, values, rules } = written();
    read(values);
    read(ALL);
    assert.deepEqual(rules(), []);
    read(ALL, true);
    assert.deepEqual(rules(), ["compacted-returns"]);
  });

  test("finds a deleted key that returns", () => {
    const { model, records, read, last, rules } = written();
    const tombstones = last.filter((offset) => records[offset]?.value === null);
    model.checkTable("reader", read(ALL.filter((offset) => !tombstones.includes(offset))), END);
    assert.deepEqual(rules(), ["compacted-end"]);
  });

  test("finds that acknowledged records at the end are lost", () => {
    const { model, read, rules } = written();
    model.checkTable("reader", read(ALL.slice(0, -1)), END - 1);
    assert.deepEqual(rules(), ["compacted-end"]);
  });
});
