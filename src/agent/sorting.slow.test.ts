/** When a whole server sorts its segments. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { hearing } from "../../test/support/heard.ts";
import { startServer } from "../../test/support/server.ts";
import { connect } from "#clients/node";

const PARTITIONS = 12;
const SEGMENT_BYTES = 2 * 2 ** 20;

/** Fills a segment with rounds of small batches, each beside one large batch. */
async function filled(t: TestContext, largeBytes: number, settings = {}) {
  const heard = hearing();
  const config = { segmentBytes: SEGMENT_BYTES, fsync: "relaxed", ...settings } as const;
  const agent = await startServer(t, config, { observer: heard.observer });
  const { replica } = agent;
  await using client = connect(agent.rpcAddress);
  await client.createTopic("events", { partitions: PARTITIONS });
  const small = Array.from({ length: PARTITIONS }, (_, partition) => ({
    topic: "events",
    partition,
    records: [{ value: Buffer.alloc(1_000) }],
  }));
  while (replica.log.entries.segmentCount < 2) {
    await client.produceAll(small);
    await client.produce({ value: Buffer.alloc(largeBytes) });
  }
  return { heard, replica };
}

test("a server sorts if many bytes are in small batches", async (t) => {
  const { heard } = await filled(t, 20_000);
  await heard.told("log.segment-sorted");
});

for (const [title, largeBytes, settings] of [
  ["if few bytes are in small batches", 400_000, {}],
  ["with sort-segments off", 20_000, { sortSegments: false }],
] as const) {
  test(`a server does not sort ${title}`, async (t) => {
    const { heard, replica } = await filled(t, largeBytes, settings);
    const { reclaim } = replica.log.retention;
    await reclaim.run();
    assert.ok(!heard.events.some(({ event }) => event === "log.segment-sorted"));
  });
}
