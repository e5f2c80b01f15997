import assert from "node:assert/strict";
import { test } from "node:test";
import { UsageBySubject } from "./usage-by-subject.ts";

test("of subjects with equal usage, the largest is the one that has existed longest", () => {
  const usage = new UsageBySubject();
  for (const subject of ["b", "a", "c"]) usage.add(subject, 2);
  usage.add("c", -1);
  assert.deepEqual([usage.largest, usage.total], ["b", 5]);
  usage.add("b", -2);
  usage.add("b", 2);
  assert.equal(usage.largest, "a");
  usage.clear();
  assert.deepEqual([usage.largest, usage.total, usage.of("a")], [undefined, 0, 0]);
});
