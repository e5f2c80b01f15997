/** Every planted bug breaks its recorded rule and is listed in the table. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { inspect } from "node:util";
import { format, resolveConfig } from "prettier";
import { run } from "../run.ts";
import { bugNamed, BUGS, findAgain, plant } from "./index.ts";
import { bugTable } from "./table.ts";

describe("planted bugs", () => {
  for (const bug of BUGS) {
    test(`${bug.name} is found`, async () => {
      const { finder, others } = await findAgain(bug);
      assert.ok(
        finder,
        `expected ${bug.foundBy.rule}, but got ${inspect(others, { maxArrayLength: 5 })}; \`npx tsx sim/bugs/record.ts ${bug.name}\` searches for another finder`,
      );
    });
  }

  test("a bug that only throws a ReferenceError is not found", async () => {
    const bug = bugNamed("snapshot-goes-back") ?? assert.fail();
    const replace = 'throw new ReferenceError("planted");';
    const { finder, others } = await findAgain({ ...bug, replace });
    assert.match(others[0]?.message ?? "", /^ReferenceError: planted/);
    assert.equal(finder, undefined);
  });

  test("a bug that fails another assertion than the recorded one is not found", async () => {
    const bug = bugNamed("snapshot-goes-back") ?? assert.fail();
    const foundBy = { ...bug.foundBy, rule: "AssertionError: another invariant holds" };
    const { finder, others } = await findAgain({ ...bug, foundBy });
    assert.match(others[0]?.message ?? "", /^AssertionError: /);
    assert.equal(finder, undefined);
  });

  // After the bugs, which share modules with this run and must not have left anything in them.
  test("a substitution without an effect does not change a run", async () => {
    const options = { subject: "replica", seed: 1, replicas: 3, minutes: 0.1 } as const;
    const bug = BUGS.find(({ name }) => name === "double-vote");
    assert.ok(bug);
    const simulator = await plant({ ...bug, replace: bug.find });
    assert.deepEqual(await simulator.run(options), await run(options));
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
});
