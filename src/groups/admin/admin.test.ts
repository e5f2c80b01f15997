/** The commands of operators about consumer groups, on groups of real clients. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import kafkajs from "kafkajs";
import type { Consumer } from "kafkajs";
import { commitOffsets } from "../../../test/support/consumer-groups.ts";
import { ClusterClient } from "#clients/node";
import { startTestServer } from "#clients/test-server";
import type { TestServer } from "#clients/test-server";

const CLIENT_ID = "shop";
const OF_KAFKA = { kind: "kafka", waitingLanes: 0, deadRecords: 0 };

/** Creates a topic with two partitions, and appends three records to the first and one to the second. */
async function withOrders(server: TestServer, cluster: ClusterClient): Promise<void> {
  await cluster.ask("CreateTopic", { name: "orders", partitions: 2, settings: {} });
  for (const [at, value] of ["a", "b", "c", "d"].entries()) {
    await server
      .client()
      .topic("orders", { partition: at < 3 ? 0 : 1 })
      .produce({ value });
  }
}

/**
 * Starts a consumer that commits nothing by itself. `received` resolves with the sorted values when it
 * has so many.
 */
async function consume(server: TestServer, groupId: string) {
  const kafka = new kafkajs.Kafka({
    brokers: [server.kafka],
    clientId: CLIENT_ID,
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const consumer: Consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const values: string[] = [];
  let wake = (): void => undefined;
  await consumer.run({
    autoCommit: false,
    eachMessage: ({ message }) => {
      values.push(String(message.value));
      wake();
      return Promise.resolve();
    },
  });
  const received = async (count: number): Promise<string[]> => {
    while (values.length < count) await new Promise<void>((resolve) => (wake = resolve));
    return values.toSorted();
  };
  return { consumer, received };
}

test("describe has the members, and the lag counts the readable records that are not committed", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  await withOrders(server, cluster);
  const { consumer, received } = await consume(server, "readers");
  await received(4);
  await consumer.commitOffsets([{ topic: "orders", partition: 0, offset: "1" }]);

  const group = await cluster.ask("DescribeGroup", { group: "readers" });
  const [member] = group.members;
  assert.deepEqual(
    [group.state, group.protocolType, group.groupProtocol, group.members.length],
    ["Stable", "consumer", "classic", 1],
  );
  assert.deepEqual([member?.clientId, member?.instanceId], [CLIENT_ID, null]);
  assert.match(member?.clientHost ?? "", /127\.0\.0\.1/);
  const owner = { topic: "orders", member: member?.id, problem: null };
  assert.deepEqual(group.partitions, [
    { ...owner, partition: 0, committed: 1, end: 3, lagRecords: 2 },
    { ...owner, partition: 1, committed: null, end: 1, lagRecords: 1 },
  ]);
  assert.equal(group.lagRecords, 3);
  const { groups, more } = await cluster.ask("ListGroups", { prefix: "", limit: 0 });
  const sizeBytes = groups[0]?.sizeBytes;
  assert.deepEqual(groups, [
    {
      name: "readers",
      state: "Stable",
      members: 1,
      lagRecords: 3,
      owner: "",
      sizeBytes,
      ...OF_KAFKA,
    },
  ]);
  assert.equal(more, false);

  await cluster.ask("DeleteBefore", { log: "orders", partition: 0, offset: 2 });
  assert.deepEqual((await cluster.ask("DescribeGroup", { group: "readers" })).partitions[0], {
    ...owner,
    partition: 0,
    committed: 1,
    end: 3,
    lagRecords: 1,
  });
  await consumer.disconnect();
});

test("a group with members cannot be reset or deleted, and a reset applies to its next consumer", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  await withOrders(server, cluster);
  const first = await consume(server, "readers");
  await first.received(4);
  const offsets = [3, 1].map((offset, partition) => ({ partition, offset: String(offset) }));
  await first.consumer.commitOffsets(offsets.map((each) => ({ topic: "orders", ...each })));
  const asked = { group: "readers", topic: "orders" };
  const inUse = { code: "GROUP_IN_USE", message: /"readers" has members: stop its consumers/ };
  await assert.rejects(cluster.ask("ResetGroup", { ...asked, to: "start" }), inUse);
  await assert.rejects(cluster.ask("DeleteGroup", { group: "readers" }), inUse);

  await first.consumer.disconnect();
  const { partitions } = await cluster.ask("ResetGroup", { ...asked, partition: 0, to: 1 });
  assert.deepEqual(partitions, [{ partition: 0, oldOffset: 3, newOffset: 1 }]);
  const next = await consume(server, "readers");
  assert.deepEqual(await next.received(2), ["b", "c"]);
  await next.consumer.disconnect();

  await cluster.ask("DeleteGroup", { group: "readers" });
  const unknown = { code: "UNKNOWN_GROUP", message: 'there is no consumer group "readers"' };
  await assert.rejects(cluster.ask("DescribeGroup", { group: "readers" }), unknown);
});

