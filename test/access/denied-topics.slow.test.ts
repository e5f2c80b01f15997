/** A line that denies `administer` for a topic stops the cluster's administrators from changing it. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { LeaderMethods } from "../../src/agent/methods/leader-methods.ts";
import { METHOD_NAMES, METHODS } from "../../src/api/methods/index.ts";
import type { ControlMethodName } from "../../src/api/methods/index.ts";
import {
  CONSUMERS_TOPIC,
  delayedTopicOf,
  GROUPS_TOPIC,
  ProglogError,
  SCHEMAS_TOPIC,
} from "../../src/base/index.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { HANDLERS } from "../../src/protocols/kafka/requests/index.ts";
import { ROUTES } from "../../src/schemas/registry/routes.ts";
import { RegistryStore } from "../../src/schemas/registry/store.ts";
import { OPERATIONS, permissionOfKafka } from "../../src/server/service/index.ts";
import type { Permission } from "../../src/server/service/access/permissions.ts";
import { Tiering } from "../../src/storage/log/tiering/tiering.ts";
import { RawProducer } from "../kafka/raw-producer.ts";
import { until } from "../support/cluster.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";
import {
  commit,
  KAFKA_ROWS,
  METHOD_ROWS,
  NOT_FOR_ADMINISTRATORS,
  REGISTRY_ROWS,
} from "./denied-topics.ts";
import type { Row, Target } from "./denied-topics.ts";

const POLICY = `
${["produce", "consume", "administer"].map((action) => `p, root, *, ${action}, allow`).join("\n")}
p, platform, default, administer, allow
p, platform, wages*, administer, deny
p, platform, news.news-workers.dead, administer, deny
p, wildcard, *, administer, allow
p, wildcard, wages, administer, deny
p, consumer, *, administer, allow
p, consumer, wages, administer, deny
p, consumer, wages, consume, allow
p, consumer, own, produce, allow
p, keeper, default, administer, allow
p, keeper, ${SCHEMAS_TOPIC}, administer, deny
p, owner, w*, administer, allow
p, owner, wages, administer, deny
p, reader, news, consume, allow
p, ops, default, administer, allow
`;

const DENIED = 7;

const ROWS: [string, Row][] = [
  ...Object.entries(METHOD_ROWS),
  ...Object.entries(KAFKA_ROWS).map(([name, row]): [string, Row] => [`kafka/${name}`, row]),
  ...Object.entries(REGISTRY_ROWS),
];

async function start(t: TestContext, servers: number, policy = POLICY, model = DENY_MODEL) {
  const started = await startGuarded(t, policy, { servers, model });
  const root = await started.as("root");
  const ok = async (route: string, body?: object): Promise<string> => {
    const { status, text } = await root.http(route, body);
    assert.ok(status < 300, text);
    return text;
  };
  /** Creates the topic, and lets the groups `<groups>-workers` and `<groups>-kafka` read it. */
  const create = async (topic: string, groups: string = topic): Promise<Target> => {
    const target = {
      topic,
      workers: `${groups}-workers`,
      kafkaGroup: `${groups}-kafka`,
      transactionalId: topic,
    };
    await ok(`POST /v1/records?topic=${topic}&create=true`, { key: "k", value: "job" });
    await ok(`POST /v1/work?topic=${topic}&group=${target.workers}`, { max_leases: 0 });
    await until(async () => (await commitAs(root, target)) === 0, "no offset is committed");
    assert.equal(await (await RawProducer.start(root.kafka, topic, topic)).add(), 0);
    return target;
  };
  return { ...started, root, ok, create };
}

async function commitAs(client: GuardedClient, target: Target): Promise<number | undefined> {
  const { topics } = await client.kafka.ask(kafka.OFFSET_COMMIT, 2, commit(target));
  return topics[0]?.partitions[0]?.errorCode;
}

async function statusOf(
  client: GuardedClient,
  name: ControlMethodName,
  request: object,
): Promise<number> {
  return (await client.control(name, request)).status;
}

