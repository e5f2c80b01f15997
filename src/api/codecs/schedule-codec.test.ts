import assert from "node:assert/strict";
import { test } from "node:test";
import type { ScheduleChange } from "#base";
import { codecOf } from "./messages/codec.ts";
import { decodeScheduleRequest, encodeChange, encodeScheduleRequest } from "./schedule-codec.ts";

function received(change: ScheduleChange): ScheduleChange | undefined {
  const request = encodeScheduleRequest({ topic: "jobs" }, [encodeChange(change)]);
  return decodeScheduleRequest(request).changes[0];
}

test("overlap and jobId are sent only in their own fields", () => {
  const { decode } = codecOf("ScheduleChange");
  const schedule = decode(encodeChange({ id: "a", cron: "@daily", overlap: "skip" }));
  assert.deepEqual([schedule.cron, schedule.overlap], ["@daily", "skip"]);
  const job = decode(encodeChange({ record: { value: null }, jobId: "a" }));
  assert.deepEqual([job.cron, job.jobId], [undefined, "a"]);
});

test("the markers that 0.9.0 adds to cron are removed", () => {
  const schedule = received({ id: "a", cron: "@daily;skip" });
  assert.deepEqual([schedule?.cron, schedule?.overlap], ["@daily", "skip"]);
  const job = received({ record: { value: null }, jobId: "a", cron: ";job" });
  assert.deepEqual([job?.cron, job?.jobId], [undefined, "a"]);
});
