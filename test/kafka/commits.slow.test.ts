/** The order and the timing of commits, of offsets and of transactions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GROUPS_TOPIC } from "../../src/base/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import * as limits from "../../src/protocols/kafka/limits.ts";
import {
  API_VERSIONS,
  FETCH,
  LIST_OFFSETS,
  OFFSET_COMMIT,
} from "../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { offsetOf, RawProducer, TOPIC } from "./raw-producer.ts";

/** Resolves with the error code. The request names its partition `times` times. */
async function commit(
  client: KafkaClient,
  groupId: string,
  committedOffset: number,
  { times = 1, generationIdOrMemberEpoch = -1 } = {},
) {
  const partitions = Array<object>(times).fill({ partitionIndex: 0, committedOffset });
  const request = { groupId, generationIdOrMemberEpoch, topics: [{ name: TOPIC, partitions }] };
  return (await client.ask(OFFSET_COMMIT, 8, request)).topics[0]?.partitions[0]?.errorCode;
}

async function endOf(client: KafkaClient, name: string): Promise<number> {
  const topics = [{ name, partitions: [{ partitionIndex: 0, timestamp: -1 }] }];
  const answer = await client.ask(LIST_OFFSETS, 2, { replicaId: -1, topics });
  return answer.topics[0]?.partitions[0]?.offset ?? NaN;
}

test("commits", async (t) => {
  await using server = await startWithLongFetches({ topics: [TOPIC] });
  using client = await KafkaClient.open(server.kafka);
  using other = await KafkaClient.open(server.kafka);
  await other.ask(API_VERSIONS, 0, {});
  assert.equal(await commit(client, "first", 0), 0);

  await t.test("of one connection share entries, and the last one counts", async () => {
    const before = await endOf(client, GROUPS_TOPIC);
    const offsets = Array.from({ length: 200 }, (_, at) => 200 - at);
    const codes = await Promise.all(offsets.map((offset) => commit(client, "many", offset)));
    assert.deepEqual(new Set(codes), new Set([0]));
    assert.equal(await offsetOf(client, "many"), 1);
    const entries = (await endOf(client, GROUPS_TOPIC)) - before;
    assert.ok(entries > 0 && entries < 100, `${entries} entries`);
  });

  await t.test("do not overtake a long one, and continue after a refused one", async () => {
    const codes = await Promise.all([
      commit(client, "long", 1, { times: 10 * limits.kafkaElementsPerTurn }),
      commit(client, "long", 2, { generationIdOrMemberEpoch: 7 }),
      commit(client, "long", 3),
    ]);
    assert.deepEqual(
      codes.map((code) => code === 0),
      [true, false, true],
    );
    assert.equal(await offsetOf(client, "long"), 3);
  });

  await t.test("are seen by another connection before they are answered", async () => {
    for (let offset = 1; offset <= 10; offset++) {
      const committed = commit(client, "unawaited", offset);
      // The server runs in this process, and has read the commit when it has answered this.
      await other.ask(API_VERSIONS, 0, {});
      assert.equal(await offsetOf(other, "unawaited", false), offset);
      await committed;
    }
  });

  await t.test("of transactions are answered before a reader gets the records", async () => {
    const producer = await RawProducer.start(client, "writer");
    for (let round = 0; round < 6; round++) {
      const partitions = [{ partition: 0, fetchOffset: 2 * round, partitionMaxBytes: 1_000 }];
      const topics = [{ topic: TOPIC, partitions }];
      const order: string[] = [];
      const fetched = other
        .ask(FETCH, 11, { maxWaitMs: 60_000, minBytes: 1, isolationLevel: 1, topics })
        .then(() => order.push("records"));
      await producer.send("x");
      if (round % 2 === 1) assert.equal(await producer.sendOffset("input", round), 0);
      assert.equal(await producer.end("commit"), 0);
      order.push("answer");
      await fetched;
      assert.deepEqual(order, ["answer", "records"]);
    }
  });
});
