/** The background jobs of a log survive errors of the disk, but not an assertion. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { AssertionError, BackgroundLoop, silentObserver } from "../../src/base/index.ts";
import { EmbeddedRetention } from "../../src/clients/embedded/retention.ts";
import { CleanupLoop } from "../../src/storage/log/reclaim/cleanup-loop.ts";
import { Scrub } from "../../src/storage/log/repair/scrub.ts";
import { ManualClock } from "./manual-clock.ts";

const options = { clock: new ManualClock(), observer: silentObserver, scrubBytesPerSecond: 1 };
const segments = { active: { end: { index: 1 } }, sealed: [] };
const loopDeps = { options, segments: {}, owners: { guard: () => ({}) } } as never;

/** Each starts a job whose work is `fail`. */
const JOBS: Record<string, (fail: () => Promise<never>) => void> = {
  "a pass of cleanup": (fail) => new CleanupLoop("test", loopDeps, fail).start(),
  "the rewrite of one segment": (fail) => {
    const loop: CleanupLoop = new CleanupLoop("test", loopDeps, () =>
      loop.attempt(fail).then(() => 1),
    );
    loop.start();
  },
  "the scrub": (fail) =>
    Object.assign(new Scrub({ options, segments } as never), {
      step: fail,
    }).start(),
  "the retention of an embedded log": (fail) => {
    const writer = { clock: options.clock, exclusively: fail } as never;
    new EmbeddedRetention(writer, { retentionBytes: 1, retentionMs: 0 }).schedule();
  },
};

for (const [name, start] of Object.entries(JOBS)) {
  test(`${name} continues after an error, and ends its loop with an assertion`, async (t) => {
    const started = t.mock.method(BackgroundLoop.prototype, "start");
    const errors = [new Error("EIO"), new AssertionError("a bug")];
    start(() => Promise.reject(errors.shift() ?? new Error("a third step")));
    const loop = started.mock.calls[0]?.this as BackgroundLoop;
    const ended = assert.rejects(loop.ended, /a bug/);
    for (let steps = 0; steps < 2; steps++) {
      loop.wake();
      await nextTurn();
    }
    loop.stop();
    await ended;
  });
}
