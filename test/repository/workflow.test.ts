import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { root } from "../support/root.ts";

test("the workflow that gates a release runs every stage of .ci/run", () => {
  const script = readFileSync(join(root, ".ci/run"), "utf8");
  const workflow = readFileSync(join(root, ".github/workflows/test.yml"), "utf8");
  const stages = Array.from(script.matchAll(/^stage_(\w+)\(\)/gm), ([, name]) => name);
  assert.deepEqual(/^ +stage: \[(.+)\]/m.exec(workflow)?.[1]?.split(", "), stages);
  for (const stage of stages) assert.match(script, new RegExp(`run_stage ${stage}\\b`));
});
