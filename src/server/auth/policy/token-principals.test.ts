import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { PRINCIPALS } from "../../../../test/support/principals.ts";
import { DEFAULT_MODEL } from "./default-model.ts";
import { parsePolicy } from "./policy.ts";

const ROLE_MODEL = DEFAULT_MODEL.replace(
  "[policy_effect]",
  "[role_definition]\ng = _, _\n[policy_effect]",
).replace("r.sub == p.sub", "g(r.sub, p.sub)");

function withMatcher(matcher: string): string {
  return DEFAULT_MODEL.replace(/m = .*/, `m = ${matcher}`);
}

describe("the principals of tokens in a policy", () => {
  test("a line allows exactly the principal that it names, directly or through a role", async () => {
    for (const principal of PRINCIPALS) {
      const direct = await parsePolicy(DEFAULT_MODEL, `p, ${principal}, orders, produce`);
      const byRole = await parsePolicy(
        ROLE_MODEL,
        `p, writers, orders, produce\ng, ${principal}, writers`,
      );
      const others = [principal.slice(0, -1), `${principal}x`, "jwt:*", "*", "jwt:auth0", "abc"];
      for (const policy of [direct, byRole]) {
        const allowed = [...PRINCIPALS, ...others].filter((subject) =>
          policy.allows(subject, "orders", "produce"),
        );
        assert.deepEqual(allowed, [principal]);
      }
    }
  });

  test("quotes separate parentheses that would join two fields", async () => {
    const policy = await parsePolicy(ROLE_MODEL, 'p, "b)", orders, produce\ng, "jwt:(a", "b)"');
    assert.equal(policy.allows("jwt:(a", "orders", "produce"), true);
    await assert.rejects(parsePolicy(ROLE_MODEL, "g, jwt:(a, b)"), /has 1 fields/);
  });

  test("a backslash escapes in a regular expression, and is rejected in a rule for eval", async () => {
    const model = DEFAULT_MODEL.replace("r.sub == p.sub", "regexMatch(r.sub, p.sub)");
    const policy = await parsePolicy(model, String.raw`p, ^jwt:auth0\|abc$, orders, produce`);
    assert.equal(policy.allows("jwt:auth0|abc", "orders", "produce"), true);
    assert.equal(policy.allows("abc", "orders", "produce"), false);
    const rules = DEFAULT_MODEL.replace("r.sub == p.sub", "eval(p.sub)");
    await assert.rejects(
      parsePolicy(rules, String.raw`p, r.sub == 'a\b', orders, produce`),
      /has a backslash in a rule for eval/,
    );
  });

  test("a line is reported unless a token with this prefix can match it", async () => {
    const wrong = ["auth0|abc", "jwt:shop:*", "jwt:", `${PRINCIPALS.at(-1)}x`, "jwt:it's"];
    const names = [...wrong, ...PRINCIPALS];
    const text = names.map((name) => `p, ${name}, orders, produce`).join("\n");
    for (const model of [DEFAULT_MODEL, ROLE_MODEL]) {
      const policy = await parsePolicy(model, text);
      const found = await policy.unmatchedLines("default", "jwt:");
      assert.deepEqual(
        found.map(({ line }) => names[line - 1]),
        wrong,
      );
      assert.match(found[0]?.reason ?? "", /the principal of a token begins with "jwt:"$/);
      assert.match(found[1]?.reason ?? "", /use keyMatch/);
      const linesWith = async (prefix?: string) =>
        (await policy.unmatchedLines("default", prefix)).map(({ line }) => names[line - 1]);
      assert.ok((await linesWith()).includes("jwt:auth0|abc"));
      assert.ok(!(await linesWith("")).includes("auth0|abc"));
    }
  });

  const patterns: readonly (readonly [condition: string, subject: string])[] = [
    ["keyMatch(r.obj, r.sub + '-*')", "*"],
    ["keyMatch(r.obj, r.sub.toLowerCase() + '-*')", "S*"],
    ["globMatch(r.obj, (r.sub) + '-*')", "{shop,x}"],
    ["regexMatch(r.obj, '^' + r.sub + '-')", "jwt:auth0|shop"],
    ["regexMatch(r.obj, '^' + r.sub + '-')", "...."],
    ["regexMatch(r.obj, '^' + r.sub + '-')", "jwt:("],
    ["keyMatch2(r.obj, r.sub + '-.*')", "jwt:a|shop"],
  ];
  for (const [condition, subject] of patterns) {
    test(`${subject} is not a pattern in ${condition}`, async () => {
      const policies = [
        await parsePolicy(withMatcher(`${condition} && r.act == p.act`), "p, any, any, produce"),
        await parsePolicy(
          withMatcher("eval(p.sub) && r.act == p.act"),
          `p, ${condition}, any, produce`,
        ),
      ];
      for (const policy of policies) {
        assert.equal(policy.allows("shop", "shop-orders", "produce"), true);
        assert.equal(policy.allows(subject, "shop-orders", "produce"), false);
      }
    });
  }

  test("a principal that is unsafe in a pattern keeps the lines that name it", async () => {
    const model = withMatcher(
      "(keyMatch(r.obj, r.sub + '-*') || keyMatch(r.sub, p.sub) && r.obj == p.obj) && r.act == p.act",
    );
    const policy = await parsePolicy(model, "p, jwt:auth0|*, orders, produce");
    assert.equal(policy.allows("jwt:auth0|abc", "orders", "produce"), true);
  });
});
