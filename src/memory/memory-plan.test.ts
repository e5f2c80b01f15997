import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemoryPlan, planMemory } from "./memory-plan.ts";

const MiB = 2 ** 20;
const planFor = (limitMiB: number, isDedicated = true, heapBytes = Infinity) =>
  planMemory({ limitBytes: limitMiB * MiB, heapBytes, isDedicated });
const NAMES = Object.keys(planFor(256)) as (keyof MemoryPlan)[];
const CACHES = NAMES.filter((name) => name.endsWith("CacheBytes"));

test("every size is positive, and none falls as the limit rises", () => {
  for (let limitMiB = 64; limitMiB < 9_000; limitMiB += 16) {
    const smaller = planFor(limitMiB);
    const larger = planFor(limitMiB + 16);
    for (const name of NAMES) {
      assert.ok(smaller[name] > 0 && smaller[name] <= larger[name], `${name} at ${limitMiB}`);
    }
  }
});

test("all caches together take at most a third of the limit", () => {
  for (let limitMiB = 256; limitMiB < 9_000; limitMiB += 16) {
    const plan = planFor(limitMiB);
    assert.ok(
      CACHES.reduce((sum, name) => sum + plan[name], 0) <= plan.limitBytes / 3,
      `${limitMiB} MiB`,
    );
  }
});

test("caches grow beyond 1 GiB only if the limit is the server's own", () => {
  assert.equal(planFor(2_048).indexCacheBytes, 2 * planFor(1_024).indexCacheBytes);
  for (const name of CACHES) {
    assert.equal(planFor(64_000, false)[name], planFor(1_024)[name]);
    assert.equal(planFor(256, false)[name], planFor(256)[name]);
  }
});

test("requests and calls are bounded by both the limit and the heap", () => {
  assert.equal(planFor(256).requestBytes, 64 * MiB);
  assert.ok(planFor(256).callBytes < 100 * MiB, "Node's default heap may be far above the limit");
  assert.equal(planFor(8_192, true, 80 * MiB).requestBytes, 30 * MiB);
});

test("connections follow the real limit, even if other programs share it", () => {
  const limitsMiB = [128, 256, 1_024, 2_048, 64_000];
  for (const isDedicated of [true, false]) {
    assert.deepEqual(
      limitsMiB.map((limitMiB) => planFor(limitMiB, isDedicated).connections),
      [1_000, 1_000, 8_000, 20_000, 20_000],
    );
  }
});

test("below 512 MiB, the plan leaves room for the memory that the allocator keeps", () => {
  const keepingAt = (limitMiB: number) =>
    planMemory({
      limitBytes: limitMiB * MiB,
      heapBytes: Infinity,
      isDedicated: true,
      keepsFreedMemory: true,
    });
  for (let limitMiB = 64; limitMiB < 512; limitMiB += 16) {
    const plan = keepingAt(limitMiB);
    assert.ok(plan.threadStepBytes < planFor(limitMiB).threadStepBytes);
    assert.ok(plan.criticalBytes < planFor(limitMiB).criticalBytes);
    assert.ok(plan.criticalBytes > plan.pressureBytes);
    for (const name of NAMES) assert.ok(plan[name] > 0, `${name} at ${limitMiB}`);
  }
  assert.deepEqual(keepingAt(512), planFor(512));
});
