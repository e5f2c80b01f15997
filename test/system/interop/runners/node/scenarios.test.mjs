import { test } from "node:test";
import { FAKE_NOW_MS, lazyParts, underFakeTimers } from "../scenarios.cjs";

const load = (name) => import(name);

test(`mock timers ${process.env.WHEN}`, (t) => {
  const fake = {
    install: () => t.mock.timers.enable({ now: FAKE_NOW_MS }),
    // There is no count, but the mocked time moves to the last pending timer.
    count: () => {
      t.mock.timers.tick(0);
      try {
        t.mock.timers.runAll();
      } catch {
        // Node 20 throws if no timer is pending.
      }
      return Date.now() - FAKE_NOW_MS;
    },
  };
  return underFakeTimers(load, fake, process.env.WHEN);
});

test("the parts that are loaded later", () => lazyParts(load));
