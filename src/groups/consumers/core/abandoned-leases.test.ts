import assert from "node:assert/strict";
import { test } from "node:test";
import { applyResult, restartLease } from "./results.ts";
import { Fixture, POLL } from "./testing/fixture.ts";

for (const [delayMs, heldMs] of [
  [700, 700],
  [10 * POLL.leaseMs, POLL.leaseMs],
] as const) {
  test(`a last extension of ${delayMs} ms holds the key for ${heldMs} ms, and never counts as a crash`, () => {
    const fixture = new Fixture("key");
    fixture.records.keys = [1, 1];
    for (let shutdowns = 0; shutdowns < 10; shutdowns++) {
      const [{ token, attempt } = assert.fail()] = fixture.lease({ runRecords: 1 });
      assert.equal(attempt, 1);
      applyResult(fixture.group, { lease: token, offset: 0, outcome: "extend", delayMs }, POLL);
      restartLease(fixture.group, token, fixture.core.context.nowMs + 1);
      fixture.pass(heldMs - 1);
      assert.deepEqual([fixture.lease(), fixture.group.leaseCount], [[], 1]);
      fixture.pass(1);
    }
    assert.equal(fixture.group.partitions[0]?.lanes.get(1)?.from, 0);
  });
}
