import assert from "node:assert/strict";
import { test } from "node:test";
import { elapsedMs, foregroundClock, systemClock, uncertaintyMs } from "./clock.ts";
import { timerMsMax } from "./limits.ts";

for (const [name, clock] of Object.entries({ systemClock, foregroundClock })) {
  test(`${name} keeps delays in the range that Node accepts without a warning`, (t) => {
    const timers = t.mock.method(globalThis, "setTimeout").mock;
    for (const ms of [-5.9, 7, Infinity]) clock.after(ms, () => undefined)();
    assert.deepEqual(
      timers.calls.map(({ arguments: [, ms] }) => ms),
      [0, 7, timerMsMax],
    );
  });
}

test("on a manual clock only skipped time elapses, and readings are exact", () => {
  const running = { ...systemClock, monotonic: () => 100, skippedMs: () => 5 };
  const manual = { ...running, isManual: true };
  assert.deepEqual([elapsedMs(running), uncertaintyMs(running)], [105, 1]);
  assert.deepEqual([elapsedMs(manual), uncertaintyMs(manual)], [5, 0]);
});
