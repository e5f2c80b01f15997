import assert from "node:assert/strict";
import { test } from "node:test";
import { GROUPS_TOPIC } from "#base";
import type { Observer } from "#base";
import { ClusterClient } from "#clients/node";
import { encodeOffsetsEntry } from "../core/entry-codec.ts";
import { ClusterLog } from "#cluster/replica";
import { startTestServer } from "#clients/test-server";
import type { TestServer } from "#clients/test-server";
import { FakeClock } from "../../../cluster/replica/testing/harness.ts";
import { GroupLog } from "./group-log.ts";
import * as serviceLimits from "../../../server/service/limits.ts";
import * as groupLimits from "../core/limits.ts";

const DEFAULT_TOPIC = { topicId: 0, partition: 0, leaderEpoch: -1 };
const TO = { topic: GROUPS_TOPIC, partition: 0, create: true };
const clock = new FakeClock();

/** Without a Kafka port, no coordinator writes to the topic. */
const start = (): Promise<TestServer> => startTestServer({ settings: { kafkaPort: 0 } });

function openLog(server: TestServer, events: string[] = []): Promise<GroupLog> {
  const gate = { enter: () => undefined, leave: () => undefined };
  const topics = new ClusterLog(server.agent.replica, {
    gate,
    ask: () => assert.fail(),
  });
  const observer = { log: (_level: string, event: string) => events.push(event) };
  const deleteBefore = (): Promise<void> => Promise.resolve();
  const options = { topics, deleteBefore, clock, observer: observer as unknown as Observer };
  return GroupLog.open(options, AbortSignal.timeout(30_000));
}

function committed(groupId: string, offset: number, metadata = ""): Uint8Array {
  return encodeOffsetsEntry(groupId, [{ ...DEFAULT_TOPIC, offset, metadata }]);
}

function offsetsOf({ table }: GroupLog): Record<string, number | undefined> {
  const groups = [...table.groupIds].sort();
  return Object.fromEntries(groups.map((id) => [id, table.offset(id, DEFAULT_TOPIC)?.offset]));
}

test("the next coordinator has each entry, with and without a table before it", async () => {
  await using server = await start();
  const first = await openLog(server);
  await Promise.all([first.append(committed("a", 1)), first.append(committed("b", 2))]);
  const second = await openLog(server);
  assert.deepEqual(offsetsOf(second), { a: 1, b: 2 });
  await Promise.all([second.writeTable(), second.append(committed("a", 3))]);
  await second.append(committed("c", 4));
  const third = await openLog(server);
  assert.deepEqual(offsetsOf(third), { a: 3, b: 2, c: 4 });
  assert.deepEqual(third.table.encode(), second.table.encode());
});

test("records of transactions are applied in their order, and a table does not lose them", async () => {
  await using server = await start();
  const log = await openLog(server);
  await log.createTopic();
  const commit = (groupId: string, offset: number): Promise<void> =>
    log.letAppend(async () => {
      await server.agent.commitLog.append({ value: committed(groupId, offset) }, { to: TO });
    });
  await Promise.all([
    log.append(committed("a", 1)),
    commit("a", 2),
    log.writeTable(),
    commit("b", 3),
    log.append(committed("b", 4)),
    commit("c", 5),
  ]);
  assert.deepEqual(offsetsOf(log), { a: 2, b: 4, c: 5 });
  assert.deepEqual((await openLog(server)).table.encode(), log.table.encode());
});

test("a table that needs several records counts only when all of them are there", async () => {
  await using server = await start();
  const log = await openLog(server);
  const text = "x".repeat(groupLimits.groupOffsetTextBytesMax);
  const groups = Math.ceil(groupLimits.groupEntryBytesMax / text.length) + 1;
  const names = Array.from({ length: groups }, (_, at) => `group ${at}`);
  await Promise.all(names.map((name, at) => log.append(committed(name, at, text))));
  await log.writeTable();
  assert.equal(Object.keys(offsetsOf(await openLog(server))).length, groups);
  // A coordinator that ended within its table. Its first part has the offset 0 for everything.
  const key = new TextEncoder().encode(`${log.table.bytes}/0/2`);
  await server.agent.commitLog.append({ key, value: new Uint8Array(9) }, { to: TO });
  const next = await openLog(server);
  assert.deepEqual(next.table.encode(), log.table.encode());
});

test("records that are no entries do not stop the coordinator", async () => {
  await using server = await start();
  const log = await openLog(server);
  await log.append(committed("a", 1));
  const { commitLog } = server.agent;
  for (const value of [new TextEncoder().encode("text"), new Uint8Array(0), null, null]) {
    await commitLog.append({ value }, { to: TO });
  }
  const events: string[] = [];
  const next = await openLog(server, events);
  assert.deepEqual(offsetsOf(next), { a: 1 });
  assert.deepEqual(events, ["kafka.group-entry-ignored"]);
  await next.append(committed("a", 2));
  assert.deepEqual(offsetsOf(await openLog(server)), { a: 2 });
});

test("the table has room again when a topic with offsets is deleted", async () => {
  await using server = await start();
  await using cluster = new ClusterClient(server.address);
  await cluster.ask("CreateTopic", { name: "old", partitions: 1, settings: {} });
  const [{ id: topicId } = assert.fail()] = server.agent.commitLog.topics();
  const log = await openLog(server);
  await log.append(committed("kept", 7));
  const metadata = "x".repeat(groupLimits.groupOffsetTextBytesMax);
  const change = { ...DEFAULT_TOPIC, topicId, offset: 1, metadata };
  const { bytes } = log.table;
  await log.append(encodeOffsetsEntry("g", [change]));
  log.forgetDeletedTopics();
  assert.ok(log.table.bytesByOwner.total > bytes + metadata.length);
  await cluster.ask("DeleteTopic", { name: "old" });
  log.forgetDeletedTopics();
  assert.ok(log.table.bytesByOwner.total < bytes);
  assert.equal(offsetsOf(log)["kept"], 7);
});

test("a table is due after many small entries and a pause, and a large table after more entries", async () => {
  await using server = await start();
  const log = await openLog(server);
  const commit = (length: number): Promise<unknown> =>
    Promise.all(Array.from({ length }, (_, at) => log.append(committed("a", at))));
  const many = serviceLimits.stateChangesMin + 10;
  await commit(many);
  assert.equal(log.isTableDue, false);
  clock.advance(serviceLimits.stateRewritePauseMs);
  assert.equal(log.isTableDue, true);
  await log.append(committed("b", 1, "x".repeat(groupLimits.groupOffsetTextBytesMax)));
  await log.writeTable();
  await commit(many);
  clock.advance(serviceLimits.stateRewritePauseMs);
  assert.equal(log.isTableDue, false);
  await commit(many);
  assert.equal(log.isTableDue, true);
});
