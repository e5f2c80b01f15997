import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { type Clock, Deferred, limits, ProglogError, type TokenOptions } from "#base";
import { tokenSourceOf, type TokenSupply } from "./token-source.ts";

const NOW_S = 1_800_000_000;
const INVALID = new ProglogError("UNAUTHENTICATED", "no such key", {
  details: { reason: "token-invalid" },
  notAppended: true,
});
const ENDED = new ProglogError("UNAVAILABLE", "ended", { details: { reason: "token-ended" } });

let tokenCount = 0;

function jwt(claims: object = { exp: NOW_S + 3_600 }): string {
  const parts = [{ alg: "ES256" }, { ...claims, jti: ++tokenCount }, "signature"];
  return parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
}

function rig(token: TokenOptions["token"], file?: TokenSupply) {
  let elapsedMs = 0;
  const timers = new Set<{ atMs: number; callback: () => void }>();
  const clock: Clock = {
    now: () => 1_000 * NOW_S + elapsedMs,
    monotonic: () => elapsedMs,
    after(ms, callback) {
      const timer = { atMs: elapsedMs + ms, callback };
      timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  const seen = { asked: 0, warnings: [] as string[] };
  const counted = typeof token === "function" ? () => (seen.asked++, token()) : token;
  const warnings = { once: (text: string) => void seen.warnings.push(text) };
  const source = tokenSourceOf({ token: counted }, { warnings, clock }, file) ?? assert.fail();
  const pass = (ms: number): void => {
    elapsedMs += ms;
    for (const timer of timers) {
      if (timer.atMs <= elapsedMs && timers.delete(timer)) timer.callback();
    }
  };
  /** Makes a call, and lets a renewal in the background finish. */
  const call = async (error?: ProglogError) => {
    const own = source.forCall();
    const sent = await own.get();
    await nextTurn();
    if (error === undefined) own.accepted();
    return { sent, error: error && own.failed(error) };
  };
  return { source, seen, timers, pass, call };
}

test("concurrent calls share one renewal, which leaves no timer", async () => {
  const { call, seen, timers } = rig(() => Promise.resolve(jwt()));
  const calls = await Promise.all([call(), call(), call()]);
  assert.equal(new Set(calls.map(({ sent }) => sent)).size, 1);
  assert.deepEqual([seen.asked, timers.size], [1, 0]);
});

for (const [name, claims, renewedAfterS] of [
  ["an exact clock", { iat: NOW_S, exp: NOW_S + 600 }, 300],
  ["a cached token", { iat: NOW_S - 500, exp: NOW_S + 100 }, 50],
  ["a clock that is a day ahead", { iat: NOW_S - 86_400, exp: NOW_S - 85_800 }, 300],
  ["a clock that is a day behind", { iat: NOW_S + 86_400, exp: NOW_S + 87_000 }, 300],
  ["no iat", { exp: NOW_S + 600 }, 300],
  ["no iat and a clock that is ahead", { exp: NOW_S - 600 }, 30],
  ["no exp", {}, 30],
] as const) {
  test(`with ${name}, a token is renewed in the background after ${renewedAfterS} s`, async () => {
    const { call, seen, pass } = rig(() => jwt(claims));
    const { sent } = await call();
    pass(1_000 * renewedAfterS - 1);
    await call();
    assert.equal(seen.asked, 1);
    pass(1);
    assert.equal((await call()).sent, sent);
    assert.notEqual((await call()).sent, sent);
    assert.equal(seen.asked, 2);
  });
}

test("after an idle period, a call waits for a new token instead of sending the expired one", async () => {
  const { call, pass } = rig(() => jwt());
  const { sent } = await call();
  pass(3_600_000);
  assert.notEqual((await call()).sent, sent);
});

test("a function that returns the same token is not called for every call", async () => {
  const token = jwt({ exp: NOW_S + 64 });
  const { call, seen, pass } = rig(() => token);
  for (let step = 0; step < 640; step++) {
    await call();
    pass(100);
  }
  assert.ok(seen.asked >= 5 && seen.asked <= 8, String(seen.asked));
});

test("a file is reread after its maximum age", async () => {
  const next = jwt();
  const { source, call, pass } = rig(undefined, {
    name: "the file",
    first: jwt(),
    fetch: () => `${next}\n`,
    ageMsMax: 60_000,
  });
  pass(60_000);
  await call();
  assert.equal(source.latest, next);
});

test("while the function fails, the old token is used until it is rejected", async () => {
  const token = jwt();
  let isDown = false;
  const { source, call, seen, pass } = rig(() => {
    if (isDown) throw Object.assign(new Error(`cannot exchange ${token}`), { request: { token } });
    return seen.asked === 1 ? token : jwt();
  });
  await call();
  isDown = true;
  pass(3_600_000);
  assert.equal((await call()).sent, token);
  assert.match(seen.warnings.join(), /the token function failed: cannot exchange \[token\]$/);
  await call(ENDED);
  const error = (await call().catch((caught: unknown) => caught)) as ProglogError;
  assert.deepEqual(
    [error.retryable, error.notAppended, error.details],
    [true, true, { reason: "token-unavailable" }],
  );
  assert.doesNotMatch(inspect([error, source], { depth: null, showHidden: true }), /eyJ/);
  const { asked } = seen;
  await assert.rejects(call());
  assert.equal(seen.asked, asked, "the function gets a pause");
  isDown = false;
  pass(limits.tokenPauseMsMax);
  assert.notEqual((await call()).sent, token);
});

test("a function that hangs fails the calls, and its late token is used", async () => {
  const late = new Deferred<string>();
  const { call, seen, pass } = rig(() => late.promise);
  const waiting = call();
  await nextTurn();
  pass(limits.tokenTimeoutMs);
  await assert.rejects(waiting, { code: "UNAVAILABLE", message: /did not return within 10 s/ });
  const token = jwt();
  late.resolve(token);
  await nextTurn();
  assert.deepEqual([(await call()).sent, seen.asked], [token, 1]);
});

test("a rejected token is replaced once, however many calls had sent it", async () => {
  const { source, call, seen } = rig(() => jwt());
  const straggler = source.forCall();
  await straggler.get();
  const { sent, error } = await call(INVALID);
  assert.deepEqual([error?.code, error?.notAppended], ["UNAVAILABLE", true]);
  const replacement = (await call()).sent;
  assert.notEqual(replacement, sent);
  assert.equal(straggler.failed(INVALID).retryable, true);
  assert.deepEqual([(await call()).sent, seen.asked], [replacement, 2]);
});

const SAME = jwt();
for (const [name, supply] of [
  ["the same token", () => SAME],
  ["new tokens that are all invalid", () => jwt()],
] as const) {
  test(`with ${name}, a client that never worked fails after one replacement`, async () => {
    const { call, seen } = rig(supply);
    assert.equal((await call(INVALID)).error?.retryable, true);
    assert.equal((await call(INVALID)).error, INVALID);
    assert.equal(seen.asked, 2);
  });

  test(`with ${name}, a client that has worked retries for a limited time`, async () => {
    const { call, seen, pass } = rig(supply);
    await call();
    for (let ms = 0; ms < limits.tokenPatienceMs; ms += 100) {
      assert.equal((await call(INVALID)).error?.retryable, true);
      pass(100);
    }
    assert.equal((await call(INVALID)).error, INVALID);
    assert.ok(seen.asked < 40, String(seen.asked));
    // An accepted call ends the series.
    await call();
    assert.equal((await call(INVALID)).error?.retryable, true);
  });
}

test("a replacement that only an idle stream has used gets its own patience", async () => {
  const { source, call, pass } = rig(() => jwt());
  await call(ENDED);
  await source.forCall().get();
  pass(10 * limits.tokenPatienceMs);
  assert.equal((await call(INVALID)).error?.retryable, true);
});

test("a rejected token that works again needs no renewal, and resets the pause", async () => {
  const { call, seen, pass } = rig(() => SAME);
  await call();
  for (let count = 0; count < 5; count++) {
    await call(INVALID);
    pass(limits.tokenPauseMsMax);
  }
  await call();
  const askedAfter = async (ms: number): Promise<number> => {
    const { asked } = seen;
    pass(ms);
    await call();
    return seen.asked - asked;
  };
  assert.equal(await askedAfter(limits.tokenPauseMsMax), 0);
  assert.deepEqual([await askedAfter(3_600_000), await askedAfter(limits.tokenPauseMsMin)], [1, 1]);
});

test("a rejection resets the pause that fruitless renewals have lengthened", async () => {
  const { call, seen, pass } = rig(() => SAME);
  for (let count = 0; count < 5; count++) {
    await call();
    pass(3_600_000);
  }
  await call(ENDED);
  const { asked } = seen;
  await call(INVALID);
  pass(limits.tokenPauseMsMin);
  await call();
  assert.equal(seen.asked, asked + 2);
});

test("a late token does not replace a newer one", async () => {
  const late = new Deferred<string>();
  const { call, seen, pass } = rig((): string | Promise<string> =>
    seen.asked === 1 ? late.promise : SAME,
  );
  const waiting = call();
  await nextTurn();
  pass(limits.tokenTimeoutMs);
  await assert.rejects(waiting);
  pass(limits.tokenPauseMsMax);
  await call();
  late.resolve(jwt());
  await nextTurn();
  assert.equal((await call()).sent, SAME);
});

test("a fixed token's rejection is final", async () => {
  const { call } = rig(jwt());
  await call();
  assert.equal((await call(ENDED)).error, ENDED);
  assert.equal((await call(INVALID)).error, INVALID);
});

test("unusable values are rejected without quoting them", async () => {
  for (const value of ["", `Bearer ${SAME}`, `${SAME}\n${SAME}`, { token: SAME }, null]) {
    const isDiscreet = (error: unknown) => !/eyJ/.test(inspect(error));
    assert.throws(() => rig(value as string), { code: "CONFIGURATION" });
    assert.throws(() => rig(value as string), isDiscreet);
    await assert.rejects(rig(() => value as string).call(), isDiscreet);
  }
});
