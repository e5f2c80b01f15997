/**
 * The models in Casbin's documentation: each decides like Casbin with the same two files, or is
 * rejected.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { newEnforcer } from "casbin";
import type { Enforcer } from "casbin";
import fc from "fast-check";
import { ACTIONS, parsePolicy } from "./policy.ts";

const ALLOW_ONLY = "some(where (p.eft == allow))";
const DENY_OVERRIDE = "!some(where (p.eft == deny))";
const ALLOW_AND_DENY = `${ALLOW_ONLY} && ${DENY_OVERRIDE}`;
const PRIORITY = "priority(p.eft) || deny";
const SUBJECT_PRIORITY = "subjectPriority(p.eft) || deny";
const EQUAL = "r.sub == p.sub && r.obj == p.obj && r.act == p.act";
const ROLES = "g(r.sub, p.sub) && r.obj == p.obj && r.act == p.act";

interface ModelParts {
  readonly request?: string;
  readonly fields?: string;
  /** Role definitions, and other sections between the policy and its effect. */
  readonly more?: string;
  readonly effect?: string;
  readonly matcher?: string;
}

function modelOf({ request, fields, more, effect, matcher }: ModelParts): string {
  return `[request_definition]
r = ${request ?? "sub, obj, act"}
[policy_definition]
p = ${fields ?? "sub, obj, act"}
${more ?? ""}
[policy_effect]
e = ${effect ?? ALLOW_ONLY}
[matchers]
m = ${matcher ?? EQUAL}
`;
}

const G = "[role_definition]\ng = _, _";
const SUBJECTS = ["alice", "bob", "carol", "team-a", "writers", "staff", "10.1.2.3", "*"];
const OBJECTS = ["default", "*", "audit", "logs/audit", "journals"];

