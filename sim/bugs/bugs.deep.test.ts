/** Every planted bug is found by its recorded finder and is listed in the table. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { format, resolveConfig } from "prettier";
import { run } from "../run.ts";
import { BUGS, findAgain, MISTAKES, plant } from "./index.ts";
import { bugTable } from "./table.ts";

describe("planted bugs", () => {
  for (const bug of BUGS) {
    test(`${bug.name} is found`, async () => {
      const simulator = await plant(bug);
      const found = await findAgain(simulator, bug.foundBy);
      assert.ok(found, "`npx tsx sim/bugs/record.ts` searches for another finder");
    });
  }

  // After the bugs, which share modules with this run and must not have left anything in them.
  test("a substitution without an effect does not change a run", async () => {
    const options = { subject: "replica", seed: 1, replicas: 3, minutes: 0.1 } as const;
    const bug = BUGS.find(({ name }) => name === "double-vote");
    assert.ok(bug);
    const simulator = await plant({ ...bug, replace: bug.find });
    assert.deepEqual(await simulator.run(options), await run(options));
  });

  test("every bug has a finder and a unique name", () => {
    const names = MISTAKES.map(({ name }) => name);
    assert.equal(new Set(names).size, names.length);
    assert.deepEqual(
      BUGS.map(({ name }) => name),
      names,
    );
  });

  test("docs/internals/planted-bugs.md contains the table of bugs and finders", async () => {
    const path = join(import.meta.dirname, "../../docs/internals/planted-bugs.md");
    const options = { ...(await resolveConfig(path)), filepath: path };
    const table = await format(bugTable(BUGS), options);
    assert.ok(
      readFileSync(path, "utf8").includes(table),
      "`npx tsx sim/bugs/record.ts` writes the table",
    );
  });

  test("a bug whose text does not occur exactly once is an error", async () => {
    const bug = { name: "x", file: "src/cluster/raft/members/quorum.ts", replace: "", why: "" };
    await assert.rejects(plant({ ...bug, find: "nowhere to be found" }), /0 times/);
    await assert.rejects(
      plant({ ...bug, find: "voters" }),
      /times in src.cluster.raft.members.quorum/,
    );
  });
});
