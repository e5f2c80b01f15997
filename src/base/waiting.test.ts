import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { describe, test } from "node:test";
import { onAbort } from "./abort.ts";
import { type Clock, systemClock } from "./clock.ts";
import { AssertionError } from "./assert.ts";
import { ProglogError } from "./errors.ts";
import { backoffMs, detach, pause, sleep, within } from "./waiting.ts";

function clockWith(timers: Set<() => void>): Clock {
  const after = (_ms: number, callback: () => void): (() => void) => {
    timers.add(callback);
    return () => void timers.delete(callback);
  };
  return { ...systemClock, after };
}

describe("sleep", () => {
  for (const end of ["its timer", "an abort", "an earlier abort"]) {
    test(`ends by ${end}, and leaves no timer and no listener`, async () => {
      const timers = new Set<() => void>();
      const stop = new AbortController();
      if (end === "an earlier abort") stop.abort();
      const slept = sleep(clockWith(timers), 1_000, stop.signal);
      if (end === "its timer") for (const timer of timers) timer();
      else stop.abort();
      await slept;
      assert.deepEqual([timers.size, getEventListeners(stop.signal, "abort").length], [0, 0]);
    });
  }
});

test("a wait for work ends with the work or with its time, and leaves no timer", async () => {
  const timers = new Set<() => void>();
  const clock = clockWith(timers);
  const late = within(clock, 1_000, new Promise(() => undefined));
  for (const timer of timers) timer();
  timers.clear();
  assert.equal(await late, undefined);
  assert.equal(await within(clock, 1_000, Promise.resolve(7)), 7);
  await assert.rejects(within(clock, 1_000, Promise.reject(new Error("failed"))), /failed/);
  await Promise.resolve();
  assert.equal(timers.size, 0);
});

test("a pause rejects with the code that fits the reason of the abort", async () => {
  await assert.rejects(pause(60_000, AbortSignal.abort()), { code: "CANCELLED" });
  await assert.rejects(pause(60_000, AbortSignal.timeout(1)), { code: "DEADLINE_EXCEEDED" });
});

test("the subscribers of a signal share one listener, and are called in order", () => {
  const stop = new AbortController();
  const called: number[] = [];
  const releases = [0, 1, 2].map((n) => onAbort(stop.signal, () => called.push(n)));
  assert.equal(getEventListeners(stop.signal, "abort").length, 1);
  releases[1]?.();
  stop.abort();
  assert.deepEqual(called, [0, 2]);
});

test("a backoff doubles from its minimum to its maximum", () => {
  const delays = [0, 1, 2, 3, 4, 5_000].map((failures) => backoffMs(failures, 100, 500));
  assert.deepEqual(delays, [100, 100, 200, 400, 500, 500]);
  assert.equal(backoffMs(5_000, 0, 500), 0);
});

test("detached work ends quietly with a ProglogError, and leaves a bug unhandled", async (t) => {
  /** The promise whose rejection the process would see. */
  const outcomeOf = (error: Error): Promise<unknown> | undefined => {
    const work = Promise.reject(error);
    const { mock } = t.mock.method(work, "catch");
    detach(work);
    return mock.calls[0]?.result ?? assert.fail("the work has no handler");
  };
  await outcomeOf(new ProglogError("UNKNOWN_LOG", "there is no topic"));
  for (const bug of [new AssertionError("broken"), new TypeError("undefined")]) {
    await assert.rejects(async () => outcomeOf(bug), bug);
  }
});
