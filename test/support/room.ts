/** A replica with worker groups, on a simulated disk whose free space the test sets. */
import type { TestContext } from "node:test";
import { encodeBatch, ProglogError } from "../../src/base/index.ts";
import type { Lease, TopicSettings } from "../../src/base/index.ts";
import { startFixture } from "../../src/cluster/replica/testing/harness.ts";
import { GroupRetentionGuard, RemovalFence } from "../../src/groups/admin/index.ts";
import { resultOf, Rig } from "../../src/groups/consumers/driver/testing/rig.ts";
import { GroupService } from "../../src/groups/kafka/driver/index.ts";

export const RESERVE_BYTES = 320_000;
export const KEEP = { "retention.unfinished": "keep" };

/** Creates the topics, each with the group `billing`. */
export async function startRoom(t: TestContext, topics: Record<string, TopicSettings>) {
  const { replica, log, disk, clock } = await startFixture({
    freeBytesMin: RESERVE_BYTES,
    segmentBytesMax: 64_000,
  });
  const rig = new Rig(replica);
  t.after(() => rig.consumers.close());
  const kafka = new GroupService(() => {
    throw new ProglogError("UNAVAILABLE", "this replica has no Kafka groups");
  });
  replica.retention.guardBy(
    new GroupRetentionGuard({
      kafka,
      fence: new RemovalFence(),
      get consumers() {
        return rig.consumers;
      },
    }),
  );
  for (const [name, settings] of Object.entries(topics)) {
    await replica.appends.changeTopic({ kind: "create", name, settings });
    await rig.work({ topic: name });
  }
  return {
    rig,
    clock,
    log,
    disk,
    admission: replica.appends.admission,
    /** Sets the free space, as a multiple of the reserve. */
    setFree: async (reserves: number) => {
      t.mock.method(disk, "free", () => Promise.resolve(reserves * RESERVE_BYTES));
      await log.space.refresh();
      await log.space.refresh();
      clock.advance(500);
    },
    /** Appends a batch for each size. Resolves with the first error. */
    put: async (topic: string, ...sizes: number[]) => {
      try {
        for (const size of sizes) {
          const batch = encodeBatch([{ value: new Uint8Array(size) }], { nowMs: 1 });
          await rig.topics.appendBatch(batch, { to: { topic, partition: 0 } });
        }
        return undefined;
      } catch (error) {
        return ProglogError.from(error);
      }
    },
    /** Finishes `count` of the topic's records. */
    finish: async (topic: string, count: number) => {
      for (let left = count; left > 0; left--) {
        await rig.work({ topic, results: [resultOf(await rig.leaseOne({ topic }))] });
      }
    },
    endOf: (topic: string) => rig.topics.partition({ topic, partition: 0 })?.highWatermark ?? 0,
  };
}

export function withOutput(lease: Lease, topic: string, size = 10, fields = {}) {
  return resultOf(lease, "done", {
    outputs: [{ topic, record: { value: new Uint8Array(size) } }],
    ...fields,
  });
}
