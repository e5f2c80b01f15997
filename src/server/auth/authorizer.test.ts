import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { describe, test } from "node:test";
import { ProglogError } from "#base";
import { AuthorizedCaller, Authorizer } from "./authorizer.ts";
import type { Identity } from "./identity.ts";
import { DEFAULT_MODEL } from "./policy/default-model.ts";
import { parsePolicy } from "./policy/policy.ts";

const PRODUCE = ["produce"] as const;
const USE = ["produce", "consume"] as const;
const MONITOR = ["monitor", "administer"] as const;

/** The default model with lines that deny, and with `*` for every subject and every log. */
const DENY_MODEL = DEFAULT_MODEL.replace("p = sub, obj, act", "p = sub, obj, act, eft")
  .replace("e = some(where (p.eft == allow))", "$& && !some(where (p.eft == deny))")
  .replace("r.sub == p.sub && r.obj == p.obj", "keyMatch(r.sub, p.sub) && keyMatch(r.obj, p.obj)");

/** A policy that the test can replace. */
async function changing(lines: string, model = DEFAULT_MODEL) {
  const policy = {
    version: 1,
    onChange: () => () => undefined,
    value: await parsePolicy(model, lines),
    become: async (next: string): Promise<void> => {
      policy.value = await parsePolicy(model, next);
      policy.version += 1;
    },
  };
  return policy;
}

const client = (subject: string): Identity => ({ kind: "client", subject });
const peer: Identity = { kind: "peer", subject: "node:a", name: "a" };
const unidentified: Identity = {
  kind: "unidentified",
  subject: "unidentified?",
  reason: "two names",
};

