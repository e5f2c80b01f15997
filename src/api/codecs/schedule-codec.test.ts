import assert from "node:assert/strict";
import { test } from "node:test";
import { checkChange, ProglogError } from "#base";
import { codecOf } from "./messages/codec.ts";
import {
  decodeScheduleRequest,
  encodeChange,
  encodeScheduleRequest,
  explainJobId,
} from "./schedule-codec.ts";

test("overlap arrives through a server that drops its field, in a cron that such a server refuses", () => {
  const { decode } = codecOf("ScheduleChange");
  const { cron } = decode(encodeChange({ id: "a", cron: "@daily", overlap: "skip" }));
  assert.equal(cron, "@daily;skip");
  const forwarded = encodeScheduleRequest({ topic: "jobs" }, [encodeChange({ id: "a", cron })]);
  const [change] = decodeScheduleRequest(forwarded).changes;
  assert.deepEqual([change?.cron, change?.overlap], ["@daily", "skip"]);
});

test("a server that drops jobId rejects the change, and its error is explained", () => {
  for (const others of [{}, { delayMs: 5 }, { dedupeId: "x" }]) {
    const bytes = encodeChange({ record: { value: null }, jobId: "a", ...others });
    const [change] = decodeScheduleRequest(
      encodeScheduleRequest({ topic: "jobs" }, [bytes]),
    ).changes;
    assert.deepEqual([change?.jobId, change?.cron], ["a", undefined]);
    assert.throws(
      () => checkChange({ ...codecOf("ScheduleChange").decode(bytes), jobId: undefined }),
      (error) => explainJobId(ProglogError.from(error)).message.includes("upgrade all servers"),
    );
  }
});
