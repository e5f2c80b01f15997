import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DEFAULT_MODEL } from "./default-model.ts";
import { parsePolicy } from "./policy.ts";

const withDeny = (matcher: string): string =>
  DEFAULT_MODEL.replace("p = sub, obj, act", "p = sub, obj, act, eft")
    .replace(/e = .*/, "e = some(where (p.eft == allow)) && !some(where (p.eft == deny))")
    .replace(/m = .*/, `m = ${matcher}`);
const withRoles = (matcher: string): string =>
  DEFAULT_MODEL.replace(
    "[policy_effect]",
    "[role_definition]\ng = _, _\ng2 = _, _\n[policy_effect]",
  ).replace(/m = .*/, `m = ${matcher}`);
const byName = "r.sub == p.sub && r.obj == p.obj && r.act == p.act";

/** A model, its lines, and the expected reports: the line number and a part of the reason. */
const cases: readonly (readonly [string, string, string, readonly [number, RegExp][]])[] = [
  [
    "the book's model",
    DEFAULT_MODEL,
    "# ours\np, root, *, produce\np, root, default, consume\n\np, root, orders, produce\np, root, my orders, produce\np, *, *, consume\np, CN=a, *, consume",
    [
      [6, /"my orders" is not a valid topic name/],
      [7, /"\*" is not a valid client name: specify a name, or use keyMatch/],
      [8, /"CN=a" is not a valid client name/],
    ],
  ],
  [
    "a star where lines can deny and names are compared",
    withDeny(byName),
    "p, root, *, produce, allow\np, root, default, produce, allow",
    [
      [
        1,
        /"\*" is not a valid topic name.*is not a wildcard in this matcher: specify a topic, such as default/,
      ],
    ],
  ],
  [
    "patterns",
    withDeny("keyMatch(r.sub, p.sub) && keyMatch(r.obj, p.obj) && regexMatch(r.act, p.act)"),
    "p, *, *, (produce)|(consume), allow\np, a*, def*, write, deny\np, a, log/*, produce, allow",
    [[2, /there is no action "write"; expected one of produce, consume/]],
  ],
  [
    "roles of clients and logs",
    withRoles("g(r.sub, p.sub) && g2(r.obj, p.obj) && r.act == p.act"),
    "p, team:*, all, produce\np, *, all, consume\np, a, some:thing, consume\ng, a, team:*\ng2, default, public\ng2, public, all",
    [
      [2, /"\*" is not a valid client name/],
      [3, /"some:thing" is not a valid topic name/],
    ],
  ],
  [
    "a superuser in the matcher",
    DEFAULT_MODEL.replace(byName, `(${byName}) || r.sub == "root"`),
    "p, a, *, produce\np, a, other/x, produce",
    [[2, /"other\/x" is not a valid topic name/]],
  ],
  [
    "one of several ways to match",
    DEFAULT_MODEL.replace(
      byName,
      `${byName} || r.sub == p.sub && r.act == p.act && p.obj == "any"`,
    ),
    "p, a, any, produce",
    [],
  ],
  [
    "rules in the policy",
    DEFAULT_MODEL.replace("r.sub == p.sub", "eval(p.sub)"),
    "p, r.sub == 'a' || r.sub == 'b', *, produce\np, r.sub == 'a', x y, produce",
    [[2, /"x y" is not a valid topic name/]],
  ],
];

describe("lines that no request can match", () => {
  for (const [name, model, policy, expected] of cases) {
    test(name, async () => {
      const parsed = await parsePolicy(model, policy);
      const found = await parsed.unmatchedLines("default");
      assert.deepEqual(
        found.map(({ line }) => line),
        expected.map(([line]) => line),
      );
      for (const [at, [, reason]] of expected.entries()) {
        assert.match(found[at]?.reason ?? "", reason);
      }
    });
  }
});
