import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { runSchedule } from "../run.ts";
import { describeKinds } from "../report.ts";
import { snapshotOf } from "../snapshot.ts";
import { runSolo } from "../solo.ts";
import { OVERLAP_BUGS } from "./bugs.ts";
import { loadExplorer } from "./plant.ts";

const SCHEDULES_MAX = 600;

describe("the pair explorer finds the planted bug", () => {
  for (const { name, why, search, violation: until } of OVERLAP_BUGS) {
    test(`${name}: ${why}`, async () => {
      const { explore } = await loadExplorer(name);
      const { findings } = await explore({ ...search, seed: 1, schedules: SCHEDULES_MAX, until });
      const found = findings.find(({ violation }) => until.test(violation));
      assert.ok(
        found,
        [`no violation matches ${until}`, ...describeKinds(findings, name)].join("\n"),
      );
      // The bug can add or remove calls, so the control holds the last call if it has fewer.
      const { state, first, call } = found.schedule;
      const { open, operations } = await snapshotOf(state);
      const { calls } = await runSolo(await open(), operations.get(first) ?? assert.fail());
      const control = await runSchedule({ ...found.schedule, call: Math.min(call, calls.length) });
      assert.equal(control.violation, undefined, "the schedule must pass without the bug");
    });
  }
});
