const { FAKE_NOW_MS, lazyParts, underFakeTimers } = require("../scenarios.cjs");

afterEach(() => jest.useRealTimers());

test("the parts that are loaded later", () => lazyParts(require));

describe.each([{ now: FAKE_NOW_MS }, { legacyFakeTimers: true }])("fake timers %j", (config) => {
  const fake = { install: () => jest.useFakeTimers(config), count: () => jest.getTimerCount() };
  test.each(["before the import", "before the start", "after the start"])("%s", (when) => {
    if (when === "before the import") jest.resetModules();
    return underFakeTimers(require, fake, when);
  });
});

test("a spy on Date.now", () => {
  jest.resetModules();
  const fake = {
    install: () => jest.spyOn(Date, "now").mockReturnValue(FAKE_NOW_MS),
    count: () => 0,
  };
  return underFakeTimers(require, fake, "before the import");
});
