/** The outcomes topic of a queue: Kafka clients, retention, erasure, deletion and mirrors. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import kafkajs from "kafkajs";
import { Deferred } from "../../src/base/index.ts";
import type { StoredOutcome } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { until } from "../support/cluster.ts";
import { httpAt, HttpQueue } from "../support/http-queue.ts";
import { startServer, succeeds } from "../support/server.ts";

async function sceneOf(t: TestContext) {
  const agent = await startServer(t, { kafkaPort: "auto", kafkaGroupDelay: 0, fsync: "relaxed" });
  const client = connect(agent.rpcAddress);
  const queue = new HttpQueue(httpAt(agent.rpcAddress), "pay");
  const ids = async (): Promise<unknown[]> => (await queue.outcomes()).map((each) => each?.id);
  return { agent, client, queue, ids, [Symbol.asyncDispose]: () => client.close() };
}

test("a Kafka group reads the outcomes, with the keys and the positions of their jobs", async (t) => {
  await using scene = await sceneOf(t);
  const { agent, queue } = scene;
  await queue.run("a", "ann");
  const brokers = [agent.kafkaAddress ?? ""];
  const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: "audit", maxWaitTimeInMs: 100 });
  const read: unknown[] = [];
  const all = new Deferred<void>();
  await consumer.connect();
  try {
    await consumer.subscribe({ topic: queue.outcomesTopic, fromBeginning: true });
    await consumer.run({
      eachMessage: ({ message: { key, value, headers = {} } }) => {
        const { state, id, result } = JSON.parse(String(value)) as StoredOutcome;
        const origin = `${String(headers["proglog-topic"])}:${String(headers["proglog-offset"])}`;
        if (read.push([String(key), origin, state, id, result]) === 2) all.resolve();
        return Promise.resolve();
      },
    });
    await queue.add("b", {}, "bob");
    await queue.report(await queue.lease(), { outcome: "reject", error: "no" });
    await all.promise;
  } finally {
    await consumer.disconnect();
  }
  assert.deepEqual(read, [
    ["ann", "pay:0", "finished", "a", "result of a"],
    ["bob", "pay:1", "dead", "b", undefined],
  ]);
});

test("erasing a job erases its outcome, even after its record is deleted", async (t) => {
  await using scene = await sceneOf(t);
  const { client, queue, ids } = scene;
  const operator = new ClusterClient(scene.agent.rpcAddress);
  t.after(() => operator.close());
  const erase = async (from: number): Promise<void> => {
    const erased = await operator.ask("EraseRecords", { log: "pay", from, to: from + 1 });
    assert.equal(erased.incomplete, undefined);
  };
  for (const id of "abcde") await queue.run(id, `key-${id}`);
  await queue.add("f", { delay_ms: 3_600_000 }, "key-f");
  await queue.post("/cancel", { job_id: "f" });

  const { records, deadLetters, incomplete } = await client.eraseKey("pay", "key-a");
  assert.deepEqual([records, deadLetters, incomplete], [2, 0, []]);
  await erase(1);
  assert.deepEqual(await ids(), [undefined, undefined, "c", "d", "e", "f"]);

  await client.truncateTopic("pay");
  await client.eraseKey("pay", "key-c");
  await erase(3);
  await client.eraseKey("pay", "key-f");
  assert.deepEqual((await ids()).filter(Boolean), ["e"]);
  for (const [path, query] of [
    ["", "state=finished"],
    ["/record", "job_id=d"],
  ] as const) {
    assert.doesNotMatch(JSON.stringify(await queue.get(path, query)), /result of [a-d]/);
  }
});

test("a job that is erased while it runs leaves no result", async (t) => {
  await using scene = await sceneOf(t);
  const { client, queue } = scene;
  await queue.add("secret-id", { tenant: "secret-tenant" }, "secret-key");
  const lease = await queue.lease();
  await client.eraseKey("pay", "secret-key");
  await queue.report(lease, { result: '"secret"' });
  await queue.run("b");
  assert.doesNotMatch(await queue.stored(), /secret/);
});

test("erasing a key erases the outcome of a redriven job, and of jobs with a large key", async (t) => {
  await using scene = await sceneOf(t);
  const { client, queue, ids } = scene;
  await queue.add("a", {}, "ann");
  await queue.report(await queue.lease(), { outcome: "reject", error: "no" });
  await queue.post("/wait", { jobs: [{ job_id: "a" }], wait_ms: 30_000 });
  await queue.post("/retry", { job_id: "a" });
  await queue.report(await queue.lease(), { result: "1" });
  const large = "k".repeat(200_000);
  await queue.run("b", large);
  await queue.add("c", { delay_ms: 3_600_000 }, large);
  await queue.post("/cancel", { job_id: "c" });
  assert.deepEqual(await ids(), ["a", "a", "b", "c"]);
  await client.eraseKey("pay", "ann");
  await client.truncateTopic("pay");
  await client.eraseKey("pay", large);
  assert.deepEqual(await queue.outcomes(), [null, null, null, null]);
});

test("retention deletes outcomes while an unfinished job and a reader's group remain", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const queue = new HttpQueue(httpAt(server.address), "pay");
  await client.createTopic("pay", { retention: { ms: 60_000, keepUnfinished: true } });
  await queue.add("later", { delay_ms: 86_400_000 });
  await queue.run("a");
  await queue.add("waiting");
  await client.createGroup("audit", { topic: queue.outcomesTopic });
  await server.advance(600_000);
  await until(async () => (await client.topic(queue.outcomesTopic).offsets()).lowest === 1);
  assert.equal((await queue.get("/counts"))["waiting"], 1);
});

test("deleting a queue deletes its outcomes before the call returns", async (t) => {
  await using scene = await sceneOf(t);
  const { client, queue, ids } = scene;
  await queue.run("a");
  await client.deleteTopic("pay");
  await assert.rejects(client.describeTopic(queue.outcomesTopic), { code: "UNKNOWN_LOG" });
  await queue.run("b");
  assert.deepEqual(await ids(), ["b"]);
});

test("a mirror copies outcomes into an ordinary topic, which erasures of the queue's copy cover", async (t) => {
  await using source = await sceneOf(t);
  await using target = await sceneOf(t);
  await source.queue.run("a", "ann");
  await source.queue.run("b", "bob");
  const sides = ["--from", source.agent.rpcAddress, "--to", target.agent.rpcAddress];
  for (const topic of ["pay", source.queue.outcomesTopic]) {
    await succeeds(["mirror", topic, ...sides, "--until-end"]);
  }
  await target.client.eraseKey("pay", "ann");
  assert.deepEqual(await target.ids(), [undefined, "b"]);
  await assert.rejects(target.queue.work(), /cannot store outcomes/);
});
