/** Clients of different topics on one server: their groups, and what they learn of each other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as api from "../../src/api/codecs/index.ts";
import { GROUPS_TOPIC } from "../../src/base/index.ts";
import { subscription } from "../../src/groups/kafka/core/testing/lab.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { offsetOf, RawProducer } from "../kafka/raw-producer.ts";
import { until } from "../support/cluster.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";
import { consumeRequest, produceRequest } from "../support/log-server.ts";

const TOPIC_DENIED = 29;
const GROUP_DENIED = 30;
const POLICY = `
p, root, *, administer, allow
p, root, *, consume, allow
p, root, vault, administer, deny
p, alice, news*, consume, allow
p, alice, news*, produce, allow
p, alice, news*, administer, allow
p, alice, news-secret, consume, deny
p, alice, news-secret, produce, deny
p, alice, news-secret, administer, deny
p, bob, salaries, consume, allow
p, bob, ${GROUPS_TOPIC}, consume, allow
p, carol, *, consume, allow
p, carol, _*, administer, allow
p, carol, vault, consume, deny
`;

async function join(client: GuardedClient, groupId: string, topics: string[], more: object = {}) {
  const protocols = [{ name: "range", metadata: subscription(...topics) }];
  const request = {
    groupId,
    memberId: "",
    sessionTimeoutMs: 60_000,
    protocolType: "consumer",
    protocols,
    ...more,
  };
  const { errorCode, memberId, generationId } = await client.kafka.ask(
    kafka.JOIN_GROUP,
    3,
    request,
  );
  const member = { groupId, memberId, generationId };
  if (errorCode === 0) await client.kafka.ask(kafka.SYNC_GROUP, 2, { ...member, assignments: [] });
  return { errorCode, ...member };
}

async function commit(client: GuardedClient, groupId: string, name: string) {
  const partitions = [{ partitionIndex: 0, committedOffset: 1, committedMetadata: "" }];
  const { topics } = await client.kafka.ask(kafka.OFFSET_COMMIT, 2, {
    groupId,
    topics: [{ name, partitions }],
  });
  return topics[0]?.partitions[0]?.errorCode;
}

const listed = async ({ kafka: client }: GuardedClient): Promise<string[]> =>
  (await client.ask(kafka.LIST_GROUPS, 2, {})).groups.map(({ groupId }) => groupId);

const described = async ({ kafka: client }: GuardedClient, groupId: string) =>
  (await client.ask(kafka.DESCRIBE_GROUPS, 2, { groups: [groupId] })).groups[0]?.errorCode;

test("clients of different topics", async (t) => {
  const { as, events } = await startGuarded(t, POLICY, { model: DENY_MODEL });
  const root = await as("root");
  const alice = await as("alice");
  const bob = await as("bob");
  const carol = await as("carol");
  const create = (name: string) =>
    root.control("CreateTopic", { name, partitions: 1, settings: {} });
  for (const name of ["news", "news-secret", "salaries"]) await create(name);

  await t.test("only clients with some topic find the coordinator", async () => {
    const find = async (client: GuardedClient) =>
      (await client.kafka.ask(kafka.FIND_COORDINATOR, 1, { key: "g" })).errorCode;
    assert.deepEqual([await find(alice), await find(await as("stranger"))], [0, GROUP_DENIED]);
  });

  await t.test("the subscription protects a group that has no offsets yet", async () => {
    const member = await join(bob, "payroll", ["salaries"]);
    assert.equal((await join(alice, "payroll", ["news"])).errorCode, GROUP_DENIED);
    assert.equal((await alice.kafka.ask(kafka.LEAVE_GROUP, 2, member)).errorCode, GROUP_DENIED);
    assert.equal(await commit(alice, "payroll", "news"), GROUP_DENIED);
    assert.deepEqual(
      [await described(alice, "payroll"), await described(carol, "payroll")],
      [GROUP_DENIED, 0],
    );
    assert.equal((await bob.kafka.ask(kafka.HEARTBEAT, 2, member)).errorCode, 0);
    const { text } = await alice.http("GET /v1/groups/describe?group=payroll");
    assert.match(text, /requires permission to consume each topic/);
    assert.doesNotMatch(text, /salaries/);
    assert.doesNotMatch((await alice.http("GET /v1/groups/describe?group=payrol")).text, /payroll/);
    assert.match((await bob.http("GET /v1/groups/describe?group=payrol")).text, /did you mean/);

    await bob.kafka.ask(kafka.LEAVE_GROUP, 2, member);
    assert.deepEqual(await listed(alice), []);
    assert.equal(
      (await join(carol, "payroll", ["salaries"])).errorCode,
      0,
      "a stopped group is free",
    );
  });

  await t.test("a member cannot bring a topic that it may not consume", async () => {
    assert.equal((await join(alice, "mixed", ["news", "news-secret"])).errorCode, GROUP_DENIED);
    assert.equal((await join(alice, "early", ["news-to-come"])).errorCode, 0);
  });

  await t.test("a group without topics belongs to its first subject", async () => {
    const connect = { protocolType: "connect" };
    const worker = await join(bob, "workers", [], connect);
    assert.equal((await join(carol, "workers", [], connect)).errorCode, GROUP_DENIED);
    assert.deepEqual(
      [await described(carol, "workers"), await described(root, "workers")],
      [GROUP_DENIED, 0],
    );
    await bob.kafka.ask(kafka.LEAVE_GROUP, 2, worker);
    assert.equal(await commit(carol, "workers", "news"), GROUP_DENIED, "also while it is stopped");
    assert.equal((await join(bob, "workers", [], connect)).errorCode, 0);
  });

  await t.test("the offsets of a deleted topic do not protect a group", async () => {
    await create("news-old");
    assert.equal(await commit(alice, "former", "news-old"), 0);
    assert.equal(await commit(bob, "former", "salaries"), GROUP_DENIED);
    await root.control("DeleteTopic", { name: "news-old" });
    assert.equal(await commit(bob, "former", "salaries"), 0);
  });

  await t.test(
    "an administrator gives a group back by deleting the offsets of another topic",
    async () => {
      await commit(alice, "digest", "news");
      await root.control("ResetGroup", { group: "digest", topic: "salaries", to: "start" });
      assert.equal(await commit(alice, "digest", "news"), GROUP_DENIED);
      const request = { group: "digest", topic: "salaries", to: "none" };
      assert.equal((await root.http("POST /v1/groups/reset", request)).status, 200);
      assert.match(
        (await root.control("ResetGroup", request)).text,
        /has no committed offsets in the selected partitions/,
      );
      assert.match(
        (await alice.http("GET /v1/groups?prefix=digest")).text,
        /"owner":"alice","size_bytes":54/,
      );
    },
  );

  await t.test("a pattern is not enough to read the topic of all groups", async () => {
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }];
    const fetch = {
      maxWaitMs: 0,
      minBytes: 0,
      maxBytes: 1,
      topics: [{ topic: GROUPS_TOPIC, partitions }],
    };
    const reads = async (client: GuardedClient) => [
      (await client.grpc(api.LOG_METHODS.Consume.path, consumeRequest(0, { log: GROUPS_TOPIC })))
        .status,
      (await client.http(`GET /v1/records?topic=${GROUPS_TOPIC}&offset=0&limit=1`)).status,
      (await client.kafka.ask(kafka.FETCH, 4, fetch)).responses[0]?.partitions[0]?.errorCode,
    ];
    assert.deepEqual(await reads(carol), [7, 403, TOPIC_DENIED]);
    assert.deepEqual(await reads(bob), [0, 200, 0], "by a line that names it");
    assert.deepEqual(await reads(root), [0, 200, 0], "as an operator");
  });

  await t.test("only an administrator of the cluster can delete that topic", async () => {
    assert.equal((await carol.control("DeleteTopic", { name: GROUPS_TOPIC })).status, 7);
  });

  await t.test("a line that denies administer for a topic wins on all ports", async () => {
    const { responses } = await root.kafka.ask(kafka.DELETE_TOPICS, 3, {
      topicNames: ["vault"],
      timeoutMs: 1,
    });
    assert.deepEqual([responses[0]?.errorCode, (await create("vault")).status], [TOPIC_DENIED, 7]);
  });

  await t.test("no hint names a topic that the client may not use", async () => {
    const { Produce, ProduceStream, ProduceGroups, Consume, ConsumeStream } = api.LOG_METHODS;
    const errorsAbout = async (log: string): Promise<string[]> => {
      const record = produceRequest("x", { log });
      const answers = [
        await alice.grpc(Produce.path, record),
        await alice.grpc(ProduceStream.path, record),
        await alice.grpc(ProduceGroups.path, api.encodeProduceGroup({ id: 1, parts: [record] })),
        await alice.grpc(Consume.path, consumeRequest(0, { log })),
        await alice.grpc(ConsumeStream.path, consumeRequest(0, { log })),
        await alice.control("DeleteTopic", { name: log }),
        await alice.control("DeleteBefore", { log, offset: 1 }),
        await alice.control("ResetGroup", { group: "early", topic: log, to: "start" }),
        await alice.http(`GET /v1/records?topic=${log}`),
        await alice.http(`POST /v1/records?topic=${log}`, { value: "x" }),
      ];
      return answers.map(({ text }) => text);
    };
    for (const text of await errorsAbout("newss")) assert.match(text, /did you mean/);
    for (const text of await errorsAbout("news-secrat")) {
      assert.match(text, /there is no topic/);
      assert.doesNotMatch(text, /secret/);
    }
  });

  await t.test("a denied request is one line in the log", async () => {
    const denials = async (ask: () => Promise<unknown>): Promise<number> => {
      const before = events.length;
      await ask();
      return events.slice(before).filter(({ event }) => event === "access.denied").length;
    };
    const names = Array.from({ length: 50 }, (_, n) => `denied-${n}`);
    const partitions = [0, 1, 2].map((partition) => ({
      partition,
      fetchOffset: 0,
      partitionMaxBytes: 1,
    }));
    const fetch = {
      maxWaitMs: 0,
      minBytes: 0,
      maxBytes: 1,
      topics: names.map((topic) => ({ topic, partitions })),
    };
    const parts = names.map((log) => produceRequest("x", { log }));
    const counts = [
      await denials(() => alice.kafka.ask(kafka.FETCH, 4, fetch)),
      await denials(() =>
        alice.kafka.ask(kafka.METADATA, 1, { topics: names.map((name) => ({ name })) }),
      ),
      await denials(() =>
        alice.kafka.ask(kafka.DELETE_TOPICS, 3, { topicNames: names, timeoutMs: 1 }),
      ),
      await denials(() =>
        alice.kafka.ask(kafka.DELETE_GROUPS, 1, { groupsNames: ["payroll", "workers"] }),
      ),
      await denials(() =>
        alice.grpc(api.LOG_METHODS.ProduceGroups.path, api.encodeProduceGroup({ id: 1, parts })),
      ),
    ];
    assert.deepEqual(counts, [1, 1, 1, 1, 1]);
  });

  await t.test("a client that fills its share is named, and the others go on", async () => {
    await root.control("CreateTopic", { name: "news-wide", partitions: 200, settings: {} });
    const committedMetadata = "x".repeat(4_096);
    const partitions = Array.from({ length: 200 }, (_, partitionIndex) => ({
      partitionIndex,
      committedOffset: 1,
      committedMetadata,
    }));
    const codes = [];
    for (let n = 0; n < 5; n++) {
      const request = { groupId: `wide-${n}`, topics: [{ name: "news-wide", partitions }] };
      codes.push(
        (await alice.kafka.ask(kafka.OFFSET_COMMIT, 2, request)).topics[0]?.partitions[0]
          ?.errorCode,
      );
    }
    assert.deepEqual(codes, [0, 0, 0, 0, 28]);
    assert.deepEqual(
      [await commit(bob, "new", "salaries"), (await join(bob, "new", ["salaries"])).errorCode],
      [0, 0],
    );
    const warning = events.find(
      ({ event, table }) => event === "table.nearly-full" && table === "group_offsets",
    );
    assert.equal(warning?.["subject"], "alice");
    await root.control("DeleteTopic", { name: "news-wide" });
    assert.equal(await commit(alice, "wide-4", "news"), 0, "a deleted topic makes room");
  });
});

test("a group keeps its owner when another server leads", async (t) => {
  const policy = "p, bob, a, consume\np, carol, a, consume\np, root, *, administer";
  const { as, cluster } = await startGuarded(t, policy, { servers: 2 });
  const worker = await join(await as("bob"), "workers", [], { protocolType: "connect" });
  const before = cluster.leader;
  assert.equal((await (await as("root")).control("TransferLeadership", { to: "" })).status, 0);
  await until(() => cluster.leader !== undefined && cluster.leader !== before, "no other leader");
  const bob = await as("bob");
  const carol = await as("carol");
  await until(async () => (await listed(bob)).includes("workers"), "the groups are not read");
  assert.equal((await carol.kafka.ask(kafka.HEARTBEAT, 2, worker)).errorCode, GROUP_DENIED);
  assert.equal((await bob.kafka.ask(kafka.HEARTBEAT, 2, worker)).errorCode, 0);
});

test("pending offsets claim their group until their transaction ends, under any leader", async (t) => {
  const { as, cluster } = await startGuarded(t, POLICY, { model: DENY_MODEL, servers: 2 });
  const root = await as("root");
  for (const name of ["news", "salaries"]) {
    await root.control("CreateTopic", { name, partitions: 1, settings: {} });
  }
  const first = await as("alice");
  const producers: RawProducer[] = [];
  for (const group of ["committed", "aborted", "fenced"]) {
    producers.push(await RawProducer.start(first.kafka, group, "news"));
    assert.equal(await producers.at(-1)?.sendOffset(group, 1), 0);
  }
  const isRefused = async (client: GuardedClient, group: string): Promise<void> => {
    const codes = [
      (await join(client, group, ["salaries"])).errorCode,
      (await join(client, group, [], { protocolType: "connect" })).errorCode,
      await commit(client, group, "salaries"),
    ];
    assert.deepEqual(codes, [GROUP_DENIED, GROUP_DENIED, GROUP_DENIED], group);
  };
  await isRefused(await as("bob"), "committed");
  assert.equal(await commit(first, "committed", "news"), 0, "its own team may use the group");
  assert.equal((await first.http("POST /v1/groups/delete", { group: "committed" })).status, 200);

  const former = await cluster.untilLed();
  assert.equal((await root.control("TransferLeadership", { to: "" })).status, 0);
  await until(async () => (await cluster.untilLed()) !== former, "another server leads");
  const alice = await as("alice");
  const bob = await as("bob");
  await until(async () => (await commit(bob, "other", "salaries")) === 0, "it has the groups");
  for (const group of ["committed", "aborted", "fenced"]) await isRefused(bob, group);

  const [committed, aborted, fenced] = producers.map((each) => each.on(alice.kafka));
  const ends = [await committed?.end("commit"), await aborted?.end("abort"), await fenced?.init()];
  assert.deepEqual(ends, [0, 0, 0]);
  await isRefused(bob, "committed");
  assert.equal(await offsetOf(alice.kafka, "committed", true, "news"), 1);
  for (const group of ["aborted", "fenced"]) assert.equal(await commit(bob, group, "salaries"), 0);
});
