import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFINITIONS } from "./catalogue.ts";
import { Registry } from "./registry.ts";
import { withoutNames } from "./without-names.ts";

/** The labels and the value of each series of the metric that remains. */
function remaining(registry: Registry, name: string): unknown[] {
  const metric = withoutNames(registry.collect()).find((each) => each.definition.name === name);
  return metric?.series.map(({ labels, value }) => [labels, value]) ?? [];
}

test("the gauges of groups keep their highest value for each public label", () => {
  const registry = new Registry();
  registry.gauge("consumer_group_waits", 1, { group: "a", topic: "t", reason: "paused" });
  registry.gauge("consumer_group_waits", 0, { group: "b", topic: "t", reason: "paused" });
  registry.gauge("consumer_group_waits", 0, { group: "a", topic: "t", reason: "keys-full" });
  assert.deepEqual(remaining(registry, "consumer_group_waits"), [
    [{ reason: "paused" }, 1],
    [{ reason: "keys-full" }, 0],
  ]);
});

test("a series with an unknown label is left out", () => {
  const registry = new Registry();
  registry.gauge("newest", 1, { tenant: "a" });
  assert.deepEqual(remaining(registry, "newest"), []);
});

test("of the catalogue, only the metrics of partitions and clients are left out", () => {
  const registry = new Registry();
  for (const { name, labels = [] } of DEFINITIONS) {
    registry.gauge(name, 1, Object.fromEntries(labels.map((label) => [label, "a"])));
  }
  const kept = new Set(withoutNames(registry.collect()).map(({ definition }) => definition));
  assert.deepEqual(
    DEFINITIONS.filter((definition) => !kept.has(definition)),
    DEFINITIONS.filter(({ labels = [] }) => /partition|principal/.test(labels.join())),
  );
});
