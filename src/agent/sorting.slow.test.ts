/** When a whole server sorts its segments, and raises the feature level for that. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { hearing } from "../../test/support/heard.ts";
import { startServer } from "../../test/support/server.ts";
import { SORTED_LEVEL } from "#base";
import { connect } from "#clients/node";
import { replicaBehind } from "./released/replica.ts";

const PARTITIONS = 12;
const SEGMENT_BYTES = 2 * 2 ** 20;

/** Fills a segment with rounds of small batches, each beside one large batch. */
async function filled(t: TestContext, largeBytes: number, settings = {}) {
  const heard = hearing();
  const config = { segmentBytes: SEGMENT_BYTES, fsync: "relaxed", ...settings } as const;
  const agent = await startServer(t, config, { observer: heard.observer });
  const replica = replicaBehind(agent.replica);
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

test("a server raises the feature level and sorts, if many bytes are in small batches", async (t) => {
  const { heard } = await filled(t, 20_000);
  await heard.told("log.segment-sorted");
  const rise = await heard.told(
    "log.level-raised",
    (each) => each["feature_level"] === SORTED_LEVEL,
  );
  assert.equal(rise.fields["reason"], "sorting small batches by partition");
});

for (const [title, largeBytes, settings] of [
  ["if few bytes are in small batches", 400_000, {}],
  ["with sort-segments off", 20_000, { sortSegments: false }],
] as const) {
  test(`a server neither needs the feature level nor sorts ${title}`, async (t) => {
    const { heard, replica } = await filled(t, largeBytes, settings);
    const { reclaim } = replica.log.retention;
    await reclaim.run();
    assert.ok(!reclaim.sorter.needsLevel && replica.levels.current < SORTED_LEVEL);
    await replica.levels.raise(SORTED_LEVEL);
    await reclaim.run();
    assert.ok(!heard.events.some(({ event }) => event === "log.segment-sorted"));
  });
}
