/** Kafka's clients get the addresses of the port that they came through. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { brokerId } from "../../src/protocols/kafka/brokers.ts";
import {
  DESCRIBE_CLUSTER,
  DESCRIBE_CONFIGS,
  DESCRIBE_QUORUM,
  FIND_COORDINATOR,
  METADATA,
} from "../../src/protocols/kafka/messages/index.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";

const COORDINATOR_NOT_AVAILABLE = 15;
const BROKER_RESOURCE = 4;

const outside = (name: string): string => `${name}.example.org:443`;
const withSecondPort = (name: string) =>
  ({
    kafkaPort: "auto",
    kafkaExternalPort: "auto",
    advertiseKafkaExternalAddr: outside(name),
  }) as const;

const textOf = ({ host, port }: { host: string; port: number }): string => `${host}:${port}`;

async function brokersAt(address = ""): Promise<string[]> {
  using client = await KafkaClient.open(address);
  const { brokers } = await client.ask(METADATA, 12, { topics: [] });
  return brokers.map(textOf).sort();
}

function untilListed(address: string | undefined, expected: readonly string[]): Promise<void> {
  const isListed = async () => isDeepStrictEqual(await brokersAt(address), expected);
  return until(isListed, `the brokers are not ${expected.join()}`);
}

async function coordinatorAt(address = "", keyType = 0) {
  using client = await KafkaClient.open(address);
  const answer = await client.ask(FIND_COORDINATOR, 4, { keyType, coordinatorKeys: ["k"] });
  return answer.coordinators[0] ?? assert.fail();
}

/** The addresses in each answer of the server `b` that has some. */
async function answersAt(address = "") {
  using client = await KafkaClient.open(address);
  const cluster = await client.ask(DESCRIBE_CLUSTER, 1, {
    includeClusterAuthorizedOperations: false,
  });
  const topics = [{ topicName: "__cluster_metadata", partitions: [{ partitionIndex: 0 }] }];
  const { nodes } = await client.ask(DESCRIBE_QUORUM, 2, { topics });
  const own = { resourceType: BROKER_RESOURCE, resourceName: String(brokerId("b")) };
  const resources = [{ ...own, configurationKeys: ["advertised.listeners"] }];
  const { results } = await client.ask(DESCRIBE_CONFIGS, 1, { resources, includeSynonyms: false });
  return {
    metadata: await brokersAt(address),
    cluster: cluster.brokers.map(textOf).sort(),
    quorum: nodes.flatMap(({ listeners }) => listeners.map(textOf)).sort(),
    coordinators: [await coordinatorAt(address), await coordinatorAt(address, 1)].map(textOf),
    listeners: results[0]?.configs[0]?.value,
  };
}

test("each answer has the addresses of the client's port, also of a replaced server", async (t) => {
  const servers = await startCluster(t, 3, {
    settingsFor: (at) => withSecondPort(TestCluster.nameOf(at)),
  });
  const [a, b, c] = servers.agents;
  assert.ok(a !== undefined && b !== undefined && c !== undefined);
  const expected = (addresses: readonly string[]) => {
    const [leader, own] = addresses;
    const all = addresses.toSorted();
    const coordinators = [leader, leader];
    const listeners = `PLAINTEXT://${own}`;
    return { metadata: all, cluster: all, quorum: all, coordinators, listeners };
  };
  // A server that has just joined can be listed before its first report, and then hidden until it serves.
  const untilAnswered = (address: string | undefined, addresses: readonly string[]) => {
    let answers: unknown;
    return until(
      async () => isDeepStrictEqual((answers = await answersAt(address)), expected(addresses)),
      () => `the answers are ${JSON.stringify(answers)}`,
    );
  };
  await untilAnswered(b.kafkaExternalAddress, ["a", "b", "c"].map(outside));
  const inside = [a, b, c].map(({ kafkaAddress = "" }) => kafkaAddress);
  await untilAnswered(b.kafkaAddress, inside);

  await c.close();
  await servers.start(2, { ...withSecondPort("new"), dataDir: `${c.dataDir}-new` });
  await untilListed(b.kafkaExternalAddress, ["a", "b", "new"].map(outside));
});

test("a server without the second port is hidden from clients outside, also as the leader", async (t) => {
  const servers = await startCluster(t, 2, {
    settingsFor: (at) => (at === 0 ? { kafkaPort: "auto" } : withSecondPort("b")),
  });
  const [a, b] = servers.agents;
  assert.ok(a !== undefined && b !== undefined);
  await untilListed(b.kafkaAddress, [a, b].map(({ kafkaAddress = "" }) => kafkaAddress).sort());
  assert.deepEqual(await brokersAt(b.kafkaExternalAddress), [outside("b")]);
  const { errorCode, errorMessage } = await coordinatorAt(b.kafkaExternalAddress);
  assert.equal(errorCode, COORDINATOR_NOT_AVAILABLE);
  assert.match(errorMessage ?? "", /the leader does not advertise an address/);

  await servers.lead(b);
  assert.equal(textOf(await coordinatorAt(b.kafkaExternalAddress)), outside("b"));
});

test("a server that stops closes the second port and its connections", async (t) => {
  const agent = await startServer(t, withSecondPort("a"));
  const address = agent.kafkaExternalAddress ?? "";
  using client = await KafkaClient.open(address);
  await client.ask(METADATA, 12, { topics: [] });
  await agent.close();
  await assert.rejects(client.ask(METADATA, 12, { topics: [] }), /closed the connection/);
  await assert.rejects(KafkaClient.open(address), { code: "ECONNREFUSED" });
});
