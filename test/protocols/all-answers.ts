import assert from "node:assert/strict";
import { Client, credentials } from "@grpc/grpc-js";
import type { Agent } from "../../src/agent/index.ts";
import { CLUSTER_METHODS, CONTROL_METHODS, LOG_METHODS } from "../../src/api/codecs/index.ts";
import { DESCRIBE_GROUPS, FETCH } from "../../src/protocols/kafka/messages/index.ts";
import { call } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { consumeRequest } from "../support/log-server.ts";

/** The settings that `answersWith` needs. */
export const ALL_PORTS = {
  httpPort: "auto",
  healthPort: "auto",
  kafkaPort: "auto",
  externalPort: "auto",
  advertiseExternalAddr: "outside.invalid:8400",
} as const;

/**
 * Reads all records and a group at each port. Returns the answers that have a text, also in Base64, as
 * `<port> <protocol> <topic or group>`.
 */
export async function answersWith(agent: Agent, text: string, group: string): Promise<Set<string>> {
  const found = new Set<string>();
  const look = (where: string, answer: string): void => {
    if (answer.includes(text) || answer.includes(btoa(text))) found.add(where);
  };
  const http = async (address: string | undefined, path: string, body?: string) => {
    const response = await fetch(`http://${address}${path}`, body ? { method: "POST", body } : {});
    assert.equal(response.status, 200, path);
    return response.text();
  };
  const topics = [...agent.replica.topicTable.all];
  const places = topics.flatMap(({ name: topic, partitions }) =>
    partitions.flatMap(({ partition, lowestOffset, nextOffset }) =>
      Array.from({ length: nextOffset - lowestOffset }, (_, at) => {
        return { topic, partition, offset: lowestOffset + at };
      }),
    ),
  );
  const ports = { rpc: agent.rpcAddress, external: agent.externalAddress, http: agent.httpAddress };
  for (const [port, address = ""] of Object.entries(ports)) {
    for (const { name } of topics) {
      const query = `?topic=${name}&partition=all`;
      look(`${port} HTTP ${name}`, await http(address, `/v1/records${query}`));
      look(`${port} search ${name}`, await http(address, `/v1/search${query}`, "{}"));
    }
    look(`${port} HTTP ${group}`, await http(address, `/v1/groups/describe?group=${group}`));
    look(`${port} HTTP status`, await http(address, "/v1/status"));
    if (port === "http") continue;
    const channel = new Client(address, credentials.createInsecure());
    try {
      for (const { topic, partition, offset } of places) {
        const request = consumeRequest(offset, { log: topic, partition });
        const answer = await call(channel, LOG_METHODS.Consume.path, request);
        look(`${port} gRPC ${topic}`, answer.text);
      }
      const request = CONTROL_METHODS.DescribeGroup.encodeRequest({ group, log: "" });
      const answer = await call(channel, CLUSTER_METHODS.DescribeGroup.path, request);
      look(`${port} gRPC ${group}`, answer.text);
    } finally {
      channel.close();
    }
  }
  look("health HTTP metrics", await http(agent.healthAddress, "/metrics"));

  using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
  for (const { topic, partition, offset: fetchOffset } of places) {
    const partitions = [{ partition, fetchOffset, partitionMaxBytes: 1_000_000 }];
    const { responses } = await kafka.ask(FETCH, 4, { topics: [{ topic, partitions }] });
    const { errorCode, records } = responses[0]?.partitions[0] ?? assert.fail(topic);
    // An erasure makes the leader rewrite the consumer state, and delete its earlier records.
    const lowest = agent.replica.topicTable.named(topic)?.partitions[partition]?.lowestOffset ?? 0;
    assert.ok(errorCode === 0 || fetchOffset < lowest, `${topic}: error ${errorCode}`);
    look(`kafka Fetch ${topic}`, Buffer.concat([records ?? []].flat()).toString("latin1"));
  }
  const described = await kafka.ask(DESCRIBE_GROUPS, 0, { groups: [group] });
  look(`kafka DescribeGroups ${group}`, JSON.stringify(described));
  return found;
}
