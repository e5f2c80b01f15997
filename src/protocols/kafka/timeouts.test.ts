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

test("a timer without requests aborts nothing, and the next request has its whole time", (t) => {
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

test("consecutive requests share a timer, and each times out at its own deadline", (t) => {
  const pass = stopClock(t);
  const started = t.mock.method(globalThis, "setTimeout");
  const timeouts = new Timeouts();
  for (let n = 0; n < 5; n++) {
    timeouts.join(10).leave();
    pass(1);
  }
  const { signal } = timeouts.join(10);
  assert.equal(started.mock.callCount(), 1);
  pass(5);
  pass(4);
  assert.equal(signal.aborted, false);
  pass(1);
  assert.equal(signal.aborted, true);

  timeouts.join(30_000).leave();
  const shorter = timeouts.join(10);
  pass(10);
  assert.equal(shorter.signal.aborted, true);
});

test("no timer outlives the requests of a closed connection, or those of a replaced timeout", (t) => {
  stopClock(t);
  const started = t.mock.method(globalThis, "setTimeout");
  const cleared = t.mock.method(globalThis, "clearTimeout");
  const running = (): number =>
    started.mock.calls.filter(({ result }) =>
      cleared.mock.calls.every((call) => call.arguments[0] !== result),
    ).length;
  const timeouts = new Timeouts();
  const replaced = timeouts.join(30_000);
  timeouts.join(10).leave();
  assert.equal(running(), 2);
  replaced.leave();
  assert.equal(running(), 1);
  timeouts.close();
  assert.equal(running(), 0);
});

test("a request with a shorter timeout replaces the running timer", (t) => {
  stopClock(t);
  const started = t.mock.method(globalThis, "setTimeout").mock;
  const cleared = t.mock.method(globalThis, "clearTimeout").mock;
  const timeouts = new Timeouts();
  timeouts.join(30_000).leave();
  timeouts.join(10);
  assert.equal(started.callCount(), 2);
  assert.equal(cleared.calls.at(-1)?.arguments[0], started.calls[0]?.result);
});
