/** Dead letters are as protected as their source, at all ports. gRPC and HTTP go to a follower. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import * as api from "../../src/api/codecs/index.ts";
import { deadTopicOf } from "../../src/base/index.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { until } from "../support/cluster.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";
import { consumeRequest } from "../support/log-server.ts";

const GRPC_DENIED = 7;
const KAFKA_DENIED = 29;
const LONG = "t".repeat(240);
const POLICY = `
p, root, *, administer, allow
p, root, *, produce, allow
p, root, *, consume, allow
p, analyst, *, consume, allow
p, analyst, default, monitor, allow
p, analyst, salaries, consume, deny
p, analyst, default, consume, deny
p, analyst, ${LONG}, consume, deny
p, reader, salaries, consume, allow
p, writer, *, consume, allow
p, writer, salaries.own.dead, produce, allow
`;

interface Leased {
  readonly leases: { lease: string; records: { offset: number }[] }[];
}

/** Makes a dead letter of the first record of a topic. */
async function giveUp(client: GuardedClient, topic: string, group: string): Promise<void> {
  const route = `POST /v1/work?topic=${topic}&group=${group}`;
  const { status, text } = await client.http(route, { max_leases: 1, wait_ms: 30_000 });
  assert.equal(status, 200, text);
  const results = (JSON.parse(text) as Leased).leases.map(({ lease, records }) => {
    return { lease, offset: records[0]?.offset, outcome: "reject" };
  });
  await client.http(route, { results });
}

async function assertHidden(client: GuardedClient, topic: string): Promise<void> {
  for (const route of [
    `GET /v1/records?topic=${topic}`,
    `GET /v1/offsets?topic=${topic}`,
    `GET /v1/topics/describe?topic=${topic}`,
    `POST /v1/search?topic=${topic}`,
    `POST /v1/work?topic=${topic}&group=peek`,
  ]) {
    const { status } = await client.http(route, route.startsWith("POST") ? {} : undefined);
    assert.equal(status, 403, route);
  }
  const { path } = api.LOG_METHODS.Consume;
  const request = consumeRequest(0, { log: topic });
  assert.equal((await client.grpc(path, request)).status, GRPC_DENIED);
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }];
  const { responses } = await client.kafka.ask(kafka.FETCH, 4, { topics: [{ topic, partitions }] });
  assert.equal(responses[0]?.partitions[0]?.errorCode, KAFKA_DENIED);
  const lists = [
    (await client.http("GET /v1/topics")).text,
    (await client.http("GET /v1/topics/totals")).text,
    JSON.stringify(await client.kafka.ask(kafka.METADATA, 5, { topics: null })),
  ];
  for (const list of lists) assert.ok(!list.includes(`"${topic}"`), list);
}

test("dead letters belong to their source", async (t) => {
  const { as, policyFiles } = await startGuarded(t, POLICY, { model: DENY_MODEL, servers: 2 });
  const root = await as("root");
  const analyst = await as("analyst");
  const reader = await as("reader");
  const writer = await as("writer");
  const produce = (topic: string, value: string) =>
    root.http(`POST /v1/records?topic=${topic}&create=true`, { value });
  const untilHas = (client: GuardedClient, topic: string, value: string): Promise<void> =>
    until(
      async () => (await client.http(`GET /v1/records?topic=${topic}`)).text.includes(value),
      `${topic} lacks ${value}`,
    );
  for (const topic of ["salaries", "default", "news"]) await produce(topic, "91,000");

  await t.test("a line that denies a topic denies its letters, and theirs", async () => {
    await giveUp(reader, "salaries", "payroll");
    await untilHas(root, "salaries.payroll.dead", "91,000");
    for (const topic of ["salaries.payroll.dead", "default", "news"]) {
      await giveUp(root, topic, "audit");
      await untilHas(root, `${topic}.audit.dead`, "91,000");
    }
    await assertHidden(analyst, "salaries.payroll.dead");
    await assertHidden(analyst, "salaries.payroll.dead.audit.dead");
    await assertHidden(analyst, "default.audit.dead");
    await untilHas(analyst, "news.audit.dead", "91,000");
  });

  await t.test(
    "so it does for a client's topic with such a name, which a mirror may have filled",
    async () => {
      const own = "salaries.own.dead";
      await produce(own, "a note");
      await untilHas(root, own, "a note");
      await assertHidden(analyst, own);
      const refused = await reader.http("POST /v1/work?topic=salaries&group=own", {});
      assert.equal(refused.status, 403);
      assert.match(refused.text, /was not created as its dead-letter topic/);

      await giveUp(writer, "salaries", "own");
      await untilHas(root, own, "91,000");
      await assertHidden(analyst, own);
    },
  );

  await t.test(
    "a stream ends when a shortened name turns out to be of a denied topic",
    async () => {
      const group = "g".repeat(100);
      const own = deadTopicOf({ topic: LONG, name: group });
      await produce(own, "a note");
      await untilHas(analyst, own, "a note");
      const waiting = analyst.http(`GET /v1/records?topic=${own}&offset=1&follow=true&limit=1`);
      await untilHas(analyst, own, "a note");
      await produce(LONG, "91,000");
      await giveUp(root, LONG, group);
      assert.match((await waiting).text, /^\{"error".*PERMISSION_DENIED/);
    },
  );

  await t.test("that outlasts the group, the source, and changes of settings", async () => {
    assert.equal((await reader.http("POST /v1/groups/delete", { group: "payroll" })).status, 200);
    const settings = { "proglog.sources": "", "proglog.derived.foreign": "true" };
    const change = { name: "salaries.payroll.dead", partitions: 0, settings };
    assert.equal((await root.control("SetTopic", change)).status, 0);
    assert.equal((await root.control("DeleteTopic", { name: "salaries" })).status, 0);
    await assertHidden(analyst, "salaries.payroll.dead");
    assert.equal((await root.control("DeleteTopic", { name: change.name })).status, 0);
    await produce(change.name, "a client's");
    await untilHas(root, change.name, "a client's");
    await assertHidden(analyst, change.name);
    await assertHidden(analyst, "salaries.payroll.dead.audit.dead");
  });

  await t.test("without the line, the letters are readable", async () => {
    for (const file of policyFiles) writeFileSync(file, POLICY.replace(/.*salaries.*deny\n/, ""));
    await untilHas(analyst, "salaries.own.dead", "91,000");
    // Recreating their source has deleted the earlier letters of this topic.
    await giveUp(root, "salaries.payroll.dead", "audit");
    await untilHas(analyst, "salaries.payroll.dead.audit.dead", "a client's");
  });
});
