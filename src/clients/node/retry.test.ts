import assert from "node:assert/strict";
import { test } from "node:test";

import { ProglogError } from "#base";
import {
  Backoff,
  DEFAULT_RETRY,
  RetryBudget,
  retrying,
  FOLLOW_RETRY,
  retryPolicyOf,
} from "./retry.ts";

test("if a pause ends after the deadline, the call fails with the error of its last attempt", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const refused = new ProglogError("UNAVAILABLE", "the connection was refused");
  const attempt = t.mock.fn(() => {
    setTimeout(() => (nowMs = 60_000), 0);
    return Promise.reject(refused);
  });
  const options = { policy: DEFAULT_RETRY, budget: new RetryBudget(), deadline: { atMs: 10_000 } };
  await assert.rejects(retrying({ ...options, isRepeatable: () => true }, attempt), refused);
  assert.equal(attempt.mock.callCount(), 1);
});

test("a partial retry option keeps the other defaults", () => {
  assert.deepEqual(retryPolicyOf({ attemptsMax: 30, delayMsMin: undefined }, DEFAULT_RETRY), {
    attemptsMax: 30,
    delayMsMin: 50,
    delayMsMax: 2_000,
  });
  assert.deepEqual(retryPolicyOf({ delayMsMin: 5_000 }, FOLLOW_RETRY), {
    attemptsMax: 60,
    delayMsMin: 5_000,
    delayMsMax: 5_000,
  });
  assert.throws(() => retryPolicyOf({ delayMsMax: Number.NaN }, DEFAULT_RETRY), /retry.delayMsMax/);
});

test("the end of a token counts as progress, not as an attempt", () => {
  const ended = new ProglogError("UNAVAILABLE", "", { details: { reason: "token-ended" } });
  const broken = new ProglogError("UNAVAILABLE", "");
  const backoff = new Backoff({ ...DEFAULT_RETRY, attemptsMax: 2 });
  const areLast = [broken, ended, ended, broken, broken].map((error) => backoff.failed(error));
  assert.deepEqual(areLast, [false, false, false, false, true]);
});
