import assert from "node:assert/strict";
import { test } from "node:test";
import { keepAlive } from "#base";
import { logSource, planRestore, runBackup } from "#storage/archive";
import { encodeRemovals, erasedRangesMax } from "#storage/log";
import type { Erasure } from "#storage/log";
import { MemoryStore } from "../../storage/archive/testing/memory-store.ts";
import { ProducerTable } from "./producers/producers.ts";
import type { Replica } from "./replica.ts";
import { withReplica } from "./testing/sole-voter.ts";

/** Scattered ranges in a new topic. */
async function rangesIn(replica: Replica, name: string, length: number): Promise<Erasure[]> {
  await replica.appends.changeTopic({ kind: "create", name, partitions: 1, settings: {} });
  const topicId = replica.topicTable.named(name)?.id ?? assert.fail();
  return Array.from({ length }, (_, at) => ({
    topicId,
    partition: 0,
    from: 2 * at,
    to: 2 * at + 1,
  }));
}

/** Fills the table, and returns one more range. */
async function fill(replica: Replica): Promise<Erasure[]> {
  await replica.eraser.eraseAll(await rangesIn(replica, "clicks", erasedRangesMax));
  return rangesIn(replica, "orders", 1);
}

function deleteClicks(replica: Replica): Promise<unknown> {
  return replica.appends.changeTopic({ kind: "delete", name: "clicks" });
}

test("ranges count while their records are stored", () =>
  withReplica(async (replica) => {
    const more = await fill(replica);
    const message = /A range counts towards the limit as long as its records are stored/;
    await assert.rejects(replica.eraser.eraseAll(more), { code: "RESOURCE_EXHAUSTED", message });
    await deleteClicks(replica);
    await replica.eraser.eraseAll(more);
    assert.equal(replica.topicTable.erasures.count, 1);
  }));

test("an erasure without room waits for the archive, which keeps the ranges that it has not finished", (t) =>
  withReplica(async (replica) => {
    t.after(keepAlive());
    const more = await fill(replica);
    let finishedTo = 0;
    replica.forgetter.archive = {
      finishedErasures: () => (erasure) => erasure.to <= finishedTo,
      hurryErasures: () => void setImmediate(() => (finishedTo = 20)),
    };
    await deleteClicks(replica);
    await replica.eraser.eraseAll(more);
    assert.equal(replica.topicTable.erasures.count, erasedRangesMax - 10 + 1);
  }));

/** The entries that change a range, and whether the table has a range in its place afterwards. */
const CHANGES: Record<string, { entries: (range: Erasure) => Uint8Array[]; stays: boolean }> = {
  grows: {
    entries: (range) => [encodeRemovals([], [{ ...range, to: range.to + 1 }])],
    stays: true,
  },
  "is dropped": { entries: (range) => [encodeRemovals([], [], [range])], stays: false },
  "is dropped and erased again": {
    entries: (range) => [encodeRemovals([], [], [range]), encodeRemovals([], [range])],
    stays: true,
  },
};

for (const [change, { entries, stays }] of Object.entries(CHANGES)) {
  test(`no restore point is lost if a range ${change} just before it would be forgotten`, () =>
    withReplica(async (replica, log) => {
      const { appends, eraser, forgetter } = replica;
      const store = new MemoryStore();
      const source = logSource(log, {
        clusterId: () => "ab".repeat(16),
        barrier: () => replica.readBarrier(),
        newState: () => new ProducerTable(),
      });
      const ranges = await rangesIn(replica, "clicks", 2);
      const changed = ranges[1] ?? assert.fail();
      await eraser.eraseAll(ranges);
      const erasureIndex = log.lastIndex;
      await deleteClicks(replica);
      await runBackup({ store, source });
      source.hold(log.lastIndex + 1);

      // This record is never erased, and its topic is deleted before the next backup.
      await appends.changeTopic({ kind: "create", name: "orders" });
      await appends.append({ value: Uint8Array.of(1) }, { to: { topic: "orders", partition: 0 } });
      const index = log.lastIndex;
      await appends.changeTopic({ kind: "delete", name: "orders" });

      let proposals: Promise<unknown>[] | undefined;
      forgetter.archive = {
        // The forgetter calls this after it has read the table, so these entries are queued just ahead of its own.
        finishedErasures: () => {
          proposals ??= entries(changed).map((payload) =>
            appends.propose({ kind: "removal", payload }, {}),
          );
          return (erasure) => erasure.index <= erasureIndex;
        },
        hurryErasures: () => undefined,
      };
      await forgetter.ensureCapacity(() => eraser.checkCapacity(erasedRangesMax - 1));
      await Promise.all(proposals ?? assert.fail());

      await runBackup({ store, source });
      assert.equal((await planRestore({ store, target: { kind: "index", index } })).index, index);
      const { all, forgotten } = log.topics.erasures;
      assert.equal(forgotten.all[0]?.index, erasureIndex);
      assert.deepEqual(
        all.map(({ from }) => from),
        stays ? [changed.from] : [],
      );
    }));
}
