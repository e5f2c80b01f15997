import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "#base";
import { openBatch } from "#storage/compression";
import { TopicTable } from "#storage/log";
import { testsOf } from "./sought.ts";

const PEOPLE_ID = 2;
const LETTERS_ID = 3;

test("a dead letter whose key was omitted is erased only if its original record is", async () => {
  const table = new TopicTable();
  table.erasures.add({ topicId: PEOPLE_ID, partition: 0, from: 1, to: 2, index: 10 });
  const letters = [0, 1, 2].map((offset) => {
    const origin = {
      topic: "people",
      "topic-epoch": PEOPLE_ID,
      partition: 0,
      offset,
      omitted: "too large",
    };
    const headers = Object.entries(origin).map(([name, value]) => ({
      key: `proglog-${name}`,
      value: Buffer.from(String(value)),
    }));
    return { value: null, headers };
  });
  const sought = {
    kind: "key",
    topicIds: [PEOPLE_ID, LETTERS_ID],
    names: ["people"],
    key: btoa("ann"),
  } as const;
  const isSought = testsOf(sought, table)(LETTERS_ID) ?? assert.fail();
  const cursor = await openBatch(encodeBatch(letters, { nowMs: 1 }));
  const results: unknown[] = [];
  while (cursor.next()) results.push(isSought(cursor));
  assert.deepEqual(results, [false, true, false]);
});
