/** Delayed records and the occurrences of schedules start new traces. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { recordSpans } from "../support/spans.ts";

const HOUR_MS = 3_600_000;
const TRACE_ID = "ab".repeat(16);
const SPAN_ID = "cd".repeat(8);

test("a released record links to its origin, and an immediate one continues the trace", async (t) => {
  const spans = recordSpans(t);
  const topics = ["hourly", "delayed", "deduplicated", "output", "delayed-output"];
  await using server = await startTestServer({ topics });
  const client = server.client();
  const traced = (flags: string) => ({
    value: "",
    headers: { traceparent: `00-${TRACE_ID}-${SPAN_ID}-${flags}` },
  });
  // The occurrences are sampled even though the request that created the schedule was not.
  await client.topic("hourly").produce(traced("00"), { id: "a", cron: "@hourly" });
  await client.topic("delayed").produce(traced("01"), { delayMs: 1_000 });
  await client.topic("deduplicated").produce(traced("01"), { dedupeId: "a" });
  for (const name of topics) {
    void client
      .topic(name)
      .consumer("g")
      .run((record) => {
        if (name !== "delayed") return;
        record.produce("output", record);
        record.produce("delayed-output", record, { delayMs: 1_000 });
      });
  }
  await server.advance(2 * HOUR_MS, { timeoutMs: 60_000 });

  const [hourly = [], ...others] = topics.map((topic) =>
    spans.filter(({ name }) => name === `process ${topic}`),
  );
  const all = [...hourly.slice(0, 2), ...others.flat()];
  const handlerId = others[0]?.[0]?.spanContext().spanId;
  assert.deepEqual(
    all.map(({ name, parentSpanContext, links }) => [
      name,
      parentSpanContext?.spanId,
      links[0]?.context.spanId,
    ]),
    [
      ["process hourly", undefined, SPAN_ID],
      ["process hourly", undefined, SPAN_ID],
      ["process delayed", undefined, SPAN_ID],
      ["process deduplicated", SPAN_ID, undefined],
      ["process output", handlerId, undefined],
      ["process delayed-output", undefined, handlerId],
    ],
  );
  assert.equal(new Set(all.map((span) => span.spanContext().traceId)).size, 5);
});
