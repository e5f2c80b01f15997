/** The metric and the warning of a shared table. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { silentObserver } from "../observer.ts";
import type { Fields } from "../observer.ts";
import { TableUsage } from "./table-usage.ts";

function observed(): { usage: TableUsage; gauges: unknown[]; warnings: (Fields | undefined)[] } {
  const gauges: unknown[] = [];
  const warnings: (Fields | undefined)[] = [];
  const usage = new TableUsage(
    {
      ...silentObserver,
      gauge: (name, value, labels) => void gauges.push([name, labels?.["table"], value]),
      log: (_level, _event, fields) => void warnings.push(fields),
    },
    "partitions",
  );
  return { usage, gauges, warnings };
}

test("the gauge is at most 1, and can be removed", () => {
  const { usage, gauges } = observed();
  for (const ratio of [0.25, 1.5, undefined]) usage.report(ratio);
  assert.deepEqual(gauges, [
    ["table_used_ratio", "partitions", 0.25],
    ["table_used_ratio", "partitions", 1],
    ["table_used_ratio", "partitions", undefined],
  ]);
});

test("the warning names the largest subject, which is not looked for earlier", () => {
  const { usage, warnings } = observed();
  usage.report(0.79, () => assert.fail("the table is not nearly full"));
  usage.report(
    0.8,
    () => "alice",
    () => 2 / 3,
  );
  const remedy = "Delete unused topics.";
  assert.deepEqual(warnings, [
    { table: "partitions", usedRatio: 0.8, subject: "alice", subjectRatio: 0.67, remedy },
  ]);
});

test("the warning is repeated only after the usage has fallen clearly", () => {
  const { usage, warnings } = observed();
  for (const ratio of [0.81, 0.9, 0.75, 0.82, 0.69, 0.83, undefined, 0.84]) usage.report(ratio);
  assert.deepEqual(
    warnings.map((fields) => fields?.["usedRatio"]),
    [0.81, 0.83, 0.84],
  );
});
