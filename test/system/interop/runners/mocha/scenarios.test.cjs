const sinon = require("sinon");
const { FAKE_NOW_MS, lazyParts, underFakeTimers } = require("../scenarios.cjs");

// Without `nextTick`, which Node's own streams call.
const toFake = Object.keys(sinon.timers).concat("hrtime");
const fake = {
  install: () => sinon.useFakeTimers({ now: FAKE_NOW_MS, toFake }),
  count: () => sinon.clock.countTimers(),
};

afterEach(() => sinon.restore());

for (const when of ["before the import", "before the start", "after the start"]) {
  it(`fake timers ${when}`, () => underFakeTimers(require, fake, when));
}

it("the parts that are loaded later", () => lazyParts(require));
