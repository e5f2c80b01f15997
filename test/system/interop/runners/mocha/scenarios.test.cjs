const sinon = require("sinon");
const { FAKE_NOW_MS, lazyParts, underFakeTimers } = require("../scenarios.cjs");

// Without `nextTick`, which Node's own streams call.
const all = Object.keys(sinon.timers).concat("hrtime");
const faking = (toFake) => ({
  install: () => sinon.useFakeTimers({ now: FAKE_NOW_MS, toFake }),
  count: () => sinon.clock.countTimers(),
  // Node's `fetch` then never resolves, with any server.
  stopsFetch: toFake.includes("queueMicrotask"),
});

afterEach(() => sinon.restore());

for (const when of ["before the import", "before the start", "after the start"]) {
  it(`fake timers ${when}`, () => underFakeTimers(require, faking(all), when));
}

it("fake timers under which fetch works", () => {
  const fake = faking(all.filter((name) => name !== "queueMicrotask"));
  return underFakeTimers(require, fake, "before the start");
});

it("the parts that are loaded later", () => lazyParts(require));