describe("authorizer", () => {
  test("a new version of the policy leads to new decisions", async () => {
    const policy = await changing("p, root, *, produce\np, one, default, produce");
    const root = new AuthorizedCaller(client("root"), "peer:1", policy);
    const one = new AuthorizedCaller(client("one"), "peer:1", policy);
    assert.equal(root.rejection(PRODUCE, "default"), undefined);
    assert.equal(one.rejection(PRODUCE, "default"), undefined);
    assert.equal(one.rejection(PRODUCE, "other")?.code, "PERMISSION_DENIED");
    await policy.become("p, one, *, produce");
    assert.equal(root.rejection(PRODUCE, "default")?.message, "root not permitted to produce to *");
    assert.equal(
      root.rejection(USE, "default")?.message,
      "root not permitted to produce or consume to *",
    );
    assert.equal(root.rejection([], "default"), undefined, "no action needs no permission");
    await policy.become("p, root, *, consume");
    assert.equal(root.rejection(USE, "default"), undefined);
  });

  test("backup is granted only by a line that names it", async () => {
    const action = (condition: string, model = DEFAULT_MODEL): string =>
      model.replace("r.act == p.act", condition);
    const keys = action("keyMatch(r.act, p.act)");
    const patterns = action("regexMatch(r.act, p.act)");
    const superuser = action('r.act == p.act || r.sub == "ann"');
    const denying = action("keyMatch(r.act, p.act)", DENY_MODEL);
    const unlessDenied = denying.replace("some(where (p.eft == allow)) && ", "");
    const cases: [model: string, lines: string, isAllowed: boolean][] = [
      [DEFAULT_MODEL, "p, ann, *, backup", true],
      [DEFAULT_MODEL, "p, ann, *, administer\np, ann, *, consume\np, bob, *, backup", false],
      [DEFAULT_MODEL, "p, ann, orders, backup", false],
      [keys, "p, ann, *, *\np, ann, *, back*\np, bob, *, backup", false],
      [keys, "p, ann, *, *\np, ann, *, backup", true],
      [patterns, "p, ann, *, .*\np, ann, *, up\np, ann, *, backup|.*", false],
      [patterns, "p, ann, *, ^(consume|backup)$", true],
      [action('(r.act == p.act || p.act == "*")'), "p, ann, *, *", false],
      [superuser, "p, bob, *, backup", false],
      [denying, "p, *, *, backup, allow", true],
      [denying, "p, *, *, backup, allow\np, ann, *, *, deny", false],
      [unlessDenied, "p, bob, *, backup, deny", false],
      [unlessDenied, "p, ann, *, backup, allow", true],
    ];
    for (const [model, lines, isAllowed] of cases) {
      const ann = new AuthorizedCaller(client("ann"), "peer:1", await changing(lines, model));
      assert.equal(ann.rejection(["backup"], "default") === undefined, isAllowed, lines);
    }
  });

  test("a client without a certificate shares its subject with no certificate", () => {
    const without = new Authorizer({ rules: () => assert.fail() }).callerOf(new PassThrough());
    const named = new AuthorizedCaller(client("anonymous"), "peer:1", undefined);
    assert.deepEqual([without.subject, named.subject], ["anonymous", "CN=anonymous"]);
  });

  test("a line that denies a log is not evaded by a line that allows all", async () => {
    const lines = "p, *, *, produce, allow\np, alice, default, produce, deny";
    const policy = await changing(lines, DENY_MODEL);
    const alice = new AuthorizedCaller(client("alice"), "peer:1", policy);
    const refusal = alice.rejection(PRODUCE, "default");
    assert.equal(refusal?.code, "PERMISSION_DENIED");
    assert.equal(refusal.message, "alice not permitted to produce to default");
    assert.equal(alice.rejection(PRODUCE, "other"), undefined);
    const bob = new AuthorizedCaller(client("bob"), "peer:1", policy);
    assert.equal(bob.rejection(PRODUCE, "default"), undefined);
  });

  test("the same if the model compares the log's name with ==", async () => {
    const model = DENY_MODEL.replace("keyMatch(r.obj, p.obj)", "r.obj == p.obj");
    const lines = "p, *, *, produce, allow\np, alice, default, produce, deny";
    const alice = new AuthorizedCaller(client("alice"), "peer:1", await changing(lines, model));
    assert.equal(alice.rejection(PRODUCE, "default")?.code, "PERMISSION_DENIED");
  });

  test("one allowed action is enough, even if another is denied", async () => {
    const lines = "p, *, *, produce, allow\np, *, *, consume, allow\np, alice, *, produce, deny";
    const policy = await changing(lines, DENY_MODEL);
    const alice = new AuthorizedCaller(client("alice"), "peer:1", policy);
    assert.notEqual(alice.rejection(PRODUCE, "default"), undefined);
    assert.equal(alice.rejection(USE, "default"), undefined);
    await policy.become(`${lines}\np, alice, *, consume, deny`);
    assert.notEqual(alice.rejection(USE, "default"), undefined);
  });

  test("a policy that only denies also denies monitor, unless a line names it", async () => {
    const deniesOnly = DENY_MODEL.replace("some(where (p.eft == allow)) && ", "");
    const lines = "p, bob, *, administer, deny";
    const policy = await changing(lines, deniesOnly);
    const bob = new AuthorizedCaller(client("bob"), "peer:1", policy);
    const alice = new AuthorizedCaller(client("alice"), "peer:1", policy);
    assert.equal(bob.rejection(MONITOR, "default")?.code, "PERMISSION_DENIED");
    assert.equal(alice.rejection(MONITOR, "default"), undefined);
    await policy.become(`${lines}\np, bob, *, monitor, allow`);
    assert.equal(bob.rejection(MONITOR, "default"), undefined);
  });

  test("a client or a role called monitor does not name the action", async () => {
    const deniesOnly = DENY_MODEL.replace("some(where (p.eft == allow)) && ", "");
    const withRoles = deniesOnly
      .replace("[policy_effect]", "[role_definition]\ng = _, _\n\n[policy_effect]")
      .replace("keyMatch(r.sub, p.sub)", "g(r.sub, p.sub)");
    for (const [model, lines] of [
      [deniesOnly, "p, monitor, *, administer, deny"],
      [withRoles, "p, guests, *, administer, deny\ng, monitor, guests"],
    ] as const) {
      const policy = await changing(lines, model);
      const caller = new AuthorizedCaller(client("monitor"), "peer:1", policy);
      assert.equal(caller.rejection(MONITOR, "default")?.code, "PERMISSION_DENIED", lines);
    }
  });

  test("a pattern that excludes a log is not evaded by a request for *", async () => {
    const model = DEFAULT_MODEL.replace("r.obj == p.obj", "regexMatch(r.obj, p.obj)");
    const policy = await changing("p, alice, ^(?!default$), produce", model);
    const alice = new AuthorizedCaller(client("alice"), "peer:1", policy);
    assert.equal(
      alice.rejection(PRODUCE, "default")?.message,
      "alice not permitted to produce to *",
    );
    assert.equal(alice.rejection(PRODUCE, "other"), undefined);
  });

  test("without a policy, every client may do everything, and other callers nothing", () => {
    const refusal = (identity: Identity) =>
      new AuthorizedCaller(identity, "peer:1", undefined).rejection(PRODUCE, "default")?.code;
    assert.equal(refusal(client("anyone")), undefined);
    assert.equal(refusal(peer), "PERMISSION_DENIED");
    assert.equal(refusal(unidentified), "UNAUTHENTICATED");
  });

  test("a client that the policy cannot decide about is denied, without an exception", () => {
    const allows = (): never => {
      throw new ProglogError("CONFIGURATION", "the model cannot be evaluated: /(secret/");
    };
    const value = {
      isAllowOnly: true,
      matchesObjectByPattern: false,
      plainLines: undefined,
      namesMonitor: false,
      namesRead: false,
      deniesByName: () => false,
      allows,
      allowsSomewhere: allows,
      allowsByName: allows,
      namesAction: allows,
      deniesObject: allows,
      deniesSomewhere: allows,
      deniesAnyone: allows,
      decided: [],
      unmatchedLines: () => Promise.resolve([]),
    };
    const policy = { version: 1, onChange: () => () => undefined, value };
    const one = new AuthorizedCaller(client("one"), "peer:1", policy);
    assert.notEqual(one.rejectionEverywhere(USE, "default"), undefined);
    const refusal = one.rejection(USE, "default");
    assert.equal(refusal?.code, "PERMISSION_DENIED");
    assert.equal(
      refusal.message,
      "the ACL could not be evaluated for one: check the server's model and policy files",
    );
  });

  test("a server of the cluster is not a client, even if the policy has a line with its name", async () => {
    const policy = await changing(
      "p, node:a, *, produce\np, a, *, produce\np, unidentified?, *, produce",
    );
    for (const identity of [peer, unidentified]) {
      const caller = new AuthorizedCaller(identity, "peer:1", policy);
      assert.notEqual(caller.rejection(PRODUCE, "default"), undefined);
    }
  });

  test("plaintext is unauthenticated if there is a policy, even if it names anonymous", async () => {
    const policy = await changing("p, anonymous, *, produce");
    const rules = () => ({ clusterName: "c", peerAuthorities: [] });
    const socket = new PassThrough();
    const authorizer = new Authorizer({ rules, policy });
    const caller = authorizer.callerOf(socket);
    assert.equal(authorizer.callerOf(socket), caller);
    const refusal = caller.rejection(PRODUCE, "default");
    assert.equal(refusal?.code, "UNAUTHENTICATED");
    assert.equal(refusal.message, "no transport security being used");
    const withoutPolicy = new Authorizer({ rules }).callerOf(socket);
    const forUsers = withoutPolicy.rejection(PRODUCE, "default");
    assert.equal(forUsers?.code, "UNAUTHENTICATED");
    assert.match(forUsers.message, /--kafka-users-file.* --insecure$/);
  });
});

