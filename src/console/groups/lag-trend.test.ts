import assert from "node:assert/strict";
import { test } from "node:test";
import { LagTrends } from "./lag-trend.ts";

/** The seconds of the polls, during ten minutes, at which a lag counts as growing. */
function growingAt(lagAt: (second: number) => number): number[] {
  const trends = new LagTrends();
  const seconds = [];
  for (let second = 0; second < 600; second += 2) {
    const group = { kind: "kafka", name: "billing", lagRecords: lagAt(second) } as const;
    trends.add([group], 1_000 * second);
    if (trends.isGrowing(group)) seconds.push(second);
  }
  return seconds;
}

test("a lag that drops with each commit, stays or shrinks is not growing", () => {
  const lags = [(at: number) => at % 5, (at: number) => at % 30, () => 7, (at: number) => 600 - at];
  for (const lagAt of lags) assert.deepEqual(growingAt(lagAt), [], String(lagAt));
});

test("a group that has stopped is noticed after half a minute, until it catches up", () => {
  const seconds = growingAt((at) => (at < 100 ? at : 0));
  assert.deepEqual([seconds[0], seconds.at(-1), seconds.length], [32, 98, 34]);
});

test("a group that is slightly too slow is noticed despite its commits", () => {
  const lags = [
    (at: number) => 100 * at - 95 * (at - (at % 5)),
    (at: number) => 100 * at - 70 * (at - (at % 30)),
  ];
  for (const lagAt of lags) {
    const seconds = growingAt(lagAt);
    assert.equal(seconds.filter((at) => at >= 300).length, 150);
  }
});

test("a burst stops counting within half a minute of its peak, while it drains", () => {
  const seconds = growingAt((at) => Math.max(0, Math.min(100 * (at - 150), 18_000 - 50 * at)));
  assert.ok(seconds.includes(220));
  assert.deepEqual(
    seconds.filter((at) => at > 252),
    [],
  );
});
