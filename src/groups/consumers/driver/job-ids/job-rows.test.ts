import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../delays/stored.ts";
import { later, send } from "../testing/delays.ts";
import { CALLER } from "../testing/jobs.ts";
import { KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { JobEndings } from "./job-endings.ts";
import { encodeRow } from "./job-row.ts";
import { JobRows } from "./job-rows.ts";
import * as limits from "./limits.ts";

function retry(rig: Rig, jobId: string) {
  const changes = [later("job", { jobId, callToken: "token" })];
  return rig.consumers.schedule(
    { topic: KEY.topic, retryAgeMs: 2 * limits.endedRowMs, changes },
    CALLER,
  );
}

test("a retry fails after a row has expired, but not after a test server has cleared the rows", () =>
  withRig(async (rig) => {
    await send(rig, [later("job", { jobId: "a", callToken: "token" })]);
    await rig.consumers.clear();
    await retry(rig, "b");
    await rig.report(...(await rig.lease()).map((lease) => resultOf(lease)));
    await rig.pass(1_000);
    await rig.pass(limits.endedRowMs);
    await assert.rejects(retry(rig, "c"), /no longer remembers/);
  }));

test("news about an earlier job does not change the row of its id's next job", (t) =>
  withRig(async (rig) => {
    const { mock } = t.mock.method(JobRows.prototype, "placed");
    await send(rig, [later("job", { jobId: "a" })]);
    const rows = mock.calls[0]?.this as JobRows;
    const key = keyOf("a");
    const row = rows.get(key) ?? assert.fail();
    rows.markGone(key, { ...row, ticket: row.ticket + 1 });
    const earlier = { ...row, stage: "delayed" as const };
    rows.placed(key, earlier, encodeRow(earlier));
    assert.deepEqual(rows.meaningOf(key), { row, ending: "unfinished" });
    rows.markGone(key, row);
    assert.deepEqual(rows.meaningOf(key), { row, ending: "gone" });
  }));

test("each sweep continues where the previous one has stopped", (t) =>
  withRig(async (rig) => {
    const length = 3 * limits.sweptRowsMin;
    await send(
      rig,
      Array.from({ length }, (_, at) => later("job", { jobId: `${at}` })),
    );
    const { mock } = t.mock.method(JobEndings.prototype, "of");
    for (let count = 0; count < 3; count++) await rig.pass(1_000);
    assert.equal(new Set(mock.calls.map(({ arguments: [job] }) => job.offset)).size, length);
  }));