const matching = (object: string, model = DEFAULT_MODEL): string =>
  model.replace(/r\.obj == p\.obj|keyMatch\(r\.obj, p\.obj\)/, object);
const REGEX = "regexMatch(r.obj, p.obj)";

describe("a permission for some topic", () => {
  const others = Array.from({ length: 3_000 }, (_, n) => `p, other-${n}, topic-${n}, produce`);
  const withRoles = (name: string, model: string): string =>
    model.replace("[policy_effect]", `[role_definition]\n${name} = _, _\n[policy_effect]`);
  const POLICIES: Record<string, readonly [model: string, lines: string]> = {
    "a long policy": [DEFAULT_MODEL, `${others.join("\n")}\np, shop, orders, produce`],
    keyMatch: [matching("keyMatch(r.obj, p.obj)"), "p, shop, shop-*, produce"],
    globMatch: [matching("globMatch(r.obj, p.obj)"), "p, shop, shop-[0-9]?, produce"],
    regexMatch: [matching(REGEX), "p, shop, ^(eu|us)-shop-[0-9]+$, produce"],
    "roles of clients": [
      withRoles("g", matching(REGEX).replace("r.sub == p.sub", "g(r.sub, p.sub)")),
      "p, sellers, ^shop-.+, produce\ng, shop, sellers",
    ],
    "roles of topics": [
      withRoles("g", matching("g(r.obj, p.obj)")),
      "p, shop, sales, produce\ng, orders, sales",
    ],
    "topics with the name of the client": [
      matching("keyMatch(r.obj, r.sub + '-*')"),
      "p, shop, own, produce",
    ],
    "rules in the policy": [
      DEFAULT_MODEL.replace("p = sub, obj", "p = rule").replace(
        /r\.sub == .*p\.obj/,
        "eval(p.rule)",
      ),
      "p, r.sub == 'shop' && regexMatch(r.obj, '^shop-[a-z]+'), produce",
    ],
    "a line that denies the other client everything": [
      DENY_MODEL,
      "p, *, shop-*, produce, allow\np, stranger, *, produce, deny",
    ],
    "a line that denies the other client a wider pattern": [
      matching(REGEX, DENY_MODEL),
      "p, *, ^shop-.+$, produce, allow\np, stranger, ^shop, produce, deny",
    ],
    "a line that denies the start of the pattern": [
      DENY_MODEL,
      "p, shop, shop*, produce, allow\np, shop, shop, produce, deny",
    ],
    "a line that denies one of two alternatives": [
      matching(REGEX, DENY_MODEL),
      "p, shop, ^(billing|orders)$, produce, allow\np, shop, billing, produce, deny",
    ],
    "a line that denies a part of a class": [
      matching(REGEX, DENY_MODEL),
      "p, shop, ^[a-z]+-[0-9]+$, produce, allow\np, shop, ^[a-x], produce, deny",
    ],
    "a matcher that adds to the line": [
      matching("keyMatch(r.obj, p.obj + '.*')"),
      "p, shop, sales, produce",
    ],
    "a pattern where the model has none": [
      DEFAULT_MODEL,
      "p, shop, orders, produce\np, stranger, shop-*, produce",
    ],
    "a line that denies default to all": [
      DENY_MODEL,
      "p, shop, *, produce, allow\np, *, default, produce, deny",
    ],
  };
  for (const [name, [model, lines]] of Object.entries(POLICIES)) {
    test(`is found before the topic exists, and only for its client: ${name}`, async () => {
      const policy = await changing(lines, model);
      const codeOf = (subject: string, action: "produce" | "consume") =>
        new AuthorizedCaller(client(subject), "peer:1", policy).rejectionEverywhere(
          [action],
          "default",
        )?.code;
      assert.equal(codeOf("shop", "produce"), undefined);
      assert.equal(codeOf("shop", "consume"), "PERMISSION_DENIED");
      assert.equal(codeOf("stranger", "produce"), "PERMISSION_DENIED");
    });
  }
});

