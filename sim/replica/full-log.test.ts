import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { crc32 } from "node:zlib";
import { encodeBatch, ENTRY_TYPE, type Entry } from "../../src/base/index.ts";
import { encodeLogStart, logStartInitial } from "../../src/storage/log/format/log-start.ts";
import { FullLog } from "./full-log.ts";

const RIGHT = { index: 1, term: 1, baseOffset: 0, nextIndex: 2, nextOffset: 1, needs: 3 };

/** Entry 1 has a record, entry 2 begins term 2, and entry 3 removes the record. Entry 4 is not committed. */
function problemsOf(change: Partial<typeof RIGHT>): string[] {
  const problems: string[] = [];
  const log = new FullLog((_, message) => void problems.push(message));
  const noop = {
    term: 2,
    type: ENTRY_TYPE.noop,
    baseOffset: 1,
    appendedAt: 1,
    recordCount: 0,
    payload: new Uint8Array(0),
  };
  const batch = encodeBatch([{ value: Buffer.from("value") }], { nowMs: 1 });
  const entries: Entry[] = [
    {
      ...noop,
      index: 1,
      term: 1,
      type: ENTRY_TYPE.records,
      baseOffset: 0,
      recordCount: 1,
      payload: batch,
    },
    { ...noop, index: 2 },
    {
      ...noop,
      index: 3,
      type: ENTRY_TYPE.logStart,
      payload: encodeLogStart({ ...logStartInitial, offset: 1 }, 0),
    },
    { ...noop, index: 4 },
  ];
  for (const [at, entry] of entries.entries()) {
    log.sent({ ...entry, previousTerm: entries[at - 1]?.term ?? 0 }, () => entry);
  }
  log.committed(3, 2);
  assert.equal(log.checkFile("a file", frameOf({ ...RIGHT, ...change })), 1);
  return problems;
}

function frameOf({
  index,
  term,
  baseOffset,
  nextIndex,
  nextOffset,
  needs,
}: typeof RIGHT): Uint8Array {
  const frame = Buffer.alloc(76);
  frame.writeUInt32LE(frame.length - 8, 0);
  for (const [at, value] of [
    index,
    term,
    baseOffset,
    1,
    0,
    nextIndex,
    nextOffset,
    needs,
  ].entries()) {
    frame.writeBigUInt64LE(BigInt(value), 8 + 8 * at);
  }
  frame[44] = ENTRY_TYPE.skip;
  frame.writeUInt32LE(crc32(frame.subarray(8), crc32(frame.subarray(0, 4))), 4);
  return frame;
}

describe("the checker of skips", () => {
  test("accepts a skip of removed records", () => {
    assert.deepEqual(problemsOf({}), []);
  });

  const wrong = [
    ["records that are removed after the entry that it needs", { needs: 2 }, /are live after/],
    ["a need of an uncommitted entry", { needs: 4 }, /needs entry 4/],
    [
      "an uncommitted entry",
      { index: 4, term: 2, baseOffset: 1, nextIndex: 5 },
      /is not committed/,
    ],
    ["another term", { term: 2 }, /has term 2/],
    ["entries of two terms", { nextIndex: 3 }, /of term 2 in term 1/],
    ["another first offset", { baseOffset: 1 }, /wrong offset/],
    ["another last offset", { nextOffset: 2 }, /ends at offset 2/],
  ] as const;
  for (const [what, change, message] of wrong) {
    test(`reports a skip with ${what}`, () => {
      assert.match(problemsOf(change).join(), message);
    });
  }
});
