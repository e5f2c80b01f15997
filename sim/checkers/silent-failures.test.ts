import assert from "node:assert/strict";
import { test } from "node:test";
import { SilentFailures } from "./index.ts";

/** The rules that a step breaks if it fails at these seconds. `between` runs after the first failure. */
function broken(seconds: readonly number[], between?: (steps: SilentFailures) => void): string[] {
  const rules: string[] = [];
  const steps = new SilentFailures("r1", (rule) => void rules.push(rule));
  for (const [at, second] of seconds.entries()) {
    steps.failed("sort", 1_000 * second);
    if (at === 0) between?.(steps);
  }
  return rules;
}

test("X5: a step may fail twice, or often in a short time, but not on and on", () => {
  assert.deepEqual(broken([0, 60]), []);
  assert.deepEqual(broken([0, 1, 2, 3]), []);
  assert.deepEqual(broken([0, 10, 20]), ["X5"]);
});

test("X5: only a warning or a success of the same step excuses the failures", () => {
  const after = (between: (steps: SilentFailures) => void): string[] =>
    broken([0, 10, 20], between);
  assert.deepEqual(
    after((steps) => steps.logged("warn")),
    [],
  );
  assert.deepEqual(
    after((steps) => steps.succeeded("sort")),
    [],
  );
  assert.deepEqual(
    after((steps) => steps.logged("info")),
    ["X5"],
  );
  assert.deepEqual(
    after((steps) => steps.succeeded("merge")),
    ["X5"],
  );
});
