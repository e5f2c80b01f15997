import assert from "node:assert/strict";
import { test } from "node:test";
import { keepAlive, SPARSE_LEVEL } from "#base";
import { erasedRangesMax } from "#storage/log";
import type { Erasure } from "#storage/log";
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

test("ranges count while their records are stored, and only their forgetting raises the level", () =>
  withReplica(async (replica) => {
    const more = await fill(replica);
    const message = /A range counts towards the limit as long as its records are stored/;
    await assert.rejects(replica.eraser.eraseAll(more), { code: "RESOURCE_EXHAUSTED", message });
    assert.ok(replica.levels.current < SPARSE_LEVEL);
    await deleteClicks(replica);
    await replica.eraser.eraseAll(more);
    assert.deepEqual(
      [replica.topicTable.erasures.count, replica.levels.current],
      [1, SPARSE_LEVEL],
    );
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

test("below the level, nothing is forgotten, and the error says why", () =>
  withReplica(
    async (replica) => {
      const more = await fill(replica);
      await deleteClicks(replica);
      const message =
        /50000 ranges have been removed, but those ranges count toward the limit until the log reaches feature level 6 .*old-one/;
      await assert.rejects(replica.eraser.eraseAll(more), { code: "RESOURCE_EXHAUSTED", message });
    },
    {
      olderServers: (level) =>
        level < SPARSE_LEVEL ? [] : [{ name: "old-one", hasAnswered: true }],
    },
  ));
