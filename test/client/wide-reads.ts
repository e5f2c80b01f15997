import assert from "node:assert/strict";
import type { Client, TopicStream } from "../../src/clients/node/index.ts";

const PARTITIONS = 35;
const RECORDS = 200;

/** Creates a topic with many partitions, and reads it in several ways. */
export async function checkWideReads(client: Client, name: string): Promise<void> {
  await client.createTopic(name, { partitions: PARTITIONS });
  const topic = client.topic(name, { partition: "all" });
  await using producer = topic.producer();
  for (let at = 0; at < RECORDS; at++) await producer.send({ key: `k${at}`, value: String(at) });
  await producer.flush();
  const values: number[] = [];
  const read = async (records: TopicStream): Promise<number[]> => {
    for await (const record of records) values.push(record.json<number>());
    return records.position;
  };
  const middle = await read(topic.records({ from: new Date(0), limit: RECORDS / 2 }));
  const end = await read(topic.records({ from: middle, consistency: "linearizable" }));
  assert.deepEqual(
    values.sort((a, b) => a - b),
    Array.from({ length: RECORDS }, (_, at) => at),
  );
  const offsets = await topic.offsets({ consistency: "linearizable" });
  assert.deepEqual(
    offsets.map(({ next }) => next),
    end,
  );

  await using records = topic.records({ from: end, follow: true });
  for (const partition of [3, PARTITIONS, 3]) {
    if (partition === PARTITIONS) await client.changeTopic(name, { partitions: PARTITIONS + 1 });
    const { offset } = await client.topic(name, { partition }).produce({ value: "new" });
    const { value } = await records.next();
    assert.deepEqual([value?.partition, value?.offset], [partition, offset]);
  }
  await client.deleteTopic(name);
  await assert.rejects(records.next(), { code: "UNKNOWN_LOG" });
}
