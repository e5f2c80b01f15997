import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultClientId } from "./client-id.ts";
import { connect } from "./connect.ts";

test("the default client id names the program", () => {
  for (const [script, clientId] of [
    ["/srv/billing/nightly-report.mjs", "nightly-report"],
    ["/srv/billing/dist/index.js", "billing"],
    ["C:\\apps\\shop\\src\\main.ts", "shop"],
    ["/app/server.js", "server"],
    ["", "node"],
  ]) {
    assert.equal(defaultClientId(script), clientId);
  }
});

test("a client id must be a string of limited length", () => {
  for (const clientId of [7 as unknown as string, "x".repeat(256)]) {
    assert.throws(() => connect("127.0.0.1:1", { clientId }), { code: "INVALID_ARGUMENT" });
  }
});
