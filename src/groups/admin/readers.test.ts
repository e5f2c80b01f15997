import assert from "node:assert/strict";
import { test } from "node:test";
import type { TopicState } from "#base";
import { GroupAdmin } from "./admin.ts";
import type { GroupAdminOptions } from "./admin.ts";
import type { GroupSource } from "./group-source.ts";
import { groupElementsPerTurn } from "../kafka/driver/limits.ts";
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

test("the readers of topics name the damage that hides the groups of consumers", async () => {
  const table = {};
  const admin = new GroupAdmin({
    hasGate: false,
    topics: { readBarrier: () => Promise.resolve() },
    kafka: { use: (work: (groups: object) => unknown) => work({ table, coordinator: { table } }) },
    consumers: { damage: new Error("the state is damaged") },
  } as unknown as GroupAdminOptions);
  const expected = { readers: [], incomplete: [], problem: "the state is damaged" };
  assert.deepEqual(await admin.readers({ topics: [] }), expected);
});
