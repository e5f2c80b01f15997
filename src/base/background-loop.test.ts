import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BackgroundLoop, type BackgroundLoopOptions } from "./background-loop.ts";
import type { Clock } from "./clock.ts";
import { Deferred } from "./waiting.ts";

/** A loop whose clock the test advances, and whose steps the test ends. */
class Rig {
  readonly loop: BackgroundLoop;
  /** The times at which steps began. */
  readonly begun: number[] = [];
  readonly timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();
  step = new Deferred<number>();
  #nowMs = 0;

  constructor(options: Partial<BackgroundLoopOptions> = {}) {
    const clock: Clock = {
      now: () => this.#nowMs,
      monotonic: () => this.#nowMs,
      after: (ms, callback) => {
        const timer = { atMs: this.#nowMs + ms, callback };
        this.timers.add(timer);
        return () => void this.timers.delete(timer);
      },
    };
    const step = (): Promise<number> => {
      this.begun.push(this.#nowMs);
      return (this.step = new Deferred()).promise;
    };
    this.loop = new BackgroundLoop({ name: "test", clock, step, ...options });
  }

  async pass(ms: number): Promise<void> {
    await nextTurn();
    for (let passedMs = 0; passedMs < ms; passedMs++) {
      this.#nowMs += 1;
      for (const timer of [...this.timers]) {
        if (timer.atMs <= this.#nowMs && this.timers.delete(timer)) timer.callback();
      }
      await nextTurn();
    }
  }

  async endStep(pauseMs: number): Promise<void> {
    this.step.resolve(pauseMs);
    await nextTurn();
  }
}

function isSettled(promise: Promise<unknown>): Promise<boolean> {
  return Promise.race([promise.then(() => true), nextTurn(false)]);
}

test("waits for the first delay, and then for the pause that each step returns", async () => {
  const rig = new Rig();
  await rig.pass(10);
  rig.loop.start(5);
  await rig.pass(20);
  await rig.endStep(3);
  await rig.pass(3);
  await rig.endStep(0);
  await rig.endStep(Infinity);
  assert.deepEqual([rig.begun, rig.timers.size], [[15, 33, 33], 0]);
  rig.loop.start(2);
  await rig.pass(2);
  assert.deepEqual(rig.begun, [15, 33, 33, 35]);
});

test("a timer begins its step at once, unless a caller's step is running", async () => {
  const rig = new Rig();
  const fire = (): void => [...rig.timers].forEach(({ callback }) => callback());
  await rig.loop.run(() => undefined);
  rig.loop.start(5);
  fire();
  assert.equal(rig.begun.length, 1);
  await rig.endStep(5);
  const work = new Deferred<void>();
  void rig.loop.run(() => work.promise);
  fire();
  await nextTurn();
  assert.equal(rig.begun.length, 1);
  work.resolve();
  await nextTurn();
  assert.equal(rig.begun.length, 2);
});

test("a start changes no plan, but is not lost in a step that leaves the loop idle", async () => {
  const rig = new Rig();
  rig.loop.start(5);
  rig.loop.start(1);
  await rig.pass(5);
  rig.loop.start(1);
  await rig.endStep(10);
  await rig.pass(10);
  rig.loop.start(2);
  await rig.endStep(Infinity);
  await rig.pass(2);
  await rig.endStep(Infinity);
  assert.deepEqual([rig.begun, rig.timers.size], [[5, 15, 17], 0]);
});

test("wake-ups before a step share it, and those during a step share the next", async () => {
  const rig = new Rig();
  rig.loop.start(5);
  rig.loop.wake();
  rig.loop.wake();
  assert.deepEqual([rig.begun, rig.loop.isStepping, rig.timers.size], [[], true, 0]);
  await nextTurn();
  await rig.endStep(10);
  assert.deepEqual([rig.begun, rig.loop.isStepping], [[0], false]);
  await rig.pass(10);
  rig.loop.wake();
  rig.loop.wake();
  await rig.pass(1);
  await rig.endStep(10);
  await rig.endStep(10);
  assert.deepEqual(rig.begun, [0, 10, 11]);
});

test("a caller's step runs between two steps of the loop, and its error stops nothing", async () => {
  const rig = new Rig();
  rig.loop.wake();
  await nextTurn();
  const work = new Deferred<void>();
  const step = test.mock.fn(() => work.promise);
  const done = rig.loop.run(step);
  await nextTurn();
  assert.equal(step.mock.callCount(), 0);
  await rig.endStep(0);
  assert.deepEqual([step.mock.callCount(), rig.begun.length], [1, 1]);
  work.reject(new Error("of the caller"));
  await assert.rejects(done, /of the caller/);
  await nextTurn();
  assert.equal(rig.begun.length, 2);
});

test("close waits for the running step and for callers, and no step follows", async () => {
  const rig = new Rig();
  rig.loop.wake();
  await nextTurn();
  rig.loop.wake();
  const work = new Deferred<void>();
  void rig.loop.run(() => work.promise);
  const closed = rig.loop.close();
  assert.deepEqual([rig.loop.signal.aborted, await isSettled(closed)], [true, false]);
  await rig.endStep(1);
  assert.equal(await isSettled(closed), false);
  work.resolve();
  await closed;
  rig.loop.start(1);
  rig.loop.wake();
  await nextTurn();
  assert.deepEqual([rig.begun, rig.timers.size], [[0], 0]);
});

test("the signal stops a loop that is new, waits, or is about to step", async () => {
  await new Rig({ signal: AbortSignal.abort() }).loop.ended;
  for (const afterMs of [5, 0]) {
    const stop = new AbortController();
    const rig = new Rig({ signal: stop.signal });
    rig.loop.start(afterMs);
    stop.abort();
    await rig.loop.ended;
    assert.deepEqual([rig.begun, rig.timers.size], [[], 0]);
  }
});

test("a step that throws stops the loop", async () => {
  const rig = new Rig();
  rig.loop.wake();
  await nextTurn();
  rig.loop.wake();
  rig.step.reject(new Error("a bug"));
  await assert.rejects(rig.loop.ended, /a bug/);
  await rig.pass(1);
  assert.deepEqual([rig.begun, rig.loop.signal.aborted], [[0], true]);
});

test("a step that throws ends the process if the owner does not await the loop", () => {
  const program = `
    const { BackgroundLoop } = await import("${new URL("background-loop.ts", import.meta.url).href}");
    new BackgroundLoop({ step: () => Promise.reject(new Error("a bug")) }).wake();`;
  const flags = ["--import", "tsx", "--input-type=module", "--eval", program];
  const { status, stderr } = spawnSync(process.execPath, flags, { encoding: "utf8" });
  assert.equal(status, 1);
  assert.match(stderr, /Error: a bug/);
});

test("a pause ends after its time, by its signal, by endPauses or by stop", async () => {
  const endings: ((rig: Rig, own: AbortController) => unknown)[] = [
    (rig) => rig.pass(1),
    (_, own) => own.abort(),
    (rig) => rig.loop.endPauses(),
    (rig) => rig.loop.stop(),
  ];
  for (const end of endings) {
    const rig = new Rig();
    const own = new AbortController();
    const paused = rig.loop.pause(5, own.signal);
    await rig.pass(4);
    assert.equal(await isSettled(paused), false);
    await end(rig, own);
    assert.equal(await isSettled(paused), true);
    assert.deepEqual([rig.timers.size, getEventListeners(own.signal, "abort")], [0, []]);
    const isOver = own.signal.aborted || rig.loop.signal.aborted;
    assert.equal(await isSettled(rig.loop.pause(5, own.signal)), isOver);
  }
});

test("a pause of 0 uses `schedule` in place of a timer", async () => {
  const scheduled: (() => void)[] = [];
  const rig = new Rig({ schedule: (callback) => scheduled.push(callback) });
  const paused = rig.loop.pause(0);
  assert.deepEqual([await isSettled(paused), rig.timers.size], [false, 0]);
  scheduled[0]?.();
  assert.equal(await isSettled(paused), true);
});

test("a closed loop leaves no listener on a signal that outlives it", async () => {
  const { signal } = new AbortController();
  await new Rig({ signal }).loop.close();
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("half a million steps with pauses fit into a small heap", () => {
  const program = `
    const { BackgroundLoop } = await import("${new URL("background-loop.ts", import.meta.url).href}");
    const clock = { after: (ms, callback) => (queueMicrotask(callback), () => {}) };
    const { signal } = new AbortController();
    let steps = 0;
    const step = () => loop.pause(1, signal).then(() => (++steps < 500_000 ? steps % 2 : loop.stop()));
    const loop = new BackgroundLoop({ clock, signal, step });
    loop.wake();
    await loop.ended;
    console.log(steps);`;
  const flags = ["--max-old-space-size=24", "--import", "tsx", "--input-type=module", "--eval"];
  const { stdout } = spawnSync(process.execPath, [...flags, program], { encoding: "utf8" });
  assert.equal(stdout, "500000\n");
});