test("a client without the action for any topic is not told that default is missing", async () => {
  const policy = await changing("p, alice, orders, consume, allow", DENY_MODEL);
  const refusal = new AuthorizedCaller(client("alice"), "peer:1", policy).rejectionEverywhere(
    PRODUCE,
    "default",
  );
  assert.equal(refusal?.message, "alice not permitted to produce to any topic");
});

describe("the lines about one topic", () => {
  const callerOf = async (lines: string, model: string) =>
    new AuthorizedCaller(client("ops"), "peer:1", await changing(lines, model));

  test("allow it by name, or as one of all topics if no line can deny", async () => {
    const onlyDenies = DENY_MODEL.replace("some(where (p.eft == allow)) && ", "");
    for (const [lines, model, expected] of [
      ["p, ops, *, produce", DEFAULT_MODEL, true],
      ["p, ops, _x, produce", DEFAULT_MODEL, true],
      ["p, ops, .*, produce", matching(REGEX), true],
      ["p, ops, ^(?!secret), produce", matching(REGEX), false],
      ["p, ops, _*, produce", matching("keyMatch(r.obj, p.obj)"), false],
      ["p, ops, *, produce, allow", DENY_MODEL, false],
      ["p, ops, _x, produce, allow", DENY_MODEL, true],
      ["p, ops, secret, produce, deny", onlyDenies, false],
    ] as const) {
      const ops = await callerOf(lines, model);
      assert.equal(ops.rejection(PRODUCE, "_x"), undefined, lines);
      assert.equal(ops.isAllowedByName(PRODUCE, "_x"), expected, lines);
    }
  });

  test("deny it in particular, unless the line denies default too", async () => {
    const ops = await callerOf(
      "p, ops, vault-*, produce, deny\np, *, *, consume, deny",
      DENY_MODEL,
    );
    assert.equal(ops.isDeniedFor(PRODUCE, "vault-1"), true);
    assert.equal(ops.isDeniedFor(PRODUCE, "orders"), false);
    assert.equal(ops.isDeniedFor(["consume"], "orders"), false);
  });

  test("are found without the topic or the subject, unless they deny default too", async () => {
    for (const [line, deniesOps, deniesVault] of [
      ["p, ops, vault-*, produce, deny", true, true],
      ["p, ops, orders, produce, deny", true, false],
      ["p, bob, vault-1, produce, deny", false, true],
      ["p, ops, vault-1, consume, deny", false, false],
      ["p, ops, vault-1, produce, allow", false, false],
      ["p, ops, *, produce, deny", false, false],
    ] as const) {
      const policy = await changing(line, DENY_MODEL);
      const ops = new AuthorizedCaller(client("ops"), "peer:1", policy);
      assert.equal(ops.isDeniedSomewhere(PRODUCE), deniesOps, line);
      assert.equal(policy.value.deniesAnyone("vault-1", "produce"), deniesVault, line);
    }
  });
});
