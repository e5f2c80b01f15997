import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { silentObserver } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { KafkaLogin, OAUTHBEARER } from "./login.ts";
import type { Authentication } from "./login.ts";
import { FETCH, SASL_AUTHENTICATE, SASL_HANDSHAKE } from "./messages/index.ts";

test("each step of a login restarts its timeout, and a repeated step does not", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const challenge = { response: new Uint8Array(0) };
  const authentication = {
    certified: () => undefined,
    mechanisms: () => ["SCRAM-SHA-256"],
    begin: () => ({ next: () => Promise.resolve(challenge) }),
  } as unknown as Authentication;
  const options = { gate: undefined, authentication, observer: silentObserver };
  const login = new KafkaLogin(new Socket(), options, () => undefined);
  const choose = (): unknown => login.choose("SCRAM-SHA-256", 1);
  const spentMs: number[] = [];
  for (const step of [choose, choose, () => login.authenticate(new Uint8Array(0))]) {
    nowMs += 1_000;
    await step();
    spentMs.push(baseLimits.loginTimeoutMs - login.remainingMs);
  }
  assert.deepEqual(spentMs, [0, 1_000, 0]);
});

test("after its token has ended, a connection may only re-authenticate", async () => {
  const exchanges: { isValid: boolean }[] = [];
  const authentication = {
    certified: () => undefined,
    named: () => ({ subject: "ann" }),
    mechanisms: () => [OAUTHBEARER],
    begin: () => {
      const exchange = {
        isValid: true,
        isCurrent: () => exchange.isValid,
        next: () => Promise.resolve({ response: new Uint8Array(0), user: "ann" }),
      };
      exchanges.push(exchange);
      return exchange;
    },
  } as unknown as Authentication;
  const options = { gate: undefined, authentication, observer: silentObserver };
  const login = new KafkaLogin(new Socket(), options, () => undefined);
  const all = [FETCH.key, SASL_HANDSHAKE.key, SASL_AUTHENTICATE.key];
  const served = () => all.filter((key) => login.endBefore(key) === undefined);
  login.choose(OAUTHBEARER, 1);
  for (let count = 0; count < 2; count++) {
    await login.authenticate(new Uint8Array(0));
    assert.deepEqual(served(), all);
    for (const exchange of exchanges) exchange.isValid = false;
    assert.deepEqual(served(), [SASL_HANDSHAKE.key]);
    login.choose(OAUTHBEARER, 1);
    assert.deepEqual(served(), [SASL_AUTHENTICATE.key]);
  }
});