test("each changing method, Kafka request and changing route of the registry has a row", () => {
  const routes = Object.entries(ROUTES).flatMap(([path, route]) =>
    Object.keys(route).flatMap((verb) => (verb === "GET" ? [] : `${verb} ${path}`)),
  );
  const permissions = new Map<string, Permission>([
    ...METHOD_NAMES.filter((name) => METHODS[name].changes).map(
      (name) => [name, OPERATIONS[METHODS[name].permission]] as const,
    ),
    ...[...HANDLERS.values()].map(
      ({ name }) => [`kafka/${name}`, permissionOfKafka(name)] as const,
    ),
  ]);
  assert.deepEqual(ROWS.map(([name]) => name).sort(), [...permissions.keys(), ...routes].sort());
  for (const [name, row] of ROWS) {
    const permission = permissions.get(name);
    if (permission === undefined || typeof row !== "string") continue;
    assert.ok(![OPERATIONS.administerTopic, OPERATIONS.changeGroup].includes(permission), name);
    if (row !== NOT_FOR_ADMINISTRATORS) continue;
    assert.ok(![...permission.actions, ...permission.operators].includes("administer"), name);
  }
});

for (const servers of [1, 2]) {
  test(`each change is denied for that topic alone, at a ${servers === 1 ? "leader" : "follower"}`, async (t) => {
    const { as, ok, create } = await start(t, servers);
    const platform = await as("platform");
    const wages = await create("wages");
    let lostTopic = "";
    t.mock.method(Tiering.prototype, "giveUp", async (decide: Parameters<Tiering["giveUp"]>[0]) => {
      const ranges = [{ topic: lostTopic, partition: 0, from: 0, to: 1 }];
      const loss = { ranges, records: 1, isArchiveAbsent: false, isGivenUp: false };
      return { ...loss, isGivenUp: await decide(loss) };
    });
    let count = 0;
    for (const [name, row] of ROWS) {
      if (typeof row === "string") continue;
      await t.test(name, async () => {
        for (const attempt of row) {
          for (const target of [wages, await create(`orders-${++count}`)]) {
            lostTopic = target.topic;
            const { isDenied, text } = await attempt(platform, target);
            assert.equal(isDenied, target === wages, `${target.topic}: ${text}`);
          }
        }
      });
    }
    assert.match(
      await ok("GET /v1/jobs/state?topic=wages&group=wages-workers&offset=0"),
      /"waiting"/,
    );
    assert.match(await ok("GET /v1/transactions"), /"wages"/);
  });
}

