import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "#base";
import { Ticker } from "./ticker.ts";

/** A clock that tests advance. A due timer is called once, late if the time has passed it. */
class ManualClock implements Clock {
  time = 0;
  timersSet = 0;
  readonly #due: { at: number; run: () => void }[] = [];

  now(): number {
    return this.time;
  }

  monotonic(): number {
    return this.time;
  }

  after(ms: number, run: () => void): () => void {
    this.timersSet += 1;
    const entry = { at: this.time + ms, run };
    this.#due.push(entry);
    return () => {
      const at = this.#due.indexOf(entry);
      if (at >= 0) this.#due.splice(at, 1);
    };
  }

  /** Runs one turn of the event loop: the due timers, but not those that they set. */
  advanceTo(time: number): void {
    this.time = time;
    const due = this.#due.filter(({ at }) => at <= time);
    for (const entry of due) this.#due.splice(this.#due.indexOf(entry), 1);
    for (const { run } of due) run();
  }
}

interface Ticking {
  readonly clock: ManualClock;
  readonly ticker: Ticker;
  /** Clock times at which actions were run. */
  readonly done: number[];
  /** Number of ticks so far. */
  readonly ticks: () => number;
  /** Makes another action due after this many ticks. */
  readonly soon: (ticks: number) => void;
}

/** An action that is due again after each `every` ticks. */
function ticking(every: number): Ticking {
  const clock = new ManualClock();
  let ticks = 0;
  let dueAt = every;
  const done: number[] = [];
  const ticker = new Ticker(clock, 10, {
    ticksUntilDue: () => Math.max(1, dueAt - ticks),
    pass: (count) => {
      assert.ok(ticks + count < dueAt, "what is due is not passed over");
      ticks += count;
    },
    expire: (count) => {
      ticks += count;
      for (; dueAt <= ticks; dueAt += every) done.push(clock.time);
    },
  });
  return { clock, ticker, done, ticks: () => ticks, soon: (count) => (dueAt = ticks + count) };
}

test("small delays of timers do not add up", () => {
  const { clock, done, ticks, ticker } = ticking(1);
  for (let time = 1; time <= 1_003; time += 3) clock.advanceTo(time);
  assert.deepEqual([done.length, ticks()], [100, 100]);
  ticker.stop();
  clock.advanceTo(5_000);
  assert.equal(ticks(), 100);
});

test("no timer fires while nothing is due", () => {
  const { clock, done, ticks } = ticking(20);
  for (let time = 1; time <= 1_000; time++) clock.advanceTo(time);
  assert.deepEqual(done, [200, 400, 600, 800, 1_000]);
  assert.deepEqual([ticks(), clock.timersSet], [100, 6]);
});

test("an input is processed at the current time, and can make an action due earlier", () => {
  const { clock, ticker, done, ticks, soon } = ticking(100);
  clock.advanceTo(555);
  assert.equal(ticks(), 0);
  ticker.sync();
  assert.equal(ticks(), 55);
  soon(3);
  ticker.arm();
  clock.advanceTo(579);
  assert.deepEqual(done, []);
  clock.advanceTo(580);
  assert.deepEqual([done, ticks()], [[580], 58]);
});

test("after a pause, sockets are read first, due actions run once, and the missed time is skipped", () => {
  const { clock, ticker, done, ticks } = ticking(2);
  clock.advanceTo(20);
  clock.advanceTo(5_000);
  assert.deepEqual(done, [20], "sockets are read first");
  // The input from the sockets is in time: the due actions have not run yet.
  ticker.sync();
  assert.equal(ticks(), 3);
  clock.advanceTo(5_000);
  assert.deepEqual([done, ticks()], [[20, 5_000], 4]);
  clock.advanceTo(5_019);
  assert.equal(ticks(), 4);
  clock.advanceTo(5_020);
  assert.deepEqual([done, ticks()], [[20, 5_000, 5_020], 6]);
});
