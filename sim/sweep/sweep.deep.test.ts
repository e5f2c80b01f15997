import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { describe, test } from "node:test";

function sweep(args: string) {
  const main = ["--import", "./scripts/typescript.mjs", join(import.meta.dirname, "main.ts")];
  return spawnSync(process.execPath, [...main, ...args.split(" ")], { encoding: "utf8" });
}

describe("the sweep", () => {
  test("runs each seed of each subject once", () => {
    const { status, stdout } = sweep(
      "--subject core,groups --first-seed 1 --count 2 --minutes 0.1",
    );
    const storms = stdout.match(/\w+ \d+(?=: ok)/g)?.toSorted();
    assert.deepEqual(storms, ["core 1", "core 2", "groups 1", "groups 2"]);
    assert.match(stdout, /\n4 passed, 0 failed\n$/);
    assert.equal(status, 0);
  });

  test("runs a seed of a subject with the real log with and without sorting", () => {
    const { stdout } = sweep(
      "--subject replica --first-seed 1 --count 1 --workers 1 --minutes 0.3 --bug closed-too-soon",
    );
    assert.deepEqual(stdout.match(/(?<=^repeat: .*)--sorting \w+/gm), [
      "--sorting on",
      "--sorting off",
    ]);
  });

  test("continues after a violation, and lists it last with its command", () => {
    const { status, stdout } = sweep(
      "--subject core --first-seed 1 --count 2 --workers 1 --bug double-vote",
    );
    assert.match(
      stdout,
      /1\/2 core 1: FAILED.*\n2\/2 core 2: .*\n\n\w+: .*\nrepeat: npm run sim -- --seeds 1 --replicas 5 --subject core --minutes 1 --bug double-vote\n/,
    );
    assert.equal(status, 1);
  });

  test("fails a storm that does not finish, and continues", () => {
    const { status, stdout } = sweep(
      "--subject core --first-seed 1 --count 2 --workers 1 --minutes 10000 --patience 1",
    );
    assert.equal(stdout.match(/^no result after 1 s$/gm)?.length, 2);
    assert.equal(status, 1);
  });
});
