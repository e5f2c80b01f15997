/** What operators' tools see of a cluster. The errors of single requests are in `reference/ask-operators.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { DEFAULT_MODEL, issueCertificate, parsePolicy } from "../../src/server/auth/index.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { until } from "../support/until.ts";

const POLICY = `
p, ops, default, administer
p, ops, *, administer
p, saver, default, backup
p, ann, orders, produce
p, ann, *, consume
p, bob, news, monitor
`;
const ALL = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  patternTypeFilter: 1,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
};

test("a follower", async (t) => {
  const { cluster, authority } = await startGuarded(t, POLICY, { servers: 2 });
  const leader = await cluster.untilLed();
  const address = cluster.agents.find((agent) => agent !== leader)?.kafkaAddress ?? "";
  const pair = await issueCertificate({ authority, kind: "client", name: "ops" });
  using client = await KafkaClient.open(address, authority.cert, pair);

  await t.test("shows the access list as bindings", async () => {
    const listed = async (filter: object): Promise<string[]> => {
      const { errorCode, resources } = await client.ask(kafka.DESCRIBE_ACLS, 3, {
        ...ALL,
        ...filter,
      });
      assert.equal(errorCode, 0);
      return resources.flatMap(({ resourceName, acls }) =>
        acls.map(({ principal, operation }) => `${principal} ${resourceName} ${operation}`),
      );
    };
    const ofCluster = ["User:ops kafka-cluster 7", "User:saver kafka-cluster 9"];
    const reads = "User:ann * 3";
    const writes = "User:ann orders 4";
    const ofOps = [5, 6, 7, 11].map((operation) => `User:ops * ${operation}`);
    assert.deepEqual(await listed({}), [
      ...ofCluster,
      ...ofOps,
      reads,
      writes,
      "User:bob news 8",
      "User:bob news 10",
    ]);
    assert.deepEqual(await listed({ resourceTypeFilter: 4 }), ofCluster);
    assert.deepEqual(await listed({ principalFilter: "User:ann" }), [writes, reads]);
    assert.deepEqual(await listed({ operation: 3, hostFilter: "*" }), [reads]);
    assert.deepEqual(await listed({ resourceNameFilter: "orders", patternTypeFilter: 3 }), [
      writes,
    ]);
    assert.deepEqual(await listed({ resourceNameFilter: "orders", patternTypeFilter: 2 }), [
      ...ofOps,
      reads,
      writes,
    ]);
    for (const none of [{ patternTypeFilter: 4 }, { permissionType: 2 }, { hostFilter: "a" }]) {
      assert.deepEqual(await listed(none), []);
    }
  });

  await t.test("shows the quorum as the leader knows it, and its own address", async () => {
    const topics = [{ topicName: "__cluster_metadata", partitions: [{ partitionIndex: 0 }] }];
    const ask = () => client.ask(kafka.DESCRIBE_QUORUM, 2, { topics });
    let answer = await ask();
    // A stall can cause an election.
    await until(async () => {
      answer = await ask();
      const voters = answer.topics[0]?.partitions[0]?.currentVoters ?? [];
      return voters.filter(({ lastCaughtUpTimestamp }) => lastCaughtUpTimestamp > 0).length === 2;
    });
    const { leaderId, highWatermark, currentVoters } =
      answer.topics[0]?.partitions[0] ?? assert.fail();
    assert.ok(currentVoters.some(({ replicaId }) => replicaId === leaderId));
    assert.ok(
      highWatermark > 0 && currentVoters.every((each) => each.logEndOffset >= highWatermark),
    );

    const own = answer.nodes.find(({ listeners }) => address.endsWith(`:${listeners[0]?.port}`));
    const resources = [
      {
        resourceType: 4,
        resourceName: `${own?.nodeId}`,
        configurationKeys: ["advertised.listeners"],
      },
    ];
    const { results } = await client.ask(kafka.DESCRIBE_CONFIGS, 4, { resources });
    assert.equal(results[0]?.configs[0]?.value, `SSL://${address}`);
  });

  await t.test("describes each of many topics once, in pages", async () => {
    const names = Array.from({ length: 4_500 }, (_, at) => `t${(at * 7) % 4_500}`);
    const topics = names.map((name) => ({ name }));
    const pages: (string | null)[][] = [];
    let cursor: object | null = null;
    do {
      const request: object = { topics, cursor };
      const page = await client.ask(kafka.DESCRIBE_TOPIC_PARTITIONS, 0, request);
      pages.push(page.topics.map(({ name }) => name));
      cursor = page.nextCursor;
    } while (cursor !== null && pages.length < 9);
    assert.equal(pages.length, 3);
    assert.deepEqual(pages.flat(), names.sort());
  });
});

test("the lines of other models are not shown as bindings", async () => {
  for (const [model, line] of [
    [DENY_MODEL, "p, ann, orders, produce, deny"],
    [DEFAULT_MODEL.replace("r.obj == p.obj", "keyMatch(r.obj, p.obj)"), "p, ann, o*, produce"],
    [DEFAULT_MODEL.replace("p = sub, obj, act", "p = obj, sub, act"), "p, orders, ann, produce"],
  ] as const) {
    assert.equal((await parsePolicy(model, line)).plainLines, undefined);
  }
});
