/** Two clients use one name of consumers for different topics. Their commands pass through a follower. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";

const GROUP_DENIED = 30;
const POLICY = `
p, root, *, administer
p, watcher, *, monitor
p, alice, news, consume
p, bob, salaries, consume
p, bob, salaries.index.dead, consume
p, carol, weather, consume
`;

test("a client sees and changes only the topics of a name that it may consume", async (t) => {
  const { as } = await startGuarded(t, POLICY, { servers: 2 });
  const root = await as("root");
  const watcher = await as("watcher");
  const alice = await as("alice");
  const bob = await as("bob");
  const carol = await as("carol");
  const group = "index";
  for (const [client, name] of [
    [alice, "news"],
    [bob, "salaries"],
  ] as const) {
    await root.control("CreateTopic", { name, partitions: 1, settings: {} });
    const { status, text } = await client.http(`POST /v1/work?topic=${name}&group=${group}`, {});
    assert.equal(status, 200, text);
  }
  const topicsFor = async (client: GuardedClient): Promise<string[] | number> => {
    const { status, text } = await client.http(`GET /v1/groups/describe?group=${group}`);
    if (status !== 200) return status;
    return (JSON.parse(text) as { topics: { topic: string }[] }).topics.map(({ topic }) => topic);
  };
  assert.deepEqual(await Promise.all([alice, watcher, carol].map(topicsFor)), [
    ["news"],
    ["news", "salaries"],
    403,
  ]);
  // Rates need no `monitor`, and cover only the client's own topics.
  const described = await alice.http(`GET /v1/groups/describe?group=${group}`);
  assert.equal(described.text.match(/"completed_records"/g)?.length, 1);
  assert.match((await alice.http("GET /v1/groups")).text, /index/);
  assert.doesNotMatch((await carol.http("GET /v1/groups")).text, /index/);
  assert.doesNotMatch((await carol.http("GET /v1/groups/describe?group=indes")).text, /index/);

  const changes = {
    reset: { to: "end" },
    redrive: {},
    skip: { offset: 0 },
    change: { paused: true },
  };
  for (const [verb, fields] of Object.entries(changes)) {
    const statusFor = async (client: GuardedClient, topic?: string): Promise<number> =>
      (await client.http(`POST /v1/groups/${verb}`, { group, topic, ...fields })).status;
    const denied = [statusFor(alice, "salaries"), statusFor(watcher, "news"), statusFor(carol)];
    assert.deepEqual(await Promise.all(denied), [403, 403, 403], verb);
  }

  // A redrive reads the topic of the dead letters.
  const redrive = async (client: GuardedClient, topic: string): Promise<number> =>
    (await client.http("POST /v1/groups/redrive", { group, topic })).status;
  const redrives = [redrive(alice, "news"), redrive(root, "news"), redrive(bob, "salaries")];
  assert.deepEqual(await Promise.all(redrives), [403, 200, 200]);
  const change = async (client: GuardedClient, fields: object): Promise<number> =>
    (await client.http("POST /v1/groups/change", { group, ...fields })).status;
  const letters = [{ from: 0, to: 1 }];
  for (const fields of [{ redrive: letters }, { discard: letters }]) {
    assert.deepEqual([await change(alice, fields), await change(bob, fields)], [403, 200]);
  }
  assert.equal(await change(alice, { paused: true }), 200);
  assert.match((await alice.http("GET /v1/groups")).text, /"paused":true/);
  assert.doesNotMatch((await bob.http("GET /v1/groups")).text, /paused/);

  const codeFor = async ({ kafka: client }: GuardedClient) =>
    (await client.ask(kafka.OFFSET_FETCH, 5, { groupId: group, topics: null })).errorCode;
  assert.deepEqual([await codeFor(alice), await codeFor(watcher)], [GROUP_DENIED, 0]);
  assert.deepEqual((await carol.kafka.ask(kafka.LIST_GROUPS, 2, {})).groups, []);

  assert.equal((await alice.http("POST /v1/groups/delete", { group })).status, 200);
  assert.deepEqual(await topicsFor(watcher), ["salaries"]);
});
