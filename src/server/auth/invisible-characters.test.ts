import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_MODEL } from "./policy/default-model.ts";
import { parsePolicy } from "./policy/policy.ts";
import { Users } from "./users.ts";

const POLICY = "p, root, *, produce";

test("errors in the files of the ACL and of users name an invisible character", async () => {
  await assert.rejects(
    parsePolicy(DEFAULT_MODEL, `${POLICY}\np, ro\u200bot, *, consume`),
    /line 2 .* contains a zero-width space \(U\+200B\)/,
  );
  await assert.rejects(
    parsePolicy(DEFAULT_MODEL.replace("m =", "\u200bm ="), POLICY, undefined, { model: "m.conf" }),
    /m\.conf: .*; line \d+ contains a zero-width space/,
  );
  assert.throws(() => Users.parse("ada\u00a0b", "users"), /line 1 .* contains a no-break space/);
});
