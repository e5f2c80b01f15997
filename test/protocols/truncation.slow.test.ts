/** The truncation of a topic, as clients see it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import type { TopicSettings } from "../../src/base/index.ts";
import { ProglogError } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { COMPACT_AT_ONCE, compactWhole } from "../../src/cluster/replica/testing/compacted.ts";
import { RawProducer, TOPIC } from "../kafka/raw-producer.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { runCli, startServer } from "../support/server.ts";

async function sceneOf(t: TestContext, settings: TopicSettings = {}) {
  const agent = await startServer(t, {
    fsync: "relaxed",
    kafkaPort: "auto",
    httpAllowOrigin: ["*"],
  });
  const client = connect(agent.rpcAddress);
  const operator = new ClusterClient(agent.rpcAddress);
  t.after(async () => {
    operator.close();
    await client.close();
  });
  await client.createTopic(TOPIC, { partitions: 3, settings });
  const append = async (partition: number, ...values: string[]): Promise<void> => {
    for (const value of values) {
      await client.topic(TOPIC, { partition }).produce({ key: value, value });
    }
  };
  /** As `offset:value`. */
  const read = async (partition: number, topic = TOPIC): Promise<string[]> => {
    const texts: string[] = [];
    for await (const record of client.topic(topic, { partition }).records()) {
      texts.push(`${record.offset}:${record.text()}`);
    }
    return texts;
  };
  const post = (query: string, init: RequestInit = {}): Promise<Response> =>
    fetch(`http://${agent.rpcAddress}/v1/topics/truncate${query}`, { method: "POST", ...init });
  const cli = (...words: string[]) =>
    runCli(["topic", "truncate", ...words, "-a", agent.rpcAddress]);
  return { agent, client, operator, append, read, post, cli };
}

test("one entry empties all partitions, and the offsets continue", async (t) => {
  const { agent, client, append, read, post, cli } = await sceneOf(t);
  await client.produce({ value: "kept" });
  await append(0, "a", "b");
  await append(2, "c");
  const { lastIndex } = agent.replica.status;
  const answer = {
    topic: TOPIC,
    partitions: [2, 0, 1].map((lowest, partition) => ({ partition, lowest })),
  };
  assert.deepEqual(await (await post(`?topic=${TOPIC}`)).json(), answer);
  assert.deepEqual(JSON.parse((await cli(TOPIC, "--json")).stdout), answer);
  assert.equal(agent.replica.status.lastIndex, lastIndex + 1);
  const { partitions } = await client.describeTopic(TOPIC);
  assert.deepEqual(
    partitions.map(({ sizeBytes }) => sizeBytes),
    [0, 0, 0],
  );
  await append(0, "d");
  assert.deepEqual(
    [await read(0), await read(2), await read(0, "default")],
    [["2:d"], [], ["0:kept"]],
  );

  assert.equal((await cli("default")).stdout, "deleted all records in default (1 partition)\n");
  assert.deepEqual([await read(0), await read(0, "default")], [["2:d"], []]);
});

test("a request that is unclear or not allowed deletes nothing", async (t) => {
  const { client, operator, append, read, post, cli } = await sceneOf(t);
  await client.produce({ value: "kept" });
  await append(0, "a");
  await client
    .topic(TOPIC)
    .consumer("billing", { follow: false })
    .run(() => undefined);
  assert.equal((await post("")).status, 400);
  assert.equal((await post(`?topic=${TOPIC}&partition=1`)).status, 400);
  assert.equal((await post(`?topic=${TOPIC}`, { body: '{"partition":1}' })).status, 400);
  assert.equal(
    (await post(`?topic=${TOPIC}`, { headers: { origin: "https://a.example" } })).status,
    403,
  );
  assert.throws(() => operator.ask("TruncateTopic", { log: TOPIC } as never), /"name" is missing/);
  await assert.rejects(operator.ask("TruncateTopic", { name: "" }), { code: "UNKNOWN_LOG" });
  assert.match((await cli("order")).stderr, /did you mean "orders"/);
  await assert.rejects(operator.ask("TruncateTopic", { name: "__proglog_consumers" }), {
    code: "INVALID_ARGUMENT",
  });
  assert.deepEqual([await read(0), await read(0, "default")], [["0:a"], ["0:kept"]]);
});

test("the records that compaction has copied are deleted too", async (t) => {
  const { agent, operator, append, read } = await sceneOf(t, COMPACT_AT_ONCE);
  await append(0, "a", "b", "a");
  await compactWhole(agent.replica, TOPIC);
  await operator.ask("TruncateTopic", { name: TOPIC });
  await append(0, "c", "c");
  await compactWhole(agent.replica, TOPIC);
  assert.deepEqual(await read(0), ["4:c"]);
});

test("an open transaction loses its earlier records, and commits the later ones", async (t) => {
  const { agent, operator, append, read } = await sceneOf(t);
  using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
  const producer = await RawProducer.start(kafka, "transfer");
  await producer.send("earlier");
  await append(0, "behind");
  await operator.ask("TruncateTopic", { name: TOPIC });
  await producer.send("later");
  assert.deepEqual(await read(0), []);
  assert.equal(await producer.end("commit"), 0);
  assert.deepEqual(await read(0), ["2:later"]);
});

test("a leader that cannot confirm its leadership reports no success", async (t) => {
  const { agent, operator } = await sceneOf(t);
  const unconfirmed = new ProglogError("UNAVAILABLE", "no majority answers");
  t.mock.method(agent.replica, "readBarrier", () => Promise.reject(unconfirmed));
  await assert.rejects(operator.ask("TruncateTopic", { name: TOPIC }), /no majority answers/);
});

test("a line that denies a topic also stops an operator of the cluster", async (t) => {
  const policy = "p, ops, default, administer, allow\np, ops, salaries, administer, deny\n";
  const { as } = await startGuarded(t, policy, { model: DENY_MODEL });
  const ops = await as("ops");
  await ops.control("CreateTopic", { name: "news" });
  const statusesFor = async (name: string): Promise<number[]> => [
    (await ops.control("TruncateTopic", { name })).status,
    (await ops.http(`POST /v1/topics/truncate?topic=${name}`)).status,
  ];
  assert.deepEqual(await statusesFor("news"), [0, 200]);
  assert.deepEqual(await statusesFor("salaries"), [7, 403]);
});
