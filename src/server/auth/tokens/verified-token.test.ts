import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeClock } from "../../../cluster/replica/testing/harness.ts";
import * as limits from "../limits.ts";
import type { CheckedClaims } from "./claims.ts";
import { VerifiedToken } from "./verified-token.ts";

const HOUR_MS = 3_600_000;

function tokenForAnHour() {
  const clock = new FakeClock();
  const scope = { clock, keys: new Set(["key"]), watched: new Set<VerifiedToken>() };
  const claims = { subject: "a", expiresAtMs: clock.now() + HOUR_MS, key: { fingerprint: "key" } };
  const token = new VerifiedToken(claims as CheckedClaims, scope);
  return { clock, scope, token, watches: () => [scope.watched.size, clock.timerCount] };
}

test("a token is watched exactly while it has listeners", () => {
  const { token, watches } = tokenForAnHour();
  const listener = (): void => assert.fail();
  for (let round = 0; round < 2; round++) {
    const first = token.onEnd(listener);
    const second = token.onEnd(listener);
    first();
    assert.deepEqual(watches(), [1, 1]);
    second();
    assert.deepEqual(watches(), [0, 0]);
  }
});

test("a token ends once, and stays ended if its key returns", (t) => {
  const { clock, scope, token, watches } = tokenForAnHour();
  const early = t.mock.fn();
  token.onEnd(early);
  scope.keys.clear();
  assert.deepEqual([token.isCurrent(), token.isCurrent(), watches()], [false, false, [0, 0]]);
  scope.keys.add("key");
  assert.equal(token.isCurrent(), false);
  const late = t.mock.fn();
  token.onEnd(late);
  assert.equal(late.mock.callCount(), 0);
  clock.advance(0);
  assert.deepEqual([early.mock.callCount(), late.mock.callCount()], [1, 1]);
});

test("a token's listeners notice a jump of the system's time", (t) => {
  const { clock, token } = tokenForAnHour();
  const listener = t.mock.fn();
  token.onEnd(listener);
  clock.advance(limits.keysRefreshMs);
  t.mock.method(clock, "now", () => clock.ms + HOUR_MS);
  assert.equal(listener.mock.callCount(), 0);
  clock.advance(limits.keysRefreshMs);
  assert.equal(listener.mock.callCount(), 1);
});
