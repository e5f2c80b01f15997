import assert from "node:assert/strict";
import { test } from "node:test";
import { codecOf } from "./messages/codec.ts";
import { decodeScheduleRequest, encodeChange, encodeScheduleRequest } from "./schedule-codec.ts";

test("overlap arrives through a server that drops its field, in a cron that such a server refuses", () => {
  const { decode } = codecOf("ScheduleChange");
  const { cron } = decode(encodeChange({ id: "a", cron: "@daily", overlap: "skip" }));
  assert.equal(cron, "@daily;skip");
  const forwarded = encodeScheduleRequest({ topic: "jobs" }, [encodeChange({ id: "a", cron })]);
  const [change] = decodeScheduleRequest(forwarded).changes;
  assert.deepEqual([change?.cron, change?.overlap], ["@daily", "skip"]);
});
