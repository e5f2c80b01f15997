import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { Timeouts } from "./timeouts.ts";

/** Returns a function that lets time pass. */
function stopClock(t: TestContext): (ms: number) => void {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  return (ms) => {
    nowMs += ms;
    t.mock.timers.tick(ms);
  };
}

test("requests share a signal only if it comes neither early nor much too late", (t) => {
  const pass = stopClock(t);
  const timeouts = new Timeouts();
  const first = timeouts.join(30_000);
  pass(100);
  assert.equal(timeouts.join(30_000), first);
  pass(1);
  const later = timeouts.join(30_000);
  const short = timeouts.join(10);
  const aborted = (): boolean[] => [first, later, short].map(({ signal }) => signal.aborted);
  pass(10);
  assert.deepEqual(aborted(), [false, false, true]);
  first.leave();
  pass(29_989);
  assert.deepEqual(aborted(), [true, false, true]);
  assert.equal(timeouts.join(10).signal.aborted, false);
});

test("the timer ends with the last answer, and the next request has its whole time", (t) => {
  const pass = stopClock(t);
  const timeouts = new Timeouts();
  const first = timeouts.join(10);
  first.leave();
  pass(1_000);
  assert.equal(timeouts.join(10), first);
  pass(9);
  assert.equal(first.signal.aborted, false);
  pass(1);
  assert.equal((first.signal.reason as Error).name, "TimeoutError");
});
