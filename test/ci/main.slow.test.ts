/** The plan of `.ci/run` in a small repository. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";

import { makeFolder } from "../support/program.ts";
import { makeRepository, needsGit } from "../support/repository.ts";
import { root } from "../support/root.ts";
import { GROUP_NAMES, GROUPS, type Group } from "./groups.ts";
import { STAGES } from "./plan.ts";

const STORMS = "sim/storms.deep.test.ts";
const fileIn = (group: Group, suffix: string) => `${GROUPS[group][0]}a.${suffix}.ts`;
const QUICK = fileIn("group-1", "test");
const SLOW = fileIn("group-2", "slow.test");
const SYSTEM = GROUP_NAMES.map((group) => fileIn(group, "system"));

/** A repository in which no test file has changed. */
function setUp(t: TestContext) {
  const repository = makeRepository(t);
  const { folder, git, commit } = repository;
  commit(Object.fromEntries([STORMS, QUICK, SLOW, ...SYSTEM].map((file) => [file, `// ${file}`])));
  commit({ ".ci/passed": `${git("rev-parse", "HEAD")}\n` });
  const main = (...args: string[]) => {
    const program = ["--import", "./scripts/typescript.mjs", "test/ci/main.ts", "--root", folder];
    return spawnSync(process.execPath, [...program, ...args], { cwd: root, encoding: "utf8" });
  };
  const plan = (...args: string[]): Partial<Record<string, string[]>> => {
    const out = makeFolder(t);
    const { status, stderr } = main("--out", out, ...args);
    assert.equal(status, 0, stderr);
    const linesOf = (name: string) => readFileSync(join(out, name), "utf8").trimEnd().split("\n");
    return Object.fromEntries(readdirSync(out).map((name) => [name, linesOf(name)]));
  };
  return { ...repository, main, plan };
}

function stepsIn(plan: Partial<Record<string, string[]>>): string[] {
  return STAGES.flatMap((stage) => (plan[stage] ?? []).map((file) => `${stage} ${file}`)).sort();
}

describe("the plan of .ci/run", needsGit, () => {
  test("has what always runs, and the group and seed of the commit", (t) => {
    const { git, plan } = setUp(t);
    const seed = Number.parseInt(git("rev-parse", "HEAD").slice(0, 7), 16);
    const { quick, simulation, system, command } = plan();
    assert.deepEqual([quick, simulation, system], [[QUICK], [STORMS], [SYSTEM[seed % 4]]]);
    assert.deepEqual(command, [`.ci/run always changed group-${(seed % 4) + 1} --seed=${seed}`]);
  });

  test("takes another group and seed, and names what it leaves out", (t) => {
    const { system, seed, summary = [] } = setUp(t).plan("--group", "3", "--seed", "8");
    assert.deepEqual([system, seed], [[SYSTEM[2]], ["8"]]);
    const leftOut = summary.flatMap((line) => /^Left out: (\S+)\./.exec(line)?.[1] ?? []);
    assert.deepEqual(leftOut, ["group-1", "group-2", "group-4", "slow-node26", "slow-node20"]);
    assert.ok(summary.includes(`  ${GROUPS["group-4"][0]}`));
  });

  test("`all` has every file on every version of Node, and so have its parts together", (t) => {
    const { plan } = setUp(t);
    const all = plan("all");
    assert.deepEqual([all["deep"], all["system"]], [[SLOW], [...SYSTEM].sort()]);
    for (const stage of ["node20", "node26"]) assert.deepEqual(all[stage], [QUICK, SLOW].sort());
    assert.equal(all["summary"]?.at(-1), "Left out: nothing.");
    const parts = ["always", ...GROUP_NAMES, "slow-node20", "slow-node26"];
    const ofParts = parts.flatMap((part) => stepsIn(plan(part)));
    assert.deepEqual(ofParts.sort(), stepsIn(all));
  });

  test("has a changed file in all its stages, whichever group is chosen", (t) => {
    const { commit, plan } = setUp(t);
    assert.equal(plan("--group", "3")["deep"], undefined);
    commit({ [SLOW]: "changed" });
    commit({ "README.md": "a later commit" });
    for (const group of ["1", "2", "3", "4"]) {
      const { deep, node20, node26 } = plan("--group", group);
      for (const files of [deep, node20, node26]) assert.ok(files?.includes(SLOW), group);
    }
  });

  test("counts uncommitted, untracked and renamed files as changed, but not deleted ones", (t) => {
    const { git, write, plan } = setUp(t);
    const [edited = "", renamed = "", deleted = ""] = SYSTEM;
    const untracked = fileIn("group-4", "né w.system");
    const newName = fileIn("group-2", "new.system");
    write({ [edited]: "changed", [untracked]: "" });
    git("mv", renamed, newName);
    git("rm", "--quiet", deleted);
    assert.deepEqual(plan("changed")["system"], [edited, newName, untracked].sort());
  });

  test("counts the rollback tests as changed if a feature in their table has changed", (t) => {
    const { git, commit, plan } = setUp(t);
    const rollback = "test/system/upgrade/upgrade-tiered.system.ts";
    commit({ [rollback]: "", "test/system/upgrade/upgrade-tokens.system.ts": "" });
    commit({ ".ci/passed": git("rev-parse", "HEAD") });
    assert.equal(plan("changed")["system"], undefined);
    commit({ "test/system/upgrade/features/delays.ts": "changed" });
    assert.deepEqual(plan("changed")["system"], [rollback]);
  });

  test("has every file if the record is no commit of this repository", (t) => {
    const { commit, plan } = setUp(t);
    const all = stepsIn(plan("all"));
    for (const record of ["0123456789abcdef0123456789abcdef01234567", "HEAD", ""]) {
      commit({ ".ci/passed": record });
      assert.deepEqual(stepsIn(plan()), all, record);
    }
  });

  test("rejects unknown arguments, and a file without a group", (t) => {
    const { write, main } = setUp(t);
    for (const args of [["deep"], ["--group", "5"], ["all", "--group", "1"], ["--seed", "x"]]) {
      assert.equal(main(...args).status, 2, args.join(" "));
    }
    write({ "test/homeless/a.system.ts": "" });
    const { status, stderr } = main();
    assert.equal(status, 2);
    assert.match(stderr, /^test\/homeless\/a\.system\.ts belongs to no group/);
  });
});
