import assert from "node:assert/strict";
import { test } from "node:test";
import { keepsFreedMemory } from "./allocator.ts";
import { MEMORY_LIMIT_BYTES_MIN, planMemory } from "./memory-plan.ts";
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

const skip = !keepsFreedMemory() && "this process does not use glibc's default allocator";

test("the plan knows of glibc's default allocator", { skip }, (t) => {
  t.after(() => setMemoryLimit(0));
  const limitBytes = MEMORY_LIMIT_BYTES_MIN;
  setMemoryLimit(limitBytes);
  const full = planMemory({ limitBytes, heapBytes: Infinity, isDedicated: true });
  assert.ok(memoryPlan().threadStepBytes < full.threadStepBytes);
});
