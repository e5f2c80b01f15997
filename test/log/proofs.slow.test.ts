/** With an off-by-one planted in the rule that chooses what to drop, the proof stops each writer. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { loaderWith } from "../../sim/bugs/loader.ts";
import { changesOf } from "../../sim/bugs/substitution.ts";
import * as unchanged from "./proof-trials.ts";

const BUG = {
  name: "removal-off-by-one",
  file: "src/storage/log/topics/removed.ts",
  find: "endOffset <= partition.lowestOffset",
  replace: "endOffset <= partition.lowestOffset + 1",
  why: "a batch that ends with the first live record counts as removed",
};
const load = loaderWith(await changesOf(BUG));

async function failuresOf({ TRIALS, Reports }: typeof unchanged, name: string) {
  const [run] = TRIALS[name] ?? assert.fail();
  const reports = new Reports();
  await run(reports);
  return [...reports.failures];
}

for (const [name, [, ...failures]] of Object.entries(unchanged.TRIALS)) {
  test(`the proof stops ${name} only if it drops a live record`, async () => {
    assert.deepEqual(await failuresOf(unchanged, name), []);
    const planted = load(join(import.meta.dirname, "proof-trials.ts")) as typeof unchanged;
    assert.deepEqual(await failuresOf(planted, name), failures);
  });
}
