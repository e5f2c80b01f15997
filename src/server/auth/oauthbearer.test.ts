import assert from "node:assert/strict";
import { test } from "node:test";
import { OAuthBearerLogin } from "./oauthbearer.ts";
import { expiredToken } from "./tokens/errors.ts";
import type { VerifiedToken } from "./tokens/verified-token.ts";

const MESSAGE = Buffer.from("n,,\x01auth=Bearer token\x01\x01");

test("a login is current for exactly as long as its token", async () => {
  let isCurrent = true;
  const token = { subject: "ann", expiresAtMs: 5, isCurrent: () => isCurrent } as VerifiedToken;
  const login = new OAuthBearerLogin({ verify: () => token }, "", "");
  assert.equal(login.isCurrent(), false);
  const { user, expiresAtMs } = await login.next(MESSAGE);
  assert.deepEqual([user, expiresAtMs, login.isCurrent()], ["ann", 5, true]);
  isCurrent = false;
  assert.equal(login.isCurrent(), false);
});

test("an expired token ends the exchange at the client's next message", async () => {
  const expired = expiredToken();
  const login = new OAuthBearerLogin({ verify: () => Promise.reject(expired) }, "", "");
  assert.equal((await login.next(MESSAGE)).user, undefined);
  await assert.rejects(login.next(MESSAGE), expired);
  assert.equal(login.isCurrent(), false);
});
