import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Clock, ProglogError, seededRandom } from "#base";
import { retrying } from "./retry.ts";

/** A clock whose waits take no time. */
function jumpingClock(waitsMs: number[]): Clock {
  const monotonic = (): number => waitsMs.reduce((sum, ms) => sum + ms, 0);
  const after: Clock["after"] = (ms, callback) => {
    waitsMs.push(ms);
    queueMicrotask(callback);
    return () => undefined;
  };
  return { now: monotonic, monotonic, after };
}

describe("retrying", () => {
  const random = seededRandom(1);
  const down = new ProglogError("UNAVAILABLE", "down");

  test("waits from 0.1 to 30 s, and throws the last error when the time is up", async () => {
    const waitsMs: number[] = [];
    const clock = jumpingClock(waitsMs);
    await assert.rejects(
      retrying(() => Promise.reject(down), { clock, random, giveUpAfterMs: 300_000 }),
      down,
    );
    assert.equal(clock.monotonic(), 300_000);
    const [firstMs = 0] = waitsMs;
    assert.ok(firstMs >= 100 && firstMs <= 200);
    const longMs = waitsMs.slice(9, -1);
    assert.ok(longMs.every((ms) => ms >= 15_000 && ms <= 30_000) && new Set(longMs).size > 1);
  });

  test("returns the first success, and repeats no other error", async () => {
    const options = { clock: jumpingClock([]), random, giveUpAfterMs: 60_000 };
    const failures = [new ProglogError("RESOURCE_EXHAUSTED", "full"), down];
    const call = (): Promise<string> => {
      const failure = failures.pop();
      return failure === undefined ? Promise.resolve("done") : Promise.reject(failure);
    };
    await assert.rejects(retrying(call, options), /full/);
    failures.push(down);
    assert.equal(await retrying(call, options), "done");
  });

  test("a signal ends a wait", async () => {
    const stop = new AbortController();
    const after = (): (() => void) => {
      queueMicrotask(() => stop.abort());
      return () => undefined;
    };
    const options = { clock: { ...jumpingClock([]), after }, random, giveUpAfterMs: Infinity };
    const call = retrying(() => Promise.reject(down), { ...options, signal: stop.signal });
    await assert.rejects(call, { code: "CANCELLED" });
  });
});
