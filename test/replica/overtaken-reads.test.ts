/** A read from the disk that an erasure or a round of compaction overtakes. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { decodeConsumeResponse } from "../../src/api/codecs/index.ts";
import {
  offsetsOf,
  type Rig,
  textOf,
  withRig,
} from "../../src/groups/consumers/driver/testing/rig.ts";
import { CONSUME_RESPONSES } from "../../src/protocols/grpc/consume-stream.ts";
import { recentChangesMax } from "../../src/storage/log/limits.ts";
import { RecentChanges } from "../../src/storage/log/topics/recent-changes.ts";
import { findPartition } from "../../src/server/service/index.ts";
import { Tails } from "../../src/server/service/tails/tails.ts";

const ORDERS = { topic: "orders", partition: 0 };

/** Each resolves with the first value that it gets from offset 1 of `ORDERS`. */
const READERS: Record<string, (rig: Rig) => Promise<string | undefined>> = {
  "a stream": ({ topics }) =>
    new Promise((resolve, reject) => {
      const write = (chunk: Buffer): boolean => {
        resolve(textOf(decodeConsumeResponse(chunk).value));
        return true;
      };
      const options = { format: CONSUME_RESPONSES, offset: 1, maxRecords: 1 };
      const tails = new Tails(topics).of(findPartition(topics, ORDERS));
      tails.follow({ write, end: () => undefined, fail: reject }, options);
    }),
  "a consumer": async (rig) => {
    const leases = await rig.lease({ waitMs: 30_000 });
    return offsetsOf(leases).includes(1) ? "b" : "";
  },
};

/** The first read of `ORDERS` ends only after an erasure. Returns the number of reads. */
function eraseDuringRead(t: TestContext, rig: Rig, erase: () => Promise<unknown>): () => number {
  const log = findPartition(rig.topics, ORDERS);
  const read = log.read.bind(log);
  let reads = 0;
  t.mock.method(log, "readCached", () => undefined);
  t.mock.method(log, "read", async (offset: number) => {
    const batches = await read(offset, 1);
    if (offset < 3 && ++reads === 1) await erase();
    return batches;
  });
  return () => reads;
}

for (const [name, firstValue] of Object.entries(READERS)) {
  for (const [what, partition, offset, expected] of [
    ["is not repeated after an erasure in another partition", 1, 1, ["b", 1]],
    ["is not repeated after an erasure in the next batch", 0, 3, ["b", 1]],
    ["is repeated after an erasure of one of its records", 0, 1, ["", 2]],
  ] as const) {
    test(`the read of ${name} ${what}`, (t) =>
      withRig(async (rig) => {
        await rig.produce(["a", "b", "c"]);
        await rig.produce(["d"]);
        await rig.produce([{ value: null }, { value: null }], 1);
        // Leaves only the first partition to the consumer.
        await rig.replica.retention.removeBefore({ topic: "orders", partition: 1 }, 2);
        const reads = eraseDuringRead(t, rig, () =>
          rig.replica.eraser.eraseRecords(
            { topic: "orders", partition },
            { from: offset, to: offset + 1 },
          ),
        );
        assert.deepEqual([(await firstValue(rig)) ?? "", reads()], expected);
      }, 2));
  }
}

test("changes that are unknown or forgotten count for every read", () => {
  const changes = new RecentChanges();
  const affectsOther = (count: number): boolean =>
    changes.hasSince(count, { topicId: 2, partition: 0 }, { from: 0, to: 1 });
  for (let from = 0; from <= recentChangesMax; from++) {
    changes.add({ topicId: 1, partition: 0, from, to: from + 1 });
  }
  assert.deepEqual([affectsOther(0), affectsOther(1)], [true, false]);
  const { count } = changes;
  changes.addUnknown();
  assert.deepEqual([affectsOther(count), affectsOther(changes.count)], [true, false]);
});
