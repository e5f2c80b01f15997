/** The planted bugs of the chaos test match the current source. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { transformSync } from "esbuild";
import { MISTAKES } from "../../sim/bugs/index.ts";
import { BUGS, sourceWith } from "./planted.ts";

test("the text of each planted bug occurs once in the source", () => {
  for (const bug of BUGS) assert.ok(sourceWith(bug).includes(bug.replace), bug.name);
  for (const name of [
    "answer-before-commit",
    "stale-linearizable-read",
    "producers-lost-on-install",
  ]) {
    assert.ok(
      BUGS.some((bug) => bug.name === name),
      name,
    );
  }
});

test("the bugs that the simulator does not load leave valid source", () => {
  for (const bug of BUGS.filter((each) => !MISTAKES.includes(each)))
    transformSync(sourceWith(bug), { loader: "ts", sourcefile: bug.name });
});

test("a planted bug whose text does not occur is an error", () => {
  const lost = {
    name: "x",
    file: "src/storage/log/log.ts",
    find: "not there",
    replace: "",
    why: "",
  };
  assert.throws(
    () => sourceWith(lost),
    /the text of the planted bug "x" must occur exactly once in src\/storage\/log\/log\.ts/,
  );
});
