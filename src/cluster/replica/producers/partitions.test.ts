import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { ProducerPartitions } from "./partitions.ts";

test("exactly the producers whose batches are forgotten are reported", () => {
  const table = new ProducerPartitions(1_000);
  const reports: string[] = [];
  table.onForgotten = (owner, id) => reports.push(`${owner} ${id}`);
  const partition = { topicId: 7, partition: 0 };
  const batch = {
    baseSequence: 0,
    recordCount: 1,
    baseOffset: 0,
    index: 1,
    term: 1,
    appendedAt: 1,
  };
  const length = 1.5 * limits.producerPartitionsDroppedMax;
  const producers = Array.from({ length }, (_, at) => ({ id: at + 1, epoch: 0, owner: "alice" }));
  for (const producer of producers) table.add(producer, partition, batch);
  const forgotten = producers.filter((each) => table.batchesOf(each, partition).length === 0);
  assert.ok(forgotten.length > 0);
  assert.deepEqual(
    reports,
    forgotten.map(({ id }) => `alice ${id}`),
  );
});
