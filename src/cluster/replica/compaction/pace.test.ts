import assert from "node:assert/strict";
import { test } from "node:test";
import { BackgroundLoop, type Clock } from "#base";
import { TopicTable } from "#storage/log";
import { Pace } from "./pace.ts";

/** A pace whose waits take no real time. */
function paced(bytesPerSecond = 0) {
  const state = { ms: 0, sleptMs: 0, nextOffset: 0, topics: new TopicTable() };
  const clock: Clock = {
    now: () => state.ms,
    monotonic: () => state.ms,
    after: (ms, callback) => {
      state.ms += ms;
      state.sleptMs += ms;
      queueMicrotask(callback);
      return () => undefined;
    },
  };
  const limits = { stepBytes: 100, loopShare: 0.2, bytesPerSecond };
  const loop = new BackgroundLoop({
    name: "test",
    clock,
    schedule: queueMicrotask,
    step: () => Infinity,
  });
  return { state, pace: new Pace({ clock, log: state, limits }, loop) };
}

test("work rests for four times its duration while clients append, and not otherwise", async () => {
  for (const appends of [0, 1]) {
    const { state, pace } = paced();
    function* work(): Generator<number, void> {
      for (let ms = 0; ms < 1_000; ms++) {
        state.ms += 1;
        state.nextOffset += appends;
        yield 10;
      }
    }
    let steps = 0;
    for (const running = work(); !pace.advance(running); steps++) await pace.pause();
    assert.equal(steps, 100);
    assert.equal(Math.round(state.sleptMs / 1_000), 4 * appends);
  }
});

test("copying keeps to its rate, and a long rest before it is no credit", async () => {
  const { state, pace } = paced(10_000);
  await pace.copy(100);
  state.ms += 60_000;
  for (let count = 0; count < 200; count++) await pace.copy(100);
  // The first call need not wait, and 50 ms may be caught up.
  assert.equal(state.sleptMs, 199 * 10 - 50);
});
