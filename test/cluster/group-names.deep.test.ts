/** A name belongs to consumers or to Kafka's clients, also when both ask a new leader for it at once. */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { Agent } from "../../src/agent/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { GROUP_ERROR } from "../../src/groups/kafka/core/index.ts";
import { OFFSET_COMMIT } from "../../src/protocols/kafka/messages/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { HttpWorker } from "../support/leases.ts";

const NAMES = 20;
const AGAIN: ReadonlySet<number> = new Set([
  GROUP_ERROR.coordinatorLoading,
  GROUP_ERROR.notCoordinator,
]);

async function kafkaGets({ kafkaAddress = "" }: Agent, groupId: string): Promise<boolean> {
  using client = await KafkaClient.open(kafkaAddress);
  const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: null }];
  let code = -1;
  await until(async () => {
    const request = { groupId, topics: [{ name: "orders", partitions }] };
    code = (await client.ask(OFFSET_COMMIT, 2, request)).topics[0]?.partitions[0]?.errorCode ?? -1;
    return !AGAIN.has(code);
  }, "the commit is not decided");
  if (code !== GROUP_ERROR.none) assert.equal(code, GROUP_ERROR.invalidGroupId);
  return code === GROUP_ERROR.none;
}

async function consumerGets({ httpAddress = "" }: Agent, group: string): Promise<boolean> {
  const worker = new HttpWorker(`http://${httpAddress}`, group, "orders");
  let answer = { status: 0, text: "" };
  await until(async () => {
    const response = await worker.call();
    answer = { status: response.status, text: await response.text() };
    return response.status !== 503;
  }, "the call is not decided");
  if (answer.status !== 200) assert.match(answer.text, /Kafka/);
  return answer.status === 200;
}

test("each name has one kind, before and after changes of the leader", async (t) => {
  const servers = await startCluster(t, 3, { settings: { kafkaPort: "auto", fsync: "relaxed" } });
  let leader = await servers.untilLed();
  await using cluster = new ClusterClient(leader.rpcAddress);
  await cluster.ask("CreateTopic", { name: "orders" });
  const kinds = new Map([
    ["first", "consumer"],
    ["second", "kafka"],
  ]);
  assert.ok((await consumerGets(leader, "first")) && (await kafkaGets(leader, "second")));
  for (const round of [1, 2, 3]) {
    const former = leader;
    const next = servers.agents.find((agent) => agent !== former) ?? assert.fail();
    const moved = cluster.ask("TransferLeadership", { to: next.membership.name });
    const names = [...kinds.keys(), ...Array.from({ length: NAMES }, (_, at) => `g${round}-${at}`)];
    const contest = async (name: string): Promise<void> => {
      const [kafka, consumer] = await Promise.all([
        kafkaGets(next, name),
        consumerGets(next, name),
      ]);
      assert.notEqual(kafka, consumer, name);
      const kind = kafka ? "kafka" : "consumer";
      assert.equal(kind, kinds.get(name) ?? kind, name);
      kinds.set(name, kind);
    };
    await Promise.all([moved, ...names.map(contest)]);
    leader = next;
  }
  const { groups } = await cluster.ask("ListGroups", { prefix: "", limit: 0 });
  assert.deepEqual(new Map(groups.map(({ name, kind }) => [name, kind])), kinds);
});
