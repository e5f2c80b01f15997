/** Groups with `group.protocol=consumer` on a server with an access list. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GROUP_ERROR } from "../../src/groups/kafka/core/index.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";

const POLICY = `
p, root, *, administer, allow
p, root, *, consume, allow
p, alice, news*, consume, allow
p, alice, news-secret, consume, deny
p, bob, salaries, consume, allow
`;
const JOIN = { memberEpoch: 0, rebalanceTimeoutMs: 60_000, topicPartitions: [] };

const beat = (client: GuardedClient, fields: object, version = 1) =>
  client.kafka.ask(kafka.CONSUMER_GROUP_HEARTBEAT, version, {
    groupId: "g",
    memberId: "a",
    ...fields,
  });

async function described(client: GuardedClient, groupId = "g") {
  const { groups } = await client.kafka.ask(kafka.CONSUMER_GROUP_DESCRIBE, 1, {
    groupIds: [groupId],
  });
  return groups[0] ?? assert.fail();
}

test("modern groups", async (t) => {
  const { as } = await startGuarded(t, POLICY, { model: DENY_MODEL });
  const root = await as("root");
  const alice = await as("alice");
  const bob = await as("bob");
  const create = (name: string) =>
    root.control("CreateTopic", { name, partitions: 1, settings: {} });
  for (const name of ["news", "news-secret", "salaries"]) await create(name);
  const topicsOf = async (groupId: string) =>
    (await described(root, groupId)).members[0]?.assignment.topicPartitions.map(
      ({ topicName }) => topicName,
    );

  await t.test(
    "a pattern matches permitted topics, also later ones, and no internal ones",
    async () => {
      const { memberEpoch } = await beat(alice, { ...JOIN, subscribedTopicRegex: ".*" });
      assert.deepEqual(await topicsOf("g"), ["news"]);
      await create("news-2");
      await beat(alice, { memberEpoch });
      assert.deepEqual(await topicsOf("g"), ["news", "news-2"]);
      await beat(root, { ...JOIN, groupId: "rest", subscribedTopicRegex: "[^n].*" });
      assert.deepEqual(await topicsOf("rest"), ["salaries"]);
      await beat(root, { groupId: "rest", memberEpoch: 1, subscribedTopicRegex: "" });
      assert.deepEqual(await topicsOf("rest"), []);
      const { errorCode, errorMessage } = await beat(alice, { ...JOIN, subscribedTopicRegex: "(" });
      assert.equal(errorCode, GROUP_ERROR.invalidPattern);
      assert.match(errorMessage ?? "", /missing closing/);
    },
  );

  await t.test("the topics protect the group, and a member cannot add a denied one", async () => {
    const answers = [
      await beat(bob, { ...JOIN, memberId: "b", subscribedTopicNames: ["salaries"] }),
      await beat(bob, { memberEpoch: -1 }),
      await described(bob),
      await beat(alice, { memberEpoch: 2, subscribedTopicNames: ["news-secret"] }),
    ];
    const { topicDenied, groupDenied } = GROUP_ERROR;
    assert.deepEqual(
      answers.map(({ errorCode }) => errorCode),
      [topicDenied, topicDenied, groupDenied, topicDenied],
    );
  });

  await t.test("only a group without topics is denied as a group", async () => {
    const joining = { ...JOIN, groupId: "idle", subscribedTopicNames: ["salaries"] };
    for (const client of [alice, await as("stranger")]) {
      assert.equal((await beat(client, joining)).errorCode, GROUP_ERROR.topicDenied);
    }
    assert.equal((await beat(alice, { ...joining, subscribedTopicNames: [] })).errorCode, 0);
    const other = await beat(bob, { ...joining, memberId: "b" });
    assert.equal(other.errorCode, GROUP_ERROR.groupDenied);
    await beat(alice, { groupId: "idle", memberEpoch: -1 });
    await root.control("DeleteGroup", { group: "idle" });
  });

  await t.test("a deleted topic stays in the assignment until the group revokes it", async () => {
    await create("brief");
    const member = { ...JOIN, groupId: "brief", subscribedTopicNames: ["brief"] };
    const { memberEpoch, assignment } = await beat(root, member);
    await root.control("DeleteTopic", { name: "brief" });
    const next = await beat(root, { ...member, memberEpoch, ...assignment });
    // The group notices the deletion within a second.
    const isRevoking = (await described(root, "brief")).groupState === "Reconciling";
    assert.deepEqual(next.assignment, isRevoking ? { topicPartitions: [] } : assignment);
  });

  await t.test("OffsetFetch checks the member", async () => {
    const fetch = async (memberId: string | null, memberEpoch: number) => {
      const groups = [{ groupId: "g", memberId, memberEpoch, topics: null }];
      return (await alice.kafka.ask(kafka.OFFSET_FETCH, 9, { groups })).groups[0]?.errorCode;
    };
    assert.deepEqual(
      [await fetch("a", 2), await fetch(null, -1), await fetch("a", 9), await fetch("x", 2)],
      [0, 0, GROUP_ERROR.staleMemberEpoch, GROUP_ERROR.unknownMember],
    );
  });

  await t.test("tools and operators see the group while partitions move", async () => {
    const second = await beat(alice, { ...JOIN, memberId: "", subscribedTopicNames: ["news"] }, 0);
    assert.match(second.memberId ?? "", /^[\da-f-]{36}$/);
    const list = async (type: string) =>
      (await alice.kafka.ask(kafka.LIST_GROUPS, 5, { typesFilter: [type] })).groups;
    assert.deepEqual(await list("classic"), []);
    assert.deepEqual(await list("Consumer"), [
      { groupId: "g", protocolType: "consumer", groupState: "Reconciling", groupType: "consumer" },
    ]);
    const { text } = await alice.http("GET /v1/groups/describe?group=g");
    assert.match(text, /"group_protocol":"consumer"/);
    const group = JSON.parse(text) as {
      state: string;
      members: unknown[];
      partitions: { member: string }[];
    };
    assert.deepEqual(
      [group.state, group.members.length, group.partitions.map(({ member }) => member)],
      ["Reconciling", 2, ["a", "a"]],
    );
    assert.match((await root.control("DeleteGroup", { group: "g" })).text, /members/);
  });
});
