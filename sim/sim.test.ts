/** One short run of each subject. `sim.slow.test.ts` and `storms.deep.test.ts` run more seeds. */
import { test } from "node:test";
import { run, SUBJECTS } from "./run.ts";
import { assertClean, MINUTES } from "./storm-seeds.ts";

for (const subject of SUBJECTS) {
  test(`the simulator, ${subject}: a seed runs without a violation`, async () => {
    assertClean(await run({ seed: 1, subject, replicas: 3, minutes: MINUTES[subject] }));
  });
}
