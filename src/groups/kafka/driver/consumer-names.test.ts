/** Consumers and Kafka's clients share one set of names. */
import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { commitOffsets } from "../../../../test/support/consumer-groups.ts";
import { HttpWorker } from "../../../../test/support/leases.ts";
import { silentObserver, systemClock } from "#base";
import { GROUP_ERROR } from "#groups/kafka/core";
import type { ConsumerTable, Topics } from "#server/service";
import { startTestServer } from "#clients/test-server";
import { ConsumerNames } from "./consumer-names.ts";

test("kafkajs sees a group of consumers, and can neither change nor join it", async (t) => {
  await using server = await startTestServer();
  const orders = server.client().topic("orders", { create: true });
  for (const key of ["a", "b", "c"]) await orders.produce({ key, value: "x" });
  const worker = new HttpWorker(server.httpUrl, "billing", "orders");
  for (const outcome of ["done", "fail", "done"] as const) await worker.handle(outcome);

  const kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
  const admin = kafka.admin();
  const groupId = "billing";
  const consumer = kafka.consumer({ groupId });
  t.after(() => Promise.all([admin.disconnect(), consumer.disconnect()]));
  await admin.connect();
  assert.deepEqual((await admin.listGroups()).groups, [{ groupId, protocolType: "consumer" }]);
  const [described] = (await admin.describeGroups([groupId])).groups;
  assert.deepEqual([described?.state, described?.members], ["Empty", []]);
  const offsets = [
    { topic: "orders", partitions: [{ partition: 0, offset: "1", metadata: null }] },
  ];
  assert.deepEqual(await admin.fetchOffsets({ groupId }), offsets);
  await assert.rejects(admin.deleteGroups([groupId]), (error: kafkajs.KafkaJSDeleteGroupsError) => {
    assert.equal(error.groups[0]?.errorCode, GROUP_ERROR.invalidGroupId);
    return true;
  });
  await assert.rejects(commitOffsets(server.kafka, groupId, { topic: "orders", committed: [3] }), {
    actual: GROUP_ERROR.invalidGroupId,
  });

  await consumer.subscribe({ topic: "orders" });
  const crashed = new Promise<kafkajs.ConsumerCrashEvent>((resolve) => {
    consumer.on(consumer.events.CRASH, resolve);
  });
  await consumer.run({ eachMessage: () => assert.fail("the consumer has joined") });
  const { error, restart } = (await crashed).payload;
  assert.deepEqual([error.message, restart], ["The configured groupId is invalid", false]);
  assert.deepEqual(await admin.fetchOffsets({ groupId, topics: ["orders"] }), offsets);
});

test("a name is refused while its kind of group is unknown, and a refusal is logged once", async () => {
  const consumers = {
    table: undefined as ConsumerTable | undefined,
    loaded: () => Promise.reject(new Error("another server leads")),
  };
  const events: string[] = [];
  const observer = {
    ...silentObserver,
    log: (_: string, event: string) => void events.push(event),
  };
  const names = new ConsumerNames({
    consumers,
    observer,
    topics: {} as Topics,
    clock: systemClock,
  });
  await names.load();
  assert.equal(names.rejection("free", ""), GROUP_ERROR.coordinatorLoading);
  const topicsOf = (name: string): string[] => (name === "billing" ? ["orders"] : []);
  consumers.table = { topicsOf } as unknown as ConsumerTable;
  assert.equal(names.rejection("free", ""), undefined);
  for (let at = 0; at < 3; at++) {
    assert.equal(names.rejection("billing", ""), GROUP_ERROR.invalidGroupId);
  }
  assert.deepEqual(events, ["kafka.group-refused"]);
});