test("reset takes the start, the end, an offset and a time, and changes nothing if one partition lacks the offset", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  await withOrders(server, cluster);
  await commitOffsets(server.kafka, "readers", { topic: "orders", committed: [2] });
  await cluster.ask("DeleteBefore", { log: "orders", partition: 0, offset: 1 });
  const reset = async (to: "start" | "end" | number | Date) => {
    const asked = { group: "readers", topic: "orders", to };
    const { partitions } = await cluster.ask("ResetGroup", asked);
    return partitions.map(({ oldOffset, newOffset }) => [oldOffset, newOffset]);
  };
  const outside = {
    code: "OFFSET_OUT_OF_RANGE",
    message: /partition 1 of orders does not contain offset 3/,
  };
  await assert.rejects(reset(3), outside);
  assert.deepEqual(await reset("start"), [
    [2, 1],
    [null, 0],
  ]);
  assert.deepEqual(await reset("end"), [
    [1, 3],
    [0, 1],
  ]);
  assert.deepEqual(await reset(1), [
    [3, 1],
    [1, 1],
  ]);
  assert.deepEqual(await reset(new Date(Date.now() + 3_600_000)), [
    [1, 3],
    [1, 1],
  ]);
  assert.deepEqual(await reset(new Date(0)), [
    [3, 1],
    [1, 0],
  ]);
});

test("errors name the unknown group, topic or partition, and a similar one", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  await withOrders(server, cluster);
  await commitOffsets(server.kafka, "readers", { topic: "orders", committed: [0] });
  const reset = (asked: object): Promise<unknown> =>
    cluster.ask("ResetGroup", { group: "readers", topic: "orders", to: "end", ...asked });
  const similar = { code: "UNKNOWN_GROUP", message: /"raeders"; did you mean "readers"\?/ };
  await assert.rejects(reset({ group: "raeders" }), similar);
  await assert.rejects(cluster.ask("DeleteGroup", { group: "raeders" }), similar);
  await assert.rejects(reset({ topic: "order" }), { message: /did you mean "orders"/ });
  await assert.rejects(reset({ partition: 2 }), { message: /no partition 2; it has 2/ });
  // A reset must not create a group.
  const { groups } = await cluster.ask("ListGroups", { prefix: "", limit: 0 });
  assert.deepEqual(
    groups.map(({ name }) => name),
    ["readers"],
  );
});

test("groups are listed by name, in pages, also one without a name", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  const names = ["b1", "", "c", "b2", "a"];
  for (const name of names) {
    await commitOffsets(server.kafka, name, { topic: "default", committed: [0] });
  }
  const listed: string[] = [];
  for (let after: string | undefined, more = true; more; after = listed.at(-1)) {
    const page = await cluster.ask("ListGroups", { prefix: "", after, limit: 2 });
    listed.push(...page.groups.map(({ name }) => name));
    ({ more } = page);
  }
  assert.deepEqual(listed, names.toSorted());
  const { groups } = await cluster.ask("ListGroups", { prefix: "b", limit: 0 });
  assert.deepEqual(
    groups.map(({ name }) => name),
    ["b1", "b2"],
  );
});

test("a server without a Kafka port manages the stored groups", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "proglog-groups-"));
  try {
    {
      await using server = await startTestServer({ dataDir });
      for (const name of ["one", "two"]) {
        await commitOffsets(server.kafka, name, { topic: "default", committed: [0] });
      }
    }
    await using server = await startTestServer({ dataDir, settings: { kafkaPort: 0 } });
    await using cluster = new ClusterClient(server.address);
    await server.client().produce({ value: "x" });
    const asked = { group: "one", topic: "default", to: "end" } as const;
    const [reset] = await Promise.all([
      cluster.ask("ResetGroup", asked),
      cluster.ask("DeleteGroup", { group: "two" }),
    ]);
    assert.deepEqual(reset.partitions, [{ partition: 0, oldOffset: 0, newOffset: 1 }]);
    const { groups } = await cluster.ask("ListGroups", { prefix: "", limit: 0 });
    assert.deepEqual(groups, [
      {
        name: "one",
        state: "Empty",
        members: 0,
        lagRecords: 0,
        owner: "",
        sizeBytes: 51,
        ...OF_KAFKA,
      },
    ]);
  } finally {
    rmSync(dataDir, { recursive: true });
  }
});
