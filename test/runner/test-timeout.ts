/**
 * Fails a test that hangs, so that its cleanup runs and its process continues with the next test.
 *
 * Node's `--test-timeout` measures elapsed time, which a correct test can exceed on a busy machine, and Node 20 applies
 * it only to whole files. This timeout counts only the time that the event loop has spent waiting since a test last
 * started or ended. A test that never yields is left to the watchdog in `run-files.ts`.
 */
import { beforeEach, type TestContext } from "node:test";

import { MARKS_OF_FILE } from "./reporter.ts";

const CHECK_INTERVAL_MS = 250;

/** Applies a timeout to all tests of this process. Returns a function that sets its length. */
export function timeOutTests(): (timeoutMs: number) => void {
  /** In the order in which they started, so a subtest follows its parent. */
  const running = new Set<TestContext>();
  let timeoutMs = Infinity;
  let waitedMs = 0;
  let idleMs = 0;

  beforeEach((context) => {
    const t = context as TestContext;
    if (MARKS_OF_FILE.some((mark) => mark === t.name)) return;
    running.add(t);
    waitedMs = 0;
    // Node aborts the signal when the test ends.
    t.signal.addEventListener("abort", () => {
      running.delete(t);
      waitedMs = 0;
    });
  });

  setInterval(() => {
    const { idle } = performance.eventLoopUtilization();
    // If this timer is late, the process was stopped or got no CPU time, which does not count as waiting.
    waitedMs += Math.min(idle - idleMs, CHECK_INTERVAL_MS);
    idleMs = idle;
    const newest = [...running].at(-1);
    if (newest !== undefined && waitedMs >= timeoutMs) fail(newest, timeoutMs);
  }, CHECK_INTERVAL_MS).unref();

  return (ms) => void (timeoutMs = ms);
}

/** Node has no call that fails a running test. The `abort` event makes it stop waiting and run the test's hooks. */
function fail(t: TestContext, timeoutMs: number): void {
  t.after(() => {
    throw new Error(`the test timed out after waiting for ${timeoutMs / 1_000} s`);
  });
  t.signal.dispatchEvent(new Event("abort"));
}