describe("policies and Casbin", () => {
  const made: { folder: string } = { folder: "" };
  before(() => {
    made.folder = mkdtempSync(join(tmpdir(), "proglog-policy-"));
  });
  after(() => rmSync(made.folder, { recursive: true }));

  /** Casbin itself, which reads the files with its own parser. */
  function casbinWith(model: string, policy: string): Promise<Enforcer> {
    const paths = ["model.conf", "policy.csv"].map((name) => join(made.folder, name));
    const [modelFile = "", policyFile = ""] = paths;
    writeFileSync(modelFile, model);
    writeFileSync(policyFile, policy);
    return newEnforcer(modelFile, policyFile);
  }

  /** Compares every decision with Casbin's, and returns the allowed requests. */
  async function compare(model: string, policy: string): Promise<string[]> {
    const ours = await parsePolicy(model, policy);
    const casbin = await casbinWith(model, policy);
    const allowed: string[] = [];
    for (const subject of SUBJECTS) {
      for (const object of OBJECTS) {
        for (const action of ACTIONS) {
          const request = `${subject} ${object} ${action}`;
          const isAllowed = ours.allows(subject, object, action);
          assert.equal(isAllowed, casbin.enforceSync(subject, object, action), request);
          if (isAllowed) allowed.push(request);
        }
      }
    }
    return allowed;
  }

  const alike: Readonly<
    Record<string, readonly [model: ModelParts, policy: string, allowed: string, denied: string]>
  > = {
    "access list": [
      {},
      "p, alice, default, produce",
      "alice default produce",
      "bob default produce",
    ],
    "access list with a superuser": [
      { matcher: `${EQUAL} || r.sub == "carol"` },
      "p, alice, default, produce",
      "carol audit administer",
      "bob default produce",
    ],
    "fields in another order, with other names": [
      {
        request: "who, log, what",
        fields: "what, log, who",
        matcher: "r.who == p.who && r.log == p.log && r.what == p.what",
      },
      "p, produce, default, alice",
      "alice default produce",
      "bob default produce",
    ],
    "lists in the matcher": [
      { matcher: `${EQUAL} || r.sub in ('carol', 'staff')` },
      "p, alice, default, produce",
      "carol audit consume",
      "bob default produce",
    ],
    roles: [
      { more: G, matcher: ROLES },
      "p, staff, default, consume\ng, writers, staff\ng, alice, writers",
      "alice default consume",
      "bob default consume",
    ],
    "roles of resources": [
      { more: `${G}\ng2 = _, _`, matcher: "g(r.sub, p.sub) && g2(r.obj, p.obj) && r.act == p.act" },
      "p, writers, all-logs, produce\ng, alice, writers\ng2, audit, all-logs",
      "alice audit produce",
      "alice default produce",
    ],
    "roles in a domain that the policy names": [
      {
        fields: "sub, dom, act",
        more: "[role_definition]\ng = _, _, _",
        matcher: "g(r.sub, p.sub, r.obj) && r.obj == p.dom && r.act == p.act",
      },
      "p, writers, audit, produce\np, writers, default, produce\ng, alice, writers, audit",
      "alice audit produce",
      "alice default produce",
    ],
    "paths and regular expressions": [
      { matcher: "r.sub == p.sub && keyMatch(r.obj, p.obj) && regexMatch(r.act, p.act)" },
      "p, alice, logs/*, ^(produce|consume)$\np, bob, *, consume",
      "bob default consume",
      "alice default consume",
    ],
    "paths with placeholders": [
      {
        matcher:
          "r.sub == p.sub && (keyMatch2(r.obj, p.obj) || keyMatch3(r.obj, p.obj)) && r.act == p.act",
      },
      "p, alice, logs/:name, produce\np, bob, logs/{name}, produce",
      "bob logs/audit produce",
      "bob default produce",
    ],
    globs: [
      { matcher: "globMatch(r.sub, p.sub) && globMatch(r.obj, p.obj) && r.act == p.act" },
      "p, team-*, *, produce",
      "team-a default produce",
      "team-a logs/audit produce",
    ],
    "rules in the policy": [
      { fields: "rule, obj, act", matcher: "eval(p.rule) && r.obj == p.obj && r.act == p.act" },
      "p, r.sub == 'alice' || keyMatch(r.sub, 'team-*'), default, produce",
      "team-a default produce",
      "bob default produce",
    ],
    "methods of text": [
      { matcher: EQUAL.replace("r.obj == p.obj", "r.obj.startsWith(p.obj)") },
      "p, alice, logs/, produce",
      "alice logs/audit produce",
      "alice default produce",
    ],
    "deny-override": [
      { fields: "sub, obj, act, eft", more: G, effect: DENY_OVERRIDE, matcher: ROLES },
      "p, writers, default, produce, deny\ng, alice, writers",
      "bob default administer",
      "alice default produce",
    ],
    "allow and deny": [
      { fields: "sub, obj, act, eft", more: G, effect: ALLOW_AND_DENY, matcher: ROLES },
      "p, writers, default, produce, allow\np, alice, *, produce, allow\np, alice, default, produce, deny\ng, alice, writers\ng, bob, writers",
      "bob default produce",
      "alice default produce",
    ],
    "an effect in the policy that the model ignores": [
      { fields: "sub, obj, act, eft" },
      "p, alice, default, produce, allow\np, alice, default, produce, deny\np, bob, default, produce, deny",
      "alice default produce",
      "bob default produce",
    ],
    "priority by the order of lines": [
      { fields: "sub, obj, act, eft", more: G, effect: PRIORITY, matcher: ROLES },
      "p, alice, default, produce, deny\np, writers, default, produce, allow\np, bob, default, produce, deny\ng, alice, writers\ng, bob, writers",
      "bob default produce",
      "alice default produce",
    ],
    "priority by a number": [
      { fields: "priority, sub, obj, act, eft", more: G, effect: PRIORITY, matcher: ROLES },
      "p, 10, writers, default, produce, deny\np, 9, alice, default, produce, allow\np, 100, writers, default, consume, allow\np, 20, writers, default, consume, deny\ng, alice, writers",
      "alice default produce",
      "alice default consume",
    ],
    "priority by role": [
      { fields: "sub, obj, act, eft", more: G, effect: SUBJECT_PRIORITY, matcher: ROLES },
      "p, staff, default, produce, allow\np, writers, default, produce, deny\np, alice, default, produce, allow\ng, writers, staff\ng, alice, writers\ng, bob, writers",
      "alice default produce",
      "bob default produce",
    ],
    "several policy types, of which only the first is evaluated": [
      {
        more: `p2 = sub, act\n${G}`,
        matcher: `${ROLES}\nm2 = g(r.sub, p2.sub) && r.act == p2.act`,
      },
      "p, writers, default, produce\np2, bob, consume\ng, alice, writers",
      "alice default produce",
      "bob default consume",
    ],
  };
  for (const [name, [parts, policy, allowed, denied]] of Object.entries(alike)) {
    test(`decides like Casbin: ${name}`, async () => {
      const all = await compare(modelOf(parts), policy);
      assert.ok(all.includes(allowed), `${allowed} is allowed`);
      assert.ok(!all.includes(denied), `${denied} is denied`);
    });
  }

  const line = "p, alice, default, produce";
  const withEffect = {
    fields: "sub, obj, act, eft",
    more: G,
    effect: ALLOW_AND_DENY,
    matcher: ROLES,
  };
  const bySubject = { ...withEffect, effect: SUBJECT_PRIORITY };
  const refused: Readonly<Record<string, readonly [ModelParts, policy: string, says: RegExp]>> = {
    "without users": [
      { request: "obj, act", fields: "obj, act", matcher: "r.obj == p.obj" },
      "p, default, produce",
      /request has 2 parts, but must have 3/,
    ],
    "roles with domains in the request": [
      { request: "sub, dom, obj, act", fields: "sub, dom, obj, act" },
      "p, alice, x, default, produce",
      /request has 4 parts, but must have 3/,
    ],
    addresses: [
      { matcher: "ipMatch(r.sub, p.sub) && r.obj == p.obj" },
      "p, 10.0.0.0/8, default, produce",
      /not an IP address/,
    ],
    "functions of the program": [
      { matcher: `${EQUAL} && !isBlocked(r.sub)` },
      line,
      /matcher calls "isBlocked"/,
    ],
    "functions of the program, in a rule": [
      { fields: "rule, obj, act", matcher: "eval(p.rule) && r.obj == p.obj" },
      "p, !isBlocked(r.sub), default, produce",
      /line 1 .* calls "isBlocked"/,
    ],
    "attributes of the request": [
      { matcher: `${EQUAL} && r.sub != r.obj.Owner` },
      line,
      /matcher reads "r.obj.Owner", but .* are plain strings without attributes/,
    ],
    "attributes of the request, in a rule": [
      { fields: "rule, obj, act", matcher: "eval(p.rule) && r.obj == p.obj" },
      "p, r.sub.Age > 18, default, produce",
      /line 1 .* reads "r.sub.Age"/,
    ],
    "roles with conditions": [
      { more: "[role_definition]\ng = _, _, (_, _)", matcher: ROLES },
      line,
      /role definition g has 4 fields/,
    ],
    constraints: [
      { more: `${G}\n[constraint_definition]\nc = sod("a", "b")` },
      line,
      /constraint_definition/,
    ],
    "an effect that Casbin does not know": [
      { effect: "some(where (p.eft == deny))" },
      line,
      /unsupported effect/,
    ],
    "priority by role without roles": [
      { ...bySubject, more: "", matcher: EQUAL },
      `${line}, allow`,
      /requires a role definition/,
    ],
    "priority by role, and a subject without a role": [
      bySubject,
      `${line}, deny\np, bob, default, produce, allow\ng, alice, writers`,
      /"bob" is not part of the role hierarchy/,
    ],
    "a priority that is no number": [
      { ...withEffect, fields: "priority, sub, obj, act, eft", effect: PRIORITY },
      "p, high, alice, default, produce, allow",
      /priority "high", which is not an integer/,
    ],
    "a misspelt deny": [
      withEffect,
      `${line}, Deny`,
      /unknown effect "Deny"; expected one of allow, deny/,
    ],
    "a line without its effect": [
      withEffect,
      line,
      /has 3 fields after the rule type, but the model requires 4/,
    ],
    "a deny for a star that is a name": [
      withEffect,
      `${line}, allow\np, alice, *, produce, deny`,
      /line 2 .* does not deny anything/,
    ],
    "a deny for every subject, where it is a name": [
      withEffect,
      "p, *, default, produce, deny",
      /line 1 .* does not deny anything/,
    ],
    "a deny that is never evaluated": [
      { ...withEffect, more: `p2 = sub, eft\n${G}` },
      `${line}, allow\np2, alice, deny`,
      /line 2 .* only rules of type p /,
    ],
    "a placeholder that Casbin never finishes": [
      { matcher: "r.sub == p.sub && keyMatch2(r.obj, p.obj)" },
      "p, alice, logs/:, produce",
      /incomplete placeholder/,
    ],
    "the same in the matcher": [
      { matcher: "keyMatch4(r.obj, 'logs/{name') && r.sub == p.sub" },
      line,
      /incomplete placeholder/,
    ],
  };
  for (const [name, [parts, policy, says]] of Object.entries(refused)) {
    test(`rejected: ${name}`, async () => {
      const error = { code: "CONFIGURATION", message: says };
      await assert.rejects(parsePolicy(modelOf(parts), policy), error);
    });
  }

  test("an unpaired parenthesis is an ordinary character", async () => {
    const policy = await parsePolicy(
      modelOf({ more: G, matcher: ROLES }),
      "p, ops :), default, produce\ng, alice, ops :)",
    );
    assert.equal(policy.allows("alice", "default", "produce"), true);
  });

  test("decides like Casbin: random lines with each effect", async () => {
    const name = fc.constantFrom("alice", "bob", "carol", "writers", "staff");
    const fields = fc.record({
      priority: fc.integer({ min: -3, max: 120 }),
      subject: name,
      object: fc.constantFrom("default", "audit", "journals"),
      action: fc.constantFrom(...ACTIONS),
      effect: fc.constantFrom("allow", "deny"),
    });
    const models = [ALLOW_ONLY, DENY_OVERRIDE, ALLOW_AND_DENY, PRIORITY, SUBJECT_PRIORITY];
    const chain = "g, alice, writers\ng, bob, writers\ng, carol, staff\ng, writers, staff";
    await fc.assert(
      fc.asyncProperty(
        fc.constantFrom(...models),
        fc.boolean(),
        fc.array(fields, { minLength: 1, maxLength: 40, size: "max" }),
        async (effect, hasPriority, lines) => {
          const first = hasPriority && effect !== SUBJECT_PRIORITY ? "priority, " : "";
          const model = modelOf({
            fields: `${first}sub, obj, act, eft`,
            more: G,
            effect,
            matcher: ROLES,
          });
          const policy = lines.map(({ priority, subject, object, action, effect: eft }) => {
            const start = first === "" ? "p" : `p, ${priority}`;
            return `${start}, ${subject}, ${object}, ${action}, ${eft}`;
          });
          await compare(model, `${policy.join("\n")}\n${chain}`);
        },
      ),
      { numRuns: 50 },
    );
  });

  test("decides like Casbin: random lines with matchers that select lines in different ways", async () => {
    const matchers = [
      EQUAL,
      `r.sub == "carol" || (${EQUAL})`,
      `(${ROLES}) || (r.obj == p.obj && keyMatch(r.sub, p.sub))`,
      "keyMatch(r.sub, p.sub) && keyMatch(r.obj, p.obj) && r.act == p.act",
      "g(r.sub, p.sub) && keyMatch(r.obj, p.obj) && (r.act == p.act || r.sub == p.obj)",
      "r.act == p.act && (r.sub == p.sub) && r.obj != p.obj",
      `r.sub == "alice" != "bob" && r.obj == p.obj`,
      "r.sub == p.sub && r.obj in ('default', 'audit')",
      "!(r.sub == p.sub) && r.act == p.act",
    ];
    const line = fc.tuple(
      fc.constantFrom("alice", "bob", "carol", "writers", "staff", "team-*", "*", "a*"),
      fc.constantFrom("default", "audit", "*", "logs/*", "journals"),
      fc.constantFrom(...ACTIONS),
      fc.constantFrom("allow", "deny"),
    );
    const roles = "g, alice, writers\ng, writers, staff\ng, staff, alice\ng, bob, *";
    await fc.assert(
      fc.asyncProperty(
        fc.constantFrom(...matchers),
        fc.constantFrom(ALLOW_ONLY, DENY_OVERRIDE, ALLOW_AND_DENY, PRIORITY),
        fc.array(line, { minLength: 1, maxLength: 20, size: "max" }),
        async (matcher, effect, lines) => {
          const model = modelOf({ fields: "sub, obj, act, eft", more: G, effect, matcher });
          const text = lines.map((fields) => `p, ${fields.join(", ")}`).join("\n");
          await compare(model, `${text}\n${roles}`);
        },
      ),
      { numRuns: 150 },
    );
  });
});
