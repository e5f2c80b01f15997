/** The replication factor that Kafka's tools read back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { brokerId } from "../../src/protocols/kafka/brokers.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";

const TOPIC = 2;
const A = brokerId("a");
const B = brokerId("b");
const C = brokerId("c");
const OPTIONS = { settings: { kafkaPort: "auto" } } as const;

const open = ({ kafkaAddress = "" }: Agent) => KafkaClient.open(kafkaAddress);

async function partitionsAt(agent: Agent, name: string) {
  await agent.replica.readBarrier();
  using client = await open(agent);
  const request = { topics: [{ name }], allowAutoTopicCreation: false };
  return (await client.ask(kafka.METADATA, 12, request)).topics[0]?.partitions ?? [];
}

/** Also checks what holds for all replicas. */
async function factorsAt(agent: Agent, name: string): Promise<number[]> {
  return (await partitionsAt(agent, name)).map((partition) => {
    const { leaderId, replicaNodes, isrNodes, offlineReplicas } = partition;
    if (leaderId !== -1) assert.equal(isrNodes[0], leaderId);
    // A server that has just joined can be offline, at any position.
    assert.deepEqual(
      isrNodes,
      replicaNodes.filter((id) => !offlineReplicas.includes(id)),
    );
    assert.equal(isrNodes.length + offlineReplicas.length, replicaNodes.length);
    return new Set(replicaNodes).size;
  });
}

async function reassign(
  agent: Agent,
  name: string,
  replicasOf: Readonly<Record<number, number[] | null>>,
  allowReplicationFactorChange = true,
): Promise<number[]> {
  using client = await open(agent);
  const partitions = Object.entries(replicasOf).map(([index, replicas]) => ({
    partitionIndex: Number(index),
    replicas,
  }));
  const request = { allowReplicationFactorChange, topics: [{ name, partitions }] };
  const { responses } = await client.ask(kafka.ALTER_PARTITION_REASSIGNMENTS, 1, request);
  return responses.flatMap((topic) => topic.partitions.map(({ errorCode }) => errorCode));
}

test("a factor reads back after changes of the topic, the leader and the servers", async (t) => {
  const servers = await startCluster(t, 3, OPTIONS);
  const [a, b] = servers.agents as [Agent, Agent];
  using client = await open(b);
  const assignments = [
    { partitionIndex: 1, brokerIds: [B, C] },
    { partitionIndex: 0, brokerIds: [C] },
  ];
  const { topics } = await client.ask(kafka.CREATE_TOPICS, 7, {
    topics: [
      { name: "one", numPartitions: 1, replicationFactor: 1 },
      { name: "three", numPartitions: 1, replicationFactor: 3 },
      { name: "any", numPartitions: 1, replicationFactor: -1 },
      { name: "manual", numPartitions: -1, replicationFactor: -1, assignments },
    ],
  });
  assert.deepEqual(
    topics.map((each) => each.replicationFactor),
    [1, 3, 3, 1],
  );

  await client.ask(kafka.CREATE_PARTITIONS, 3, {
    topics: [
      { name: "one", count: 2, assignments: null },
      { name: "manual", count: 3, assignments: [{ brokerIds: [A, B, C] }] },
    ],
    timeoutMs: 1_000,
    validateOnly: false,
  });
  const resource = { resourceType: TOPIC, resourceName: "one" };
  const configs = [{ name: "segment.ms", value: "1000" }];
  await client.ask(kafka.ALTER_CONFIGS, 2, {
    resources: [{ ...resource, configs }],
    validateOnly: false,
  });
  const { results } = await client.ask(kafka.DESCRIBE_CONFIGS, 4, {
    resources: [{ ...resource, configurationKeys: null }],
  });
  const shown = results[0]?.configs ?? [];
  const own = shown.filter(({ configSource }) => configSource !== 5);
  assert.deepEqual(
    own.map(({ name, value }) => ({ name, value })),
    configs,
  );
  assert.equal(shown.find(({ name }) => name === "min.insync.replicas")?.value, "1");

  const check = async (agents: readonly Agent[], votersCount: number): Promise<void> => {
    for (const agent of agents) {
      const factors = await Promise.all(topics.map(({ name }) => factorsAt(agent, name)));
      assert.deepEqual(factors, [[1, 1], [3], [votersCount], [1, 2, 3]]);
    }
  };
  await check(servers.agents, 3);
  const operator = new ClusterClient(b.rpcAddress);
  t.after(() => operator.close());
  await operator.ask("TransferLeadership", { to: "b" });
  await until(() => b.replica.isLeading, "b does not lead");
  await check(servers.agents, 3);
  await servers.start(3);
  await servers.untilVoters(4);
  await check(servers.agents, 4);
  for (const name of ["d", "c"]) {
    await servers.agents.pop()?.close();
    await operator.ask("RemoveMember", { name, force: true });
  }
  await servers.untilVoters(2);
  await check([a, b], 2);
  await until(
    async () => (await partitionsAt(b, "three"))[0]?.isrNodes.join() === [B, A].join(),
    "the in-sync replicas are not b and a",
  );
});

test("a reassignment changes the factor of its partitions, and ends at once", async (t) => {
  const servers = await startCluster(t, 3, OPTIONS);
  const [a, b] = servers.agents as [Agent, Agent];
  await a.replica.appends.changeTopic({ kind: "create", name: "orders", partitions: 4 });
  assert.deepEqual(await reassign(b, "orders", { 1: [C] }), [0]);
  assert.deepEqual(await factorsAt(b, "orders"), [3, 1, 3, 3]);

  const wrong = { 0: [A, A], 1: [], 2: [7], 3: null, 4: [A] };
  assert.deepEqual(await reassign(a, "orders", wrong), [39, 39, 39, 85, 3]);
  assert.deepEqual(await reassign(a, "orders", { 0: [A], 1: [B] }, false), [38, 0]);
  assert.deepEqual(await reassign(a, "missing", { 0: [A] }), [3]);
  assert.deepEqual(await reassign(a, "__proglog_groups", { 0: [A] }), [17]);
  assert.deepEqual(await factorsAt(a, "orders"), [3, 1, 3, 3]);

  await Promise.all([0, 1, 2, 3].map((index) => reassign(a, "orders", { [index]: [B, C] })));
  assert.deepEqual(await factorsAt(b, "orders"), [2, 2, 2, 2]);
  using client = await open(a);
  const { errorCode, topics } = await client.ask(kafka.LIST_PARTITION_REASSIGNMENTS, 0, {});
  assert.deepEqual([errorCode, topics], [0, []]);
});
