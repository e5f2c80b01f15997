import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { PARTS, STAGES } from "../ci/plan.ts";
import { root } from "../support/root.ts";

test("the workflow that gates a release runs every part of .ci/run", () => {
  const workflow = readFileSync(join(root, ".github/workflows/test.yml"), "utf8");
  // `always` includes `quick`, and `changed` adds nothing to the others.
  const parts = PARTS.filter((part) => part !== "quick" && part !== "changed");
  assert.deepEqual(/^ +part: \[(.+)\]/m.exec(workflow)?.[1]?.split(", "), parts);
});

test(".ci/run defines and runs every stage of the plan", () => {
  const script = readFileSync(join(root, ".ci/run"), "utf8");
  const namesOf = (pattern: RegExp) => Array.from(script.matchAll(pattern), ([, name]) => name);
  assert.deepEqual(namesOf(/^stage_(\w+)\(\)/gm), STAGES);
  assert.deepEqual(namesOf(/^ +run_stage (\w+)/gm), STAGES);
});
