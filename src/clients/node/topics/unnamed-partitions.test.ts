import assert from "node:assert/strict";
import { test } from "node:test";
import type { Connection } from "../connection/connection.ts";
import * as limits from "../limits.ts";
import type { PartitionCounts } from "./partition-counts.ts";
import { UnnamedPartitions } from "./unnamed-partitions.ts";

for (const ending of ["change", "expiry"]) {
  test(`after a topic's ${ending}, neither its priorities nor its reads are remembered`, (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const warned = t.mock.method(process, "emitWarning", () => undefined).mock;
    let hasPriorities = true;
    const counts = { known: () => 1, hasPriorities: () => hasPriorities };
    const topics = new UnnamedPartitions({} as Connection, counts as unknown as PartitionCounts);
    const target = { log: `jobs-${ending}` };
    const recreate = (isPrioritized: boolean): void => {
      hasPriorities = isPrioritized;
      if (ending === "change") topics.forget(target.log);
      else t.mock.timers.tick(limits.unnamedTopicMs);
    };
    topics.used(target);
    recreate(false);
    topics.read(target);
    recreate(true);
    topics.used(target);
    assert.equal(warned.callCount(), 0);
    topics.read(target);
    assert.match(String(warned.calls[0]?.arguments[0]), /has priorities/);
  });
}
