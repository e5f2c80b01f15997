/** A clock for tests in which one short timeout must expire for some calls, but not for others. */
import { after, before, mock as suiteMock, type TestContext } from "node:test";

/** The most time that passes in one turn of the event loop. */
const TURN_MS_MAX = 5;

/**
 * Makes `setTimeout`, `Date` and `performance.now` stand still while the process is stalled, until the test ends. A
 * server in the same process responds within a few turns of the event loop, and so before the timeout on any machine.
 */
export function useSteadyTime(t: TestContext): void {
  t.after(install(t.mock));
}

/** Like `useSteadyTime`, for all tests of a `describe`. Concurrent tests must share one clock. */
export function useSteadyTimeInSuite(): void {
  let stop: (() => void) | undefined;
  before(() => {
    stop = install(suiteMock);
  });
  after(() => {
    stop?.();
  });
}

/** Returns a function that restores the real clock. */
function install(mock: TestContext["mock"]): () => void {
  const realNow = performance.now.bind(performance);
  const realSetTimeout = globalThis.setTimeout;
  let tickedAtMs = Math.ceil(realNow());
  let steadyMs = tickedAtMs;
  let now = (): number => steadyMs;

  mock.timers.enable({ apis: ["Date"], now: Date.now() });
  const mockedNow = mock.method(performance, "now", () => now());
  const ticker = setInterval(() => {
    const realMs = Math.ceil(realNow());
    const stepMs = Math.min(realMs - tickedAtMs, TURN_MS_MAX);
    tickedAtMs = realMs;
    steadyMs += stepMs;
    mock.timers.tick(stepMs);
  }, 1).unref();

  // The result is a real timer, so that `clearTimeout` and `unref` work during and after the test.
  const steadySetTimeout = (run: (...args: unknown[]) => void, ms = 1, ...args: unknown[]) => {
    let dueMs = now() + ms;
    const timer = realSetTimeout(() => {
      if (now() >= dueMs) run(...args);
      else checkAgain();
    }, 1);
    const checkAgain = timer.refresh.bind(timer);
    timer.refresh = () => {
      dueMs = now() + ms;
      return checkAgain();
    };
    return timer;
  };
  const mockedTimeout = mock.method(globalThis, "setTimeout", steadySetTimeout);
  return () => {
    clearInterval(ticker);
    mock.timers.reset();
    mockedNow.mock.restore();
    mockedTimeout.mock.restore();
    // Timers that outlive the test must still fire.
    now = realNow;
  };
}
