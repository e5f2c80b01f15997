import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { silentObserver } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { KafkaLogin } from "./login.ts";
import type { Authentication } from "./login.ts";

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