test("groups and transactions with several topics", async (t) => {
  const { as, root, ok, create, cluster, events, policyFiles } = await start(t, 2);
  const platform = await as("platform");
  const wages = await create("wages", "both");
  const news = await create("news", "both");

  await t.test("a command for a whole group checks each topic, and names none", async () => {
    for (const client of [platform, await as("wildcard")]) {
      for (const group of [news.workers, news.kafkaGroup]) {
        const { status, text } = await client.control("DeleteGroup", { group });
        assert.equal(status, DENIED);
        assert.doesNotMatch(text, /wages/);
        assert.match(text, /an ACL line denies it\. .*--topic.*topic field/);
        assert.notEqual(
          (await client.http("POST /v1/groups/delete", { group, topic: "news" })).status,
          200,
        );
      }
      assert.equal(
        await statusOf(client, "ChangeGroup", { group: news.workers, paused: true }),
        DENIED,
      );
    }
    assert.ok(events.some(({ event, log }) => event === "access.denied" && log === "wages"));
  });

  await t.test(
    "a command for one topic checks only that one, but only for an administrator",
    async () => {
      for (const group of [news.workers, news.kafkaGroup]) {
        assert.equal(
          await statusOf(platform, "ResetGroup", { group, topic: "news", to: "start" }),
          0,
        );
      }
      assert.equal(await commitAs(platform, news), 0);
      assert.equal(await commitAs(await as("reader"), news), 30);
    },
  );

  await t.test("adding a topic to a group is a command for the whole group", async () => {
    const group = news.kafkaGroup;
    const added = { ...(await create("added")), kafkaGroup: group };
    assert.equal(await commitAs(platform, added), 30);
    const reset = { group, topic: "added", to: "start" };
    const { status, text } = await platform.control("ResetGroup", reset);
    assert.equal(status, DENIED);
    assert.match(text, /adding one changes the whole group/);
    assert.doesNotMatch((await root.control("DescribeGroup", { group })).text, /added/);
    assert.equal(await commitAs(platform, { ...news, kafkaGroup: "added-kafka" }), 0);
    assert.equal(await statusOf(await as("ops"), "ResetGroup", reset), 0);
  });

  await t.test("only an administrator without a deny line fences another client", async () => {
    const init = (client: GuardedClient, id: string): Promise<number> =>
      new RawProducer(client.kafka, id).init();
    const consumer = await as("consumer");
    const idle = await RawProducer.start(root.kafka, "idle", "wages");
    for (const client of [platform, consumer]) {
      for (const id of ["idle", "wages", "news"]) assert.equal(await init(client, id), 53, id);
    }
    assert.equal(await idle.add(), 0);
    assert.equal(await idle.end("abort"), 0);
    assert.deepEqual([await init(consumer, "own"), await init(consumer, "own")], [0, 0]);
    assert.equal(await init(await as("ops"), "idle"), 0);
  });

  await t.test("a denial names the deny line as its cause", async () => {
    const cause = /is not permitted to administer (the topic \W+)?wages\W*: an ACL line denies it/;
    for (const client of [platform, await as("owner")]) {
      assert.match((await client.control("TruncateTopic", { name: "wages" })).text, cause);
    }
    for (const name of ["DeleteRecords", "CreatePartitions"] as const) {
      const [attempt] = KAFKA_ROWS[name];
      assert.ok(typeof attempt === "function");
      const { text } = await attempt(platform, wages);
      const logged = events.findLast(({ method }) => String(method).endsWith(name));
      assert.match(String(logged?.["reason"]), cause);
      if (name === "CreatePartitions") assert.match(text, cause);
    }
  });

  await t.test(
    "the administrator still describes the groups, and learns what it may change",
    async () => {
      for (const group of [news.workers, news.kafkaGroup]) {
        assert.match((await platform.control("DescribeGroup", { group })).text, /wages/);
      }
      const { text } = await platform.http("GET /v1/permissions?topics=wages,news");
      assert.match(text, /"change_groups":false.*"change_groups":true/);
    },
  );

  await t.test(
    "an administrator that may consume the topic keeps a consumer's rights",
    async () => {
      const consumer = await as("consumer");
      assert.equal(await commitAs(consumer, wages), 0);
      const skip = { group: wages.workers, topic: "wages", offset: 0 };
      assert.match((await consumer.control("SkipRecord", skip)).text, /has not created that group/);
      await consumer.http("POST /v1/work?topic=wages&group=own", { max_leases: 0 });
      assert.match(
        (await consumer.control("SkipRecord", { ...skip, group: "own" })).text,
        /is not processing or waiting for the record/,
      );
      assert.equal(
        await statusOf(consumer, "CancelJob", { log: "wages", group: "own", offset: 0 }),
        0,
      );
      assert.equal(await statusOf(consumer, "DeleteGroup", { group: "own" }), 0);
    },
  );

  await t.test("the right to change a group does not become a right to join it", async () => {
    const { kafkaGroup: groupId } = await create("free");
    const member = { groupId, memberId: "unknown", generationId: 1 };
    const consumer = await as("consumer");
    assert.equal((await consumer.kafka.ask(kafka.LEAVE_GROUP, 2, member)).errorCode, 25);
    assert.equal((await consumer.kafka.ask(kafka.HEARTBEAT, 2, member)).errorCode, 30);
  });

  await t.test("a line for the dead letters protects only them", async () => {
    await ok("POST /v1/work?topic=news&group=news-workers", { max_leases: 0 });
    const group = "news-workers";
    assert.equal(await statusOf(platform, "RedriveGroup", { group }), DENIED);
    assert.equal(await statusOf(platform, "SkipRecord", { group, offset: 0 }), DENIED);
    assert.equal(
      await statusOf(platform, "ChangeGroup", { group, topic: "news", paused: true }),
      0,
    );
  });

  await t.test("a transaction's pending offsets count as its topics", async () => {
    const producer = await RawProducer.start(root.kafka, "offsets", "wages");
    assert.equal(await producer.sendOffset("pending", 1), 0);
    assert.equal(
      await statusOf(platform, "AbortTransaction", { transactionalId: "offsets" }),
      DENIED,
    );
    assert.equal(await producer.end("commit"), 0);
  });

  await t.test(
    "internal topics cannot be deleted with a denied topic's jobs or groups",
    async () => {
      const changes = [{ record: { value: "x" }, delay_ms: 3_600_000 }];
      await ok("POST /v1/schedule?topic=wages", { changes });
      const { id = 0 } = (await cluster.untilLed()).replica.topicTable.named("wages") ?? {};
      for (const name of [delayedTopicOf(id), GROUPS_TOPIC, CONSUMERS_TOPIC]) {
        assert.equal(await statusOf(platform, "DeleteTopic", { name }), DENIED, name);
      }
      await ok("POST /v1/groups/reset", { group: wages.workers, topic: "wages", to: "none" });
      assert.equal(await statusOf(platform, "DeleteTopic", { name: CONSUMERS_TOPIC }), 0);
    },
  );

  await t.test("the registry cannot be deleted with a denied topic's schemas", async (sub) => {
    const register = (subject: string): Promise<string> =>
      ok(`POST /subjects/${subject}/versions`, { schema: '"string"' });
    const deleteAs = (client: GuardedClient): Promise<number> =>
      statusOf(client, "DeleteTopic", { name: SCHEMAS_TOPIC });
    await register("news-value");
    assert.equal(await deleteAs(await as("keeper")), DENIED);
    assert.equal(await deleteAs(platform), 0);
    await register("wages-key");
    assert.equal(await deleteAs(platform), DENIED);
    assert.match(await ok("GET /subjects"), /wages-key/);
    const ops = await as("ops");
    assert.equal(await deleteAs(ops), 0);

    await register("wages-key");
    const read = sub.mock.method(RegistryStore.prototype, "local", () =>
      Promise.reject(new ProglogError("DATA_LOSS", "the registry is damaged")),
    );
    assert.equal(await deleteAs(ops), 0);
    assert.ok(read.mock.callCount() > 0);
  });

  await t.test("a follower's administrator needs no line in the leader's ACL", async () => {
    const ops = await as("ops");
    const { kafkaGroup: group } = await create("other");
    const file = policyFiles[cluster.agents.indexOf(await cluster.untilLed())] ?? "";
    writeFileSync(file, POLICY.replace(/p, ops.*/, ""));
    const isUnknown = async (): Promise<boolean> =>
      (await ops.kafka.ask(kafka.FIND_COORDINATOR, 1, { key: group })).errorCode === 30;
    await until(isUnknown, "the leader has not reloaded its ACL");
    assert.equal(await statusOf(ops, "DeleteGroup", { group }), 0);
  });
});

