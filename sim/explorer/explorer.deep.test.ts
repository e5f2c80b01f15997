import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SegmentOwners } from "../../src/storage/log/segment/owners.ts";
import { SegmentEditor } from "../../src/storage/log/segment/segment-editor.ts";
import { explore, runSchedule } from "./explore.ts";
import { findCells, sample } from "./plan.ts";
import { describeKinds } from "./report.ts";
import { formatSchedule, parseSchedule, type Schedule } from "./schedule.ts";
import { snapshotOf, SUBJECTS } from "./snapshot.ts";
import { runSolo } from "./solo.ts";

/** At least the number of pairs. */
const SCHEDULES = 1_300;

async function traceOf(schedule: Schedule): Promise<string[]> {
  const lines: string[] = [];
  await runSchedule(schedule, (line) => void lines.push(line));
  return lines;
}

describe("the pair explorer", () => {
  for (const subject of SUBJECTS) {
    for (const [name, operation] of Object.entries(subject.operations)) {
      test(`${subject.name}: ${name} does its work in some starting state`, async (t) => {
        const own = t.mock.method(SegmentOwners.prototype, "own").mock;
        const apply = t.mock.method(SegmentEditor.prototype, "apply").mock;
        const missing = new Set<string>(["evidence", ...(operation.covers ?? [])]);
        for (const state of Object.keys(subject.states)) {
          const snapshot = await snapshotOf(state);
          if (missing.size === 0 || !snapshot.operations.has(name)) continue;
          const driver = await snapshot.open();
          own.resetCalls();
          apply.resetCalls();
          if ((await runSolo(driver, operation)).hasWorked) missing.delete("evidence");
          for (const call of own.calls) missing.delete(`task ${call.arguments[1]}`);
          for (const call of apply.calls) missing.delete(`edit ${call.arguments[0].kind}`);
        }
        assert.deepEqual([...missing], []);
      });
    }
  }

  test("a printed schedule repeats its trace, whatever ran before it", async () => {
    const cells = await findCells({ states: ["tiered", "embedded-backlog"] });
    const traces = new Map<string, string[]>();
    for (const { schedule } of sample(cells, 1, 20)) {
      traces.set(formatSchedule(schedule), await traceOf(schedule));
    }
    for (const [id, trace] of [...traces].reverse()) {
      assert.deepEqual(await traceOf(parseSchedule(id) ?? assert.fail(id)), trace, id);
    }
  });

  test("a backup does not replay a pack whose entries were merged after its upload", async () => {
    const schedule = parseSchedule("cold-removed:reclaim:backup:68:after:resume:10:22822");
    const trace = (await traceOf(schedule ?? assert.fail())).join("\n");
    assert.match(
      trace,
      /archive put .*log\.segments-merged.*# backup rejects: [^\n]* while they were being uploaded/s,
    );
    assert.doesNotMatch(trace, /# violation/);
  });

  test("a sample with every pair has no violation", async () => {
    const { findings, byPair } = await explore({ seed: 1, schedules: SCHEDULES });
    assert.deepEqual(describeKinds(findings), []);
    assert.deepEqual(
      [...byPair].filter(([, count]) => count === 0),
      [],
    );
  });
});
