import assert from "node:assert/strict";
import { test } from "node:test";
import { LAST_RELEASE } from "../fixtures/recorded.ts";
import { findBrokenPrograms } from "./programs.ts";
import { makeProject } from "./project.ts";

test(`the examples and the manual of ${LAST_RELEASE} compile with the declarations in dist`, (t) => {
  const errors = findBrokenPrograms(makeProject(t), LAST_RELEASE);
  assert.ok(errors.length === 0, errors.join("\n"));
});