test("a last line that denies everything takes no topic away", async (t) => {
  const model = DENY_MODEL.replace(/^e = .*$/m, "e = priority(p.eft) || deny");
  const { as, create } = await start(t, 1, `${POLICY}p, ops, *, administer, deny\n`, model);
  const { topic, workers, kafkaGroup, transactionalId } = await create("news");
  const ops = await as("ops");
  assert.equal(await statusOf(ops, "CancelJob", { log: topic, group: workers, offset: 0 }), 0);
  assert.equal(await statusOf(ops, "DeleteGroup", { group: kafkaGroup }), 0);
  assert.equal(await statusOf(ops, "AbortTransaction", { transactionalId }), 0);
});

test("a command that is forwarded without its client is subject to every client's deny lines", async (t) => {
  const { as, create } = await start(t, 2);
  const platform = await as("platform");
  const wages = await create("wages");
  const orders = await create("orders");
  /** The statuses of commands for a whole group, for one topic and for a transaction. */
  const statusesOf = async (client: GuardedClient, target: Target): Promise<number[]> => {
    const { topic, workers: group, transactionalId } = target;
    return [
      await statusOf(client, "ChangeGroup", { group, paused: true }),
      await statusOf(client, "ChangeGroup", { group, topic, paused: false }),
      await statusOf(client, "AbortTransaction", { transactionalId }),
    ];
  };

  // oxlint-disable-next-line typescript/unbound-method -- the mock passes `this`
  const { ask } = LeaderMethods.prototype;
  t.mock.method(
    LeaderMethods.prototype,
    "ask",
    function (this: LeaderMethods, name: never, request: never) {
      return ask.call(this, name, request);
    },
  );
  assert.deepEqual(await statusesOf(platform, wages), [DENIED, DENIED, DENIED]);
  assert.deepEqual(await statusesOf(platform, orders), [0, 0, 0]);
  const resetOf = ({ workers: group, topic }: Target): Promise<number> =>
    statusOf(platform, "ResetGroup", { group, topic, to: "start" });
  assert.deepEqual([await resetOf(wages), await resetOf(orders)], [DENIED, 0]);
});
