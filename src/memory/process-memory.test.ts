import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_LIMIT_BYTES_MIN } from "./memory-plan.ts";
import { memoryPlan, setMemoryLimit } from "./process-memory.ts";

test("a limit replaces the plan that is already in use, and 0 restores the default", (t) => {
  t.after(() => setMemoryLimit(0));
  const before = memoryPlan();
  assert.ok(before.limitBytes > MEMORY_LIMIT_BYTES_MIN, "the process already has this limit");
  setMemoryLimit(MEMORY_LIMIT_BYTES_MIN);
  const limited = memoryPlan();
  assert.equal(limited.limitBytes, MEMORY_LIMIT_BYTES_MIN);
  assert.ok(limited.coldCacheBytes < before.coldCacheBytes);
  setMemoryLimit(0);
  assert.deepEqual(memoryPlan(), before);
});
