import assert from "node:assert/strict";
import { test } from "node:test";
import type { Group } from "#groups/consumers/core";
import { memoryPlan, setMemoryLimit } from "#memory";
import type { PartitionReader } from "#server/service";
import * as limits from "../limits.ts";
import { LetterIndexes } from "./letter-index.ts";

test("the smallest memory limit holds the full index of one group, and evicts the others", (t) => {
  t.after(() => setMemoryLimit(0));
  setMemoryLimit(256 * 2 ** 20);
  assert.equal(memoryPlan().limitBytes, 256 * 2 ** 20);
  const indexes = new LetterIndexes();
  const log = { topicId: 1 } as PartitionReader;
  const fill = (group: Group): void => {
    const index = indexes.of(group, log);
    index.size = limits.indexedLettersMax;
    indexes.trim(index);
  };
  const groups = [{ epoch: 1 }, { epoch: 1 }] as Group[];
  groups.forEach(fill);
  assert.deepEqual(
    groups.map((group) => indexes.of(group, log).size),
    [0, limits.indexedLettersMax],
  );
});
