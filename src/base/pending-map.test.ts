import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { PendingMap } from "./pending-map.ts";

test("values are taken once, singly or all together, also within a loop", () => {
  const map = new PendingMap<string>();
  for (const [id, value] of ["a", "b", "c", "d"].entries()) map.set(id, value);
  assert.deepEqual([map.get(0), map.take(0), map.take(0), map.size], ["a", "a", undefined, 3]);
  const seen: string[] = [];
  for (const [id, value] of map) {
    seen.push(value);
    if (id === 1) map.take(2);
  }
  assert.deepEqual(seen, ["b", "d"]);
  assert.deepEqual([map.takeAll(), map.size], [["b", "d"], 0]);
});

test("deleted values do not reach the old generation", () => {
  const program = `
    const map = new (${PendingMap.toString()})();
    gc();
    gc();
    const before = process.memoryUsage().heapUsed;
    for (let id = 0; id < 2_000; id++) {
      map.set(id, new Array(1_000).fill(id));
      map.take(id - 64);
    }
    gc({ type: "minor" });
    console.log(process.memoryUsage().heapUsed - before);
  `;
  const flags = ["--expose-gc", "--min-semi-space-size=16"];
  const named = "const __name = (value) => value;";
  const keptBytes = Number(execFileSync(process.execPath, [...flags, "-e", named + program]));
  assert.ok(keptBytes < 3_000_000, `${keptBytes} of 16 MB are kept`);
});
