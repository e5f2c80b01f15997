/** Outcomes have the permissions of their queue, at all ports. gRPC and HTTP go to a follower. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LOG_METHODS } from "../../src/api/codecs/index.ts";
import { encodeBatch } from "../../src/base/index.ts";
import { FETCH, PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";
import { HttpQueue } from "../support/http-queue.ts";
import { consumeRequest } from "../support/log-server.ts";

const KAFKA_INVALID_TOPIC = 17;
const KAFKA_DENIED = 29;
const NAME = "pay.g.outcomes";
const POLICY = `
p, root, *, administer, allow
p, root, *, produce, allow
p, root, *, consume, allow
p, worker, pay, consume, allow
p, reader, pay, read, allow
p, web, pay, produce, allow
p, owner, pay, administer, allow
p, analyst, *, consume, allow
p, analyst, pay, consume, deny
p, support, pay, consume, allow
p, support, ${NAME}, consume, deny
`;

/** Whether the client may read the topic. All ports must agree. */
async function mayRead(client: GuardedClient, topic: string): Promise<boolean> {
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }];
  const { responses } = await client.kafka.ask(FETCH, 4, { topics: [{ topic, partitions }] });
  const codes = [
    (await client.http(`GET /v1/records?topic=${topic}`)).status,
    (await client.grpc(LOG_METHODS.Consume.path, consumeRequest(0, { log: topic }))).status,
    responses[0]?.partitions[0]?.errorCode,
  ];
  const isListed = (await client.http("GET /v1/topics")).text.includes(`"${topic}"`);
  assert.deepEqual(codes, isListed ? [200, 0, 0] : [403, 7, KAFKA_DENIED]);
  return isListed;
}

test("outcomes belong to their queue", async (t) => {
  const { as } = await startGuarded(t, POLICY, { model: DENY_MODEL, servers: 2 });
  const root = await as("root");
  const worker = await as("worker");
  const analyst = await as("analyst");
  const support = await as("support");
  const owner = await as("owner");
  const queueOf = (client: GuardedClient): HttpQueue =>
    new HttpQueue((...call) => client.http(...call), "pay");
  await queueOf(root).add("a");
  assert.equal(await mayRead(worker, NAME), false);
  await queueOf(worker).report(await queueOf(worker).lease(), { result: '"91,000"' });
  await queueOf(root).outcomes();

  await t.test("the queue's readers may read them, unless a line denies either topic", async () => {
    const clients = [worker, await as("reader"), await as("web"), analyst, support];
    const allowed = await Promise.all(clients.map((each) => mayRead(each, NAME)));
    assert.deepEqual(allowed, [true, true, false, false, false]);
  });

  await t.test("a line that denies only the outcomes hides results in lookups", async () => {
    for (const route of ["/record?job_id=a&", "?state=finished&"]) {
      const path = `GET /v1/jobs${route}topic=pay&group=g`;
      assert.match((await worker.http(path)).text, /91,000/);
      assert.doesNotMatch((await support.http(path)).text, /91,000/);
    }
  });

  await t.test("only a client that may consume the queue can create a group for them", async () => {
    const route = `POST /v1/work?topic=${NAME}&group=audit`;
    assert.equal((await (await as("reader")).http(route, {})).status, 403);
    assert.match((await worker.http(route, { max_leases: 1 })).text, /91,000/);
  });

  await t.test("no client can append to them", async () => {
    const record = { value: "{}" };
    for (const [route, body] of [
      [`POST /v1/records?topic=${NAME}`, record],
      [`POST /v1/records?topic=${NAME}&partition=all`, { key: "k", ...record }],
      [`POST /v1/schedule?topic=${NAME}`, { changes: [{ record, delay_ms: 1 }] }],
    ] as const) {
      assert.match((await root.http(route, body)).text, /clients cannot append/, route);
    }
    const records = encodeBatch([{ value: Buffer.from("{}") }], { nowMs: 1 });
    const topicData = [{ name: NAME, partitionData: [{ index: 0, records }] }];
    const { responses } = await root.kafka.ask(PRODUCE, 7, {
      acks: -1,
      timeoutMs: 60_000,
      topicData,
    });
    assert.equal(responses[0]?.partitionResponses[0]?.errorCode, KAFKA_INVALID_TOPIC);
    assert.equal((await queueOf(root).outcomes()).length, 1);
  });

  await t.test("a client's topic with such a name has only its own permissions", async () => {
    const own = "pay.own.outcomes";
    await root.http(`POST /v1/records?topic=${own}&create=true`, { value: "private" });
    assert.deepEqual([await mayRead(worker, own), await mayRead(analyst, own)], [false, true]);
    assert.equal((await owner.http(`POST /v1/topics/delete?topic=${own}`, {})).status, 403);
  });

  await t.test("the queue's administrator can delete them", async () => {
    const route = `POST /v1/topics/delete?topic=${NAME}`;
    assert.equal((await worker.http(route, {})).status, 403);
    assert.equal((await owner.http(route, {})).status, 200);
  });
});
