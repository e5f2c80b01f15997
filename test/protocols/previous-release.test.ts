/** What clients and followers of release 0.9.0 send and match. The bytes come from its encoders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeForwardedCall } from "../../src/agent/methods/forwarded-call.ts";
import { decodeScheduleRequest, decodeWorkRequest } from "../../src/api/codecs/index.ts";
import { outOfRangeMessage, shutdownError } from "../../src/base/index.ts";

test('a Schedule request may mark a job id with ";job", and an overlap with ";skip"', () => {
  const bytes = Buffer.from(
    "0a0e0a030a017632043b6a6f625a01610a1b0a030a01761a0162320b406461696c793b736b69705204736b6970520174",
    "hex",
  );
  const [job, schedule] = decodeScheduleRequest(bytes).changes;
  assert.deepEqual([job?.jobId, job?.cron], ["a", undefined]);
  assert.deepEqual([schedule?.cron, schedule?.overlap], ["@daily", "skip"]);
});

test('a Work request may mark a limit with the order 100, and the job id of an output with ";job"', () => {
  const bytes = Buffer.from(
    "420220640a0167120177221a0a016c18013213120e0a030a017632043b6a6f625a016152016f28014209510000000000000040520174",
    "hex",
  );
  const { settings, results } = decodeWorkRequest(bytes);
  assert.deepEqual([settings.ratePerSecond, settings.order], [2, undefined]);
  const delay = results[0]?.outputs?.[0]?.delay ?? assert.fail();
  assert.deepEqual([delay.jobId, "cron" in delay && delay.cron !== undefined], ["a", false]);
});

for (const marker of ["\x07Checked", "\x0aRestricted"]) {
  test(`a forwarded command may name its client after "${marker.slice(1)}"`, () => {
    const { name, caller } = decodeForwardedCall(
      Buffer.from(`${marker}\x03ops\x01p\x0bDeleteTopic`),
    );
    assert.deepEqual([name, caller], ["DeleteTopic", { subject: "ops", peer: "p" }]);
  });
}

test("errors have the details and texts by which 0.9.0 recognizes them", () => {
  assert.equal(shutdownError().details["reason"], "shutting-down");
  assert.equal(outOfRangeMessage(7), "The requested offset is outside of the log: 7");
});
