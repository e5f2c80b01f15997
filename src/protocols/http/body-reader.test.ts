import assert from "node:assert/strict";
import { test } from "node:test";
import { BodyReader } from "./body-reader.ts";

test("a job_id may be an integer that JSON parsing keeps exact", () => {
  for (const message of ["JobPosition", "ScheduleChange"] as const) {
    const idOf = (id: number) =>
      new BodyReader({}).body(message as "ScheduleChange", { job_id: id }, {}).jobId;
    assert.deepEqual([idOf(0), idOf(7)], ["0", "7"]);
    assert.throws(() => idOf(2 ** 53), /must be a string/);
  }
});
