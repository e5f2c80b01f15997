import assert from "node:assert/strict";
import { test } from "node:test";
import { run } from "../run.ts";
import { assertClean } from "../storm-seeds.ts";

test("a new server with a slower disk becomes a voter beside a greedy writer", async () => {
  const result = await run({ subject: "greedy", seed: 3, replicas: 3, minutes: 0.3 });
  assertClean(result);
  assert.equal(result.counts?.["joins"], 1);
});
