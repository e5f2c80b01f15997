import assert from "node:assert/strict";
import { test } from "node:test";
import { keepsFreedMemory } from "./allocator.ts";
import { MEMORY_LIMIT_BYTES_MIN } from "./memory-plan.ts";
import { memoryPlan, memoryProblems, setMemoryLimit } from "./process-memory.ts";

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

test("glibc's default allocator is a problem only below 512 MiB", { skip }, (t) => {
  t.after(() => setMemoryLimit(0));
  setMemoryLimit(MEMORY_LIMIT_BYTES_MIN);
  assert.match(memoryProblems().join(), /limit of 256 MiB: .*MALLOC_MMAP_THRESHOLD_=131072/);
  setMemoryLimit(2 * MEMORY_LIMIT_BYTES_MIN);
  assert.doesNotMatch(memoryProblems().join(), /allocator/);
});
