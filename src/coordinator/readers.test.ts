import assert from "node:assert/strict";
import { test } from "node:test";
import type { TopicState } from "../base/index.ts";
import type { GroupSource } from "./group-source.ts";
import { groupElementsPerTurn } from "./limits.ts";
import { listReaders } from "./readers.ts";

test("hidden groups are checked once each, in several turns, and leave no trace", async () => {
  const names = Array.from({ length: 3 * groupElementsPerTurn }, (_, at) => `g${at}`);
  let checks = 0;
  const source: Pick<GroupSource, "readersOf" | "isListed"> = {
    readersOf: () => names,
    isListed: () => {
      checks += 1;
      return false;
    },
  };
  const topics = [{ name: "a" }, { name: "b" }] as TopicState[];
  const answer = listReaders([source as GroupSource], topics);
  assert.ok(checks <= groupElementsPerTurn);
  assert.deepEqual([await answer, checks], [{ readers: [], incomplete: [] }, names.length]);
});
