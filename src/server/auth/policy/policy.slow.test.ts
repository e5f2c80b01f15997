import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { BOOK_MODEL, BOOK_POLICY } from "../../../../test/support/credentials.ts";
import { ProglogError } from "#base";
import * as limits from "../limits.ts";
import { DEFAULT_MODEL } from "./default-model.ts";
import { PolicyEnforcer } from "./enforcer.ts";
import { LineIndex } from "./line-index.ts";
import { parseLines } from "./lines.ts";
import { parseModel } from "./model.ts";
import { ACTIONS, parsePolicy } from "./policy.ts";

describe("policy", () => {
  test("the book's files allow exactly what their lines say", async () => {
    for (const model of [BOOK_MODEL, DEFAULT_MODEL]) {
      const policy = await parsePolicy(model, BOOK_POLICY);
      for (let time = 0; time < 2; time++) {
        assert.equal(policy.allows("root", "*", "produce"), true);
        assert.equal(policy.allows("root", "*", "consume"), true);
        assert.equal(policy.allows("root", "*", "administer"), false);
        assert.equal(policy.allows("root", "default", "produce"), false);
        assert.equal(policy.allows("other", "*", "produce"), false);
        assert.equal(policy.allows("roo", "t *", "produce"), false);
      }
    }
  });

  test("a model with roles", async () => {
    const model = DEFAULT_MODEL.replace(
      "[policy_effect]",
      "[role_definition]\ng = _, _\n[policy_effect]",
    ).replace("r.sub == p.sub", "g(r.sub, p.sub)");
    const policy = await parsePolicy(
      model,
      "# producers\np, writers, *, produce\n\ng, alice, writers\n",
    );
    assert.equal(policy.allows("alice", "*", "produce"), true);
    assert.equal(policy.allows("bob", "*", "produce"), false);
    await assert.rejects(
      parsePolicy(model, "g, alice\n"),
      /has 1 fields after the rule type, but the model requires 2/,
    );
  });

  test("lines are read as spreadsheets save them", async () => {
    const model = await parseModel(DEFAULT_MODEL);
    const fieldsOf = async (text: string) =>
      (await parseLines(text, model)).map(({ section, fields }) => [section, ...fields]);
    const expected = [["p", "Ann Smith", "*", "produce"]];
    for (const text of [
      '"p","Ann Smith","*","produce"\r\n',
      'p, "Ann Smith" ,*,produce,,,\r\n,,,,,\r\n',
      "p,Ann Smith,*,produce,\r\n",
    ]) {
      assert.deepEqual(await fieldsOf(text), expected, text);
    }
    await assert.rejects(fieldsOf('p,"Ann" Smith,*,produce'), /without double quotes/);
    await assert.rejects(
      fieldsOf("p;Ann Smith;*;produce"),
      /save the file as comma-separated values/,
    );
    await assert.rejects(fieldsOf("p,Ann Smith,*,produce,deny"), /has 4 fields/);
  });

  const bad: Readonly<Record<string, readonly [policy: string, says: RegExp]>> = {
    "an empty file": ["", /does not contain any rules/],
    "only comments": ["# p, root, *, produce\n", /does not contain any rules/],
    garbage: ["\u0000\u0001\u0002garbage", /line 1 .* must begin with one of: p/],
    "not UTF-8": [Buffer.from([0x70, 0xff, 0xfe]).toString(), /not UTF-8/],
    "a line cut short": [
      "p, root, *, produce\np, root",
      /line 2 .* has 1 fields after the rule type, but the model requires 3/,
    ],
    "half an action": ["p, root, *, produce\np, root, *, cons", /unknown action "cons"/],
    "an unknown action": [
      "p, root, *, delete\n",
      /unknown action "delete"; expected one of produce/,
    ],
    "a star for an action": ["p, root, *, *\n", /unknown action/],
    "a field too many": ["p, root, *, produce, allow\n", /has 4 fields/],
    "an empty subject": ["p, , *, produce\n", /empty/],
    "a role that the model does not know": ["g, alice, root\n", /must begin with one of:/],
    "a look-alike": ["p, r\u043eot, *, produce\n", /printable ASCII/],
    "quotes around commas": ['p, "root, x", produce\n', /has 2 fields/],
  };
  for (const [name, [policy, says]] of Object.entries(bad)) {
    test(`${name} is rejected with a message on one line`, async () => {
      const error = await parsePolicy(DEFAULT_MODEL, policy).then(
        () => assert.fail("was accepted"),
        (caught: unknown) => ProglogError.from(caught),
      );
      assert.equal(error.code, "CONFIGURATION");
      assert.match(error.message, says);
      assert.match(error.message, /^[ -~\u2026]+$/);
    });
  }

  const models: Readonly<Record<string, string>> = {
    "an empty model": "",
    "a model of garbage": "garbage",
    "a model without a matcher": DEFAULT_MODEL.slice(0, DEFAULT_MODEL.indexOf("[matchers]")),
    "a matcher that does not parse": `${DEFAULT_MODEL.trimEnd()} && (`,
    "a matcher that calls an unknown function": `${DEFAULT_MODEL.trimEnd()} && lacks(r.sub)`,
    "a request of two parts": DEFAULT_MODEL.replace("r = sub, obj, act", "r = sub, act"),
  };
  for (const [name, model] of Object.entries(models)) {
    test(`${name} is rejected`, async () => {
      await assert.rejects(parsePolicy(model, BOOK_POLICY), { code: "CONFIGURATION" });
    });
  }

  test("a line with a broken pattern is found, wherever it is in the file", async () => {
    const model = DEFAULT_MODEL.replace("r.sub == p.sub", "regexMatch(r.sub, p.sub)");
    const lines = Array.from({ length: 100 }, (_, at) => `p, user${at}, *, produce\n`).join("");
    await assert.doesNotReject(parsePolicy(model, lines));
    const error = { code: "CONFIGURATION", message: /cannot be evaluated.*team/ };
    await assert.rejects(parsePolicy(model, `${lines}p, (team, *, produce`), error);
  });

  test("random text is rejected, or allows no more than its lines say", async () => {
    const word = fc.constantFrom(
      "p",
      "g",
      "root",
      "*",
      "produce",
      "consume",
      ",",
      " ",
      "\n",
      "#",
      "x",
      "\0",
      '"',
    );
    await fc.assert(
      fc.asyncProperty(fc.array(word, { maxLength: 40, size: "max" }), async (words) => {
        const text = words.join("");
        const policy = await parsePolicy(DEFAULT_MODEL, text).catch((caught: unknown) => {
          assert.equal(ProglogError.from(caught).code, "CONFIGURATION");
        });
        for (const action of ACTIONS) {
          if (policy?.allows("root", "*", action) !== true) continue;
          const line = new RegExp(`^\\s*p *, *root *, *\\* *, *${action} *$`, "m");
          assert.match(text, line);
        }
      }),
      { numRuns: 200 },
    );
  });

  test("thousands of lines are read, indexed and tried in many turns of the event loop", async () => {
    const count = limits.policyLinesMax;
    const text = Array.from({ length: count }, (_, at) => `p, user-${at}, *, produce`).join("\n");
    const model = await parseModel(DEFAULT_MODEL);
    const lines = await inManyTurns(parseLines(text, model));
    const fields = lines.map((line) => line.fields);
    await inManyTurns(LineIndex.build(fields, model));
    const enforcer = await PolicyEnforcer.load(model, lines);
    await inManyTurns(enforcer.tryAll(["root", "*", "produce"]));
  });

  test("decisions of the previous version are made in advance for the next one", async () => {
    const before = await parsePolicy(DEFAULT_MODEL, "p, alice, *, produce");
    assert.equal(before.allows("alice", "*", "produce"), true);
    const after = await parsePolicy(DEFAULT_MODEL, "p, root, *, produce", before);
    assert.deepEqual([...after.decided], [["alice", "*", "produce"]]);
    assert.equal(after.allows("alice", "*", "produce"), false);
  });
});

/**
 * Fails unless other work gets a turn of the event loop between two slices of the longest policy.
 */
async function inManyTurns<T>(work: Promise<T>): Promise<T> {
  let turns = 0;
  let isOver = false;
  const turn = (): void => {
    turns += 1;
    if (!isOver) setImmediate(turn);
  };
  setImmediate(turn);
  const result = await work;
  isOver = true;
  const slices = limits.policyLinesMax / limits.policyLinesPerTurn;
  assert.ok(turns >= slices - 1, `${turns} turns for ${slices} slices`);
  return result;
}
