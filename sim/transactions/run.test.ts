import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../world/index.ts";
import { TransactionsRun } from "./run.ts";
import { CALM } from "./scripts.ts";
import { Stage } from "./stage.ts";

/** Runs the final check on one server, whose scan consists of `reads` reads of `readMs` each. */
async function check(reads: number, readMs: number): Promise<{ rules: string[]; scans: number }> {
  const stage = new Stage(new World(1), 1, CALM);
  const run = new TransactionsRun(stage);
  let scans = 0;
  run.readers.readAll = async (_, onProgress) => {
    scans += 1;
    for (let i = 0; i < reads; i++) {
      await stage.sleep(readMs);
      onProgress();
    }
    return true;
  };
  const violations = await run.watch(() => run.readAll());
  return { rules: violations.map(({ rule }) => rule), scans };
}

test("a long scan is not restarted while it makes progress", async () => {
  assert.deepEqual(await check(20, 300), { rules: [], scans: 1 });
});

test("a scan that always stalls is retried, and then violates liveness", async () => {
  const { rules, scans } = await check(1, 3_000);
  assert.deepEqual(rules, ["I11"]);
  assert.ok(scans > 1);
});

test("a scan that outlasts the settling time violates liveness despite its progress", async () => {
  assert.deepEqual(await check(200, 300), { rules: ["I11"], scans: 1 });
});
