/** Transactions across a change of the leader, and between subjects. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import {
  API_VERSIONS,
  DESCRIBE_GROUPS,
  DESCRIBE_TRANSACTIONS,
  LIST_TRANSACTIONS,
} from "../../src/protocols/kafka/messages/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { offsetOf, RawProducer, TOPIC } from "./raw-producer.ts";

const NEW_TOPIC = { name: TOPIC, partitions: 1, settings: {} };

test("the next leader keeps offsets pending, closes its older connections, and commits", async (t) => {
  const servers = await startCluster(t, 2, { settings: { kafkaPort: "auto", fsync: "relaxed" } });
  const first = await servers.untilLed();
  const second = servers.agents.find((agent) => agent !== first) ?? assert.fail();
  const connect = async ({ kafkaAddress = "" }: Agent): Promise<KafkaClient> => {
    const client = await KafkaClient.open(kafkaAddress);
    t.after(() => client[Symbol.dispose]());
    await client.ask(API_VERSIONS, 0, {});
    return client;
  };
  await using cluster = new ClusterClient(first.rpcAddress);
  await cluster.ask("CreateTopic", NEW_TOPIC);
  const before = await RawProducer.start(await connect(first), "copier");
  assert.equal(await before.sendOffset("input", 3), 0);
  assert.equal(await before.end("commit"), 0);
  await before.send("a");
  assert.equal(await before.sendOffset("input", 7), 0);
  const older = await connect(second);
  assert.equal(await before.on(older).end("commit"), 16);

  await cluster.ask("TransferLeadership", { to: second.membership.name });
  await older.closed;
  const after = before.on(await connect(second));
  await until(async () => (await offsetOf(after.client, "input", false)) === 3, "no offsets");
  assert.equal(await offsetOf(after.client, "input"), "error 88");
  assert.equal(await before.end("abort"), 16);
  assert.equal(await after.end("commit"), 0);
  assert.equal(await offsetOf(after.client, "input"), 7);
});

const POLICY = `
${["produce", "consume", "administer"].map((action) => `p, root, *, ${action}`).join("\n")}
p, copier, orders, produce
p, copier, orders, consume
p, writer, orders, produce
p, other, news, produce
p, other, news, consume
p, ops, default, administer
`;

test("a transactional id belongs to its first subject, until an operator fences it", async (t) => {
  const { as } = await startGuarded(t, POLICY, { servers: 1 });
  await (await as("root")).control("CreateTopic", NEW_TOPIC);
  const kafkaOf = async (name: string): Promise<KafkaClient> => (await as(name)).kafka;
  const copier = await kafkaOf("copier");
  const writer = await kafkaOf("writer");
  const other = await kafkaOf("other");
  const ops = await kafkaOf("ops");
  const producer = await RawProducer.start(copier, "copier");
  await producer.send("a");
  assert.equal(await producer.sendOffset("input", 1), 0);
  assert.equal(await new RawProducer(writer, "copier").init(), 53);
  assert.equal(await producer.on(writer).add(), 53);
  assert.equal(await producer.on(writer).end("abort"), 53);

  const seenBy = async (client: KafkaClient): Promise<unknown[]> => {
    const filters = { stateFilters: [], producerIdFilters: [] };
    const listed = await client.ask(LIST_TRANSACTIONS, 0, filters);
    const described = await client.ask(DESCRIBE_TRANSACTIONS, 0, { transactionalIds: ["copier"] });
    return [listed.transactionStates.length, described.transactionStates[0]?.errorCode];
  };
  assert.deepEqual(await seenBy(copier), [1, 0]);
  assert.deepEqual(await seenBy(ops), [1, 0]);
  assert.deepEqual(await seenBy(writer), [0, 53]);
  assert.equal(await producer.end("commit"), 0);

  const withoutConsume = await RawProducer.start(writer, "writer");
  assert.equal(await withoutConsume.sendOffset("new", 1), 30);
  const ofNews = await RawProducer.start(other, "other");
  assert.equal(await ofNews.add(), 29);
  assert.equal(await ofNews.sendOffset("input", 9), 30);
  assert.equal(await ofNews.sendOffset("new", 9), 29);
  const { groups } = await other.ask(DESCRIBE_GROUPS, 2, { groups: ["input"] });
  assert.equal(groups[0]?.errorCode, 30);

  await producer.send("b");
  await RawProducer.start(ops, "copier");
  assert.equal(await producer.end("commit"), 90);
  await RawProducer.start(writer, "copier");
});
