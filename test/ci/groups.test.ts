import assert from "node:assert/strict";
import { test } from "node:test";

import { runGit } from "../runner/git.ts";
import { needsClone } from "../support/package.ts";
import { root } from "../support/root.ts";
import { ALWAYS, findGroup, GROUPS } from "./groups.ts";
import { DEEP_ON_NODE_20, findTestFiles } from "./plan.ts";

const files = findTestFiles(root);

test("every test file belongs to a group", () => {
  const homeless = files.filter((file) => findGroup(file) === undefined);
  assert.deepEqual(homeless, [], "add their folders to test/ci/groups.ts");
});

test("every prefix of a group is listed once, and decides the group of a file", () => {
  const used = new Set(files.flatMap((file) => findGroup(file)?.prefix ?? []));
  assert.deepEqual(Object.values(GROUPS).flat().sort(), [...used].sort());
});

test("the files that the plan names exist", () => {
  const missing = [...ALWAYS, ...DEEP_ON_NODE_20].filter((file) => !files.includes(file));
  assert.deepEqual(missing, []);
});

test("no test file is in a folder that the runner does not search", needsClone, () => {
  const patterns = ["*.test.ts", "*.test.tsx", "*.system.ts"];
  const list = (flag: string) =>
    (runGit(root, ["ls-files", flag, ...patterns]) ?? assert.fail("git has failed")).split("\n");
  const known = new Set(["", ...files, ...list("--deleted")]);
  assert.deepEqual(
    list("--cached").filter((file) => !known.has(file)),
    [],
  );
});
