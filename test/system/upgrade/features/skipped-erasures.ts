/** With `erased.records=skip`, no leader sends an erased record to a Kafka consumer. */
import assert from "node:assert/strict";
import { ClusterClient, connect } from "../../../../src/clients/node/index.ts";
import { FETCH } from "../../../../src/protocols/kafka/messages/index.ts";
import { openBatch } from "../../../../src/storage/compression/index.ts";
import { KafkaClient } from "../../../support/kafka-client.ts";
import { until } from "../../kafka/tools/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Part, Scene } from "./feature.ts";

const TOPIC = "people";

export async function skippedErasures({ cluster }: Scene): Promise<Part> {
  await storeErased(cluster);
  return {
    async step() {
      assert.equal(await until("the leader returns a record", () => firstOffset(cluster)), 1);
    },
  };
}

/** Stores two records in a topic with `erased.records=skip`, and erases the first. */
async function storeErased(cluster: ClusterProcesses): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  await client.createTopic(TOPIC, { settings: { "erased.records": "skip" } });
  for (const value of ["erased", "kept"]) await client.topic(TOPIC).produce({ value });
  await using operator = new ClusterClient(
    cluster.addresses[await cluster.leader()] ?? assert.fail(),
  );
  await operator.ask("EraseRecords", { log: TOPIC, partition: 0, from: 0, to: 1 });
}

/** The offset of the first record that a Kafka consumer gets. Undefined during a leader change. */
async function firstOffset(cluster: ClusterProcesses): Promise<number | undefined> {
  using kafka = await KafkaClient.open(
    cluster.kafkaAddresses.split(",")[await cluster.leader()] ?? assert.fail(),
  );
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }];
  const { responses } = await kafka.ask(FETCH, 12, { topics: [{ topic: TOPIC, partitions }] });
  const batch = responses[0]?.partitions[0]?.records ?? new Uint8Array();
  if (batch.length === 0) return undefined;
  const cursor = await openBatch(batch);
  assert.ok(cursor.next());
  return cursor.offset;
}
