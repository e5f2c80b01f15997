/** The routes with which a page shows many topics: totals, readers and permissions. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { until } from "../support/cluster.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";
import {
  GROUP_SORTS,
  type GroupSort,
  limits,
  TOPIC_SORTS,
  type TopicSort,
} from "../../src/base/index.ts";
import { connect } from "../../src/clients/browser/index.ts";
import type { PageOptions, SortedPageOptions } from "../../src/clients/browser/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { topicReadersListedMax } from "../../src/groups/admin/limits.ts";
import { OFFSET_COMMIT } from "../../src/protocols/kafka/messages/index.ts";

function commit(
  kafka: KafkaClient,
  groupId: string,
  offsets: Record<string, number>,
): Promise<unknown> {
  const topics = Object.entries(offsets).map(([name, committedOffset]) => ({
    name,
    partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: "" }],
  }));
  return kafka.ask(OFFSET_COMMIT, 2, { groupId, topics });
}

test("pages of totals have each topic once, with default, and follow changes", async (t) => {
  const agent = await startServer(t, { fsync: "relaxed" });
  const log = connect(`http://${agent.httpAddress}`);
  const pages = async (options: PageOptions): Promise<string> => {
    const { topics, more } = await log.topicPage(options);
    const names = topics.map(({ name }) => name);
    return names.join() + (more ? ` ${await pages({ ...options, after: names.at(-1) })}` : "");
  };
  assert.equal(await pages({}), "default");
  for (const name of ["z", "b", "d", "default2", "a"]) await log.createTopic(name);
  assert.equal(await pages({ limit: 1 }), "a b d default default2 z");
  assert.equal(await pages({ limit: 2 }), "a,b d,default default2,z");
  assert.equal(await pages({ limit: 3 }), "a,b,d default,default2,z");
  assert.equal(await pages({ prefix: "d", limit: 2 }), "d,default default2");
  assert.equal(await pages({ prefix: "e" }), "");
  for (const name of ["b", "z", "default2"]) await log.deleteTopic(name);
  await log.createTopic("b", { partitions: 2, settings: { "retention.ms": "3600000" } });
  await log.createTopic("gone");
  await log.deleteTopic("gone");
  assert.equal(await pages({ limit: 3 }), "a,b,d default");

  await log.topic("b", { partition: 0 }).produce({ value: "1" });
  await log.topic("b", { partition: 1 }).produceAll([{ value: "2" }, { value: "3" }]);
  const { id, partitions } = await log.describeTopic("b");
  assert.deepEqual((await log.topicPage({ prefix: "b" })).topics, [
    {
      name: "b",
      id,
      settings: { "retention.ms": "3600000" },
      isInternal: false,
      partitions: 2,
      records: 3,
      appendedRecords: 3,
      sizeBytes: partitions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    },
  ]);

  const ofDefault = async () => (await log.topicPage({ prefix: "default" })).topics[0];
  await log.produce({ value: "1" });
  await log.changeTopic("default", { retention: { ms: 7_200_000, bytes: 2 ** 30 } });
  await log.changeTopic("default", { retention: { bytes: Infinity } });
  const { records, settings, sizeBytes } = (await ofDefault()) ?? assert.fail();
  assert.deepEqual([records, settings, sizeBytes], [1, { "retention.ms": "7200000" }, null]);
  for (const change of [{ retention: { ms: 0 } }, { partitions: 2, retention: { ms: 1 } }]) {
    await assert.rejects(log.changeTopic("default", change), { code: "INVALID_ARGUMENT" });
  }
});

test("the readers of topics are the groups of both kinds, with their lag in each", async (t) => {
  const agent = await startServer(t, { fsync: "relaxed", kafkaPort: "auto" });
  const url = `http://${agent.httpAddress}`;
  const log = connect(url);
  for (const name of ["a", "b", "c"]) {
    await log
      .topic(name, { create: true })
      .produceAll([{ value: "1" }, { value: "2" }, { value: "3" }]);
  }
  using kafka = await KafkaClient.open(agent.kafkaAddress ?? "");
  await commit(kafka, "k", { a: 1, b: 2, c: 0 });
  const body = JSON.stringify({ settings: { from: "start" } });
  await (await fetch(`${url}/v1/work?topic=a&group=c`, { method: "POST", body })).text();
  const unknown = Array.from({ length: limits.topicsNamedMax }, (_, at) => `unknown-${at}`);
  assert.deepEqual(await log.topicReaders(["b", ...unknown, "a"]), {
    readers: [
      { topic: "b", group: "k", kind: "kafka", lagRecords: 1 },
      { topic: "a", group: "c", kind: "consumer", lagRecords: 3 },
      { topic: "a", group: "k", kind: "kafka", lagRecords: 2 },
    ],
    incomplete: [],
  });
  assert.equal(
    (await log.permissions({ topics: [...unknown, "a"] })).topics.length,
    unknown.length + 1,
  );
  assert.deepEqual((await log.groupPage({ after: "c", limit: 1 })).groups[0]?.name, "k");
  for (const list of [[...unknown, "a"].join(), "a,,b"]) {
    assert.equal((await fetch(`${url}/v1/topics/readers?topics=${list}`)).status, 400);
  }

  await log.deleteGroup("c");
  await log.deleteGroup("k", { topic: "a" });
  assert.deepEqual((await log.topicReaders(["a"])).readers, []);
  await Promise.all(
    Array.from({ length: topicReadersListedMax }, (_, at) => commit(kafka, `g${at}`, { c: 0 })),
  );
  const { readers, incomplete } = await log.topicReaders(["b", "c"]);
  assert.deepEqual([readers.length, incomplete], [1 + topicReadersListedMax, ["c"]]);
});

const POLICY = `
p, root, *, administer
p, root, *, consume
p, alice, news, consume
p, alice, drafts, produce
p, alice, drafts, administer
p, alice, inbox, produce
p, ops, default, administer
p, watcher, default, monitor
p, writer, *, produce
`;

test("a client sees its own permissions, topics and groups, also at a follower", async (t) => {
  const { as, cluster, events, policyFiles } = await startGuarded(t, POLICY, { servers: 2 });
  const root = await as("root");
  const alice = await as("alice");
  const stranger = await as("stranger");
  const get = async <T>(client: GuardedClient, path: string): Promise<T> =>
    JSON.parse((await client.http(`GET ${path}`)).text) as T;
  const none = { produce: false, consume: false, administer: false, change_groups: false };
  assert.deepEqual(await get(alice, "/v1/permissions?topics=news,drafts,inbox,salaries"), {
    subject: "alice",
    monitor: false,
    create_topics: true,
    topics: [
      { topic: "news", ...none, consume: true, change_groups: true },
      { topic: "drafts", ...none, produce: true, administer: true },
      { topic: "inbox", ...none, produce: true },
      { topic: "salaries", ...none },
    ],
  });
  const ofStranger = { subject: "stranger", monitor: false, create_topics: false, topics: [] };
  assert.deepEqual(await get(stranger, "/v1/permissions"), ofStranger);
  const ofNews = "/v1/permissions?topics=news";
  assert.deepEqual(await get(await as("watcher"), ofNews), {
    subject: "watcher",
    monitor: true,
    create_topics: false,
    topics: [{ topic: "news", ...none }],
  });
  const topicsOf = async (name: string, path: string): Promise<unknown> =>
    (await get<{ topics: unknown }>(await as(name), path)).topics;
  assert.deepEqual(await topicsOf("ops", ofNews), [
    { topic: "news", ...none, administer: true, change_groups: true },
  ]);
  assert.deepEqual(await topicsOf("writer", "/v1/permissions?topics=__proglog_groups"), [
    { topic: "__proglog_groups", ...none },
  ]);
  assert.deepEqual(
    events.filter(({ event }) => event === "access.denied"),
    [],
  );

  for (const name of ["news", "salaries"]) {
    await root.http(`POST /v1/topics?topic=${name}`, {});
    await root.http(`POST /v1/work?topic=${name}&group=index`, {});
  }
  // With TLS, a page without it is not the server's own, whatever its host and port.
  const { rpcAddress } = cluster.agents.find(({ replica }) => !replica.isLeading) ?? assert.fail();
  for (const [scheme, status] of Object.entries({ https: 200, http: 403 })) {
    const headers = { origin: `${scheme}://${rpcAddress}` };
    assert.equal((await root.http("POST /v1/search", {}, headers)).status, status);
  }
  await commit(root.kafka, "both", { news: 0, salaries: 0 });
  const readers = async (client: GuardedClient): Promise<string[]> => {
    type Answer = { readers: { topic: string; group: string }[] };
    const answer = await get<Answer>(client, "/v1/topics/readers?topics=news,salaries");
    return answer.readers.map(({ topic, group }) => `${group} ${topic}`);
  };
  assert.deepEqual(await readers(alice), ["index news"]);
  assert.equal((await readers(root)).length, 4);

  const names = async (client: GuardedClient): Promise<string> => {
    const { topics } = await get<{ topics: { name: string }[] }>(
      client,
      "/v1/topics/totals?after=a",
    );
    return topics.map(({ name }) => name).join();
  };
  for (const search of ["topics/totals?sort=size", "groups?sort=lag"]) {
    const { text } = await alice.http(`GET /v1/${search}`);
    assert.match(text, /"matches":1\b/);
    assert.doesNotMatch(text, /salaries|default|both/);
  }
  assert.equal(await names(alice), "news");
  assert.equal(await names(root), "default,news,salaries");
  for (const file of policyFiles) writeFileSync(file, `${POLICY}p, alice, salaries, consume\n`);
  await until(async () => (await names(alice)) === "news,salaries", "the list has not changed");
});

test("topics and groups are found by any part of the name, and sorted across pages", async () => {
  await using server = await startTestServer();
  using kafka = await KafkaClient.open(server.kafka);
  for (const [name, count] of Object.entries({ "a-EU": 1, "b-us": 3, "c-eu": 2, "eu.e": 2 })) {
    await server.client().createTopic(name);
    for (let at = 0; at < count; at++) await server.client().topic(name).produce({ value: "x" });
    await commit(kafka, name, { [name]: 0 });
  }
  for (const log of [connect(server.httpUrl), server.client()]) {
    const topics = async (options: SortedPageOptions<TopicSort>): Promise<string> => {
      const page = await log.topicPage({ ...options, limit: 1 });
      const last = page.topics[0] ?? assert.fail();
      const next = { after: last.name, afterValue: TOPIC_SORTS[options.sort ?? "name"](last) };
      return `${last.name} ${page.more ? await topics({ ...options, ...next }) : page.matches}`;
    };
    const groups = async (options: SortedPageOptions<GroupSort>): Promise<string> => {
      const page = await log.groupPage({ ...options, limit: 1 });
      const last = page.groups[0] ?? assert.fail();
      const next = { after: last.name, afterValue: GROUP_SORTS[options.sort ?? "name"](last) };
      return `${last.name} ${page.more ? await groups({ ...options, ...next }) : page.matches}`;
    };
    for (const list of [topics, groups]) {
      assert.equal(await list({ contains: "Eu" }), "a-EU c-eu eu.e 3");
      assert.equal(await list({ contains: "-", descending: true }), "c-eu b-us a-EU 3");
      assert.equal(await list({ contains: "eu", prefix: "c" }), "c-eu 1");
    }
    assert.equal(await topics({ contains: "fault" }), "default 1");
    assert.equal(await topics({ contains: "-", sort: "records" }), "a-EU c-eu b-us 3");
    assert.equal(await groups({ sort: "lag", descending: true }), "b-us c-eu eu.e a-EU 4");
  }
});
