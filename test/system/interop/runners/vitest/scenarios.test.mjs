import { afterEach, test, vi } from "vitest";
import { FAKE_NOW_MS, lazyParts, underFakeTimers } from "../scenarios.cjs";

const load = (name) => import(name);
const fake = {
  install: () => vi.useFakeTimers({ now: FAKE_NOW_MS }),
  count: () => vi.getTimerCount(),
};

afterEach(() => vi.useRealTimers());

test.each(["before the import", "before the start", "after the start"])("fake timers %s", (when) =>
  underFakeTimers(load, fake, when),
);

test("the parts that are loaded later", () => lazyParts(load));
