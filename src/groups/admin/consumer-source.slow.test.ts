/** The commands of operators about the groups of consumers, at each door. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { commitOffsets } from "../../../test/support/consumer-groups.ts";
import { HttpWorker } from "../../../test/support/leases.ts";
import { runCli } from "../../../test/support/server.ts";
import { until } from "../../../test/support/until.ts";
import { connect } from "#clients/browser";
import { ClusterClient } from "#clients/node";
import { startTestServer } from "#clients/test-server";
import type { TestServer } from "#clients/test-server";

const ERROR = "card \u001b[31mdeclined\n    at charge";

/** The group has finished offset 0, offset 1 has failed and holds up offset 3, and offset 2 is a dead letter. */
async function withTrouble(server: TestServer): Promise<HttpWorker> {
  const orders = server.client().topic("orders", { create: true });
  for (const key of ["a", "b", "c", "b"]) await orders.produce({ key, value: `of ${key}` });
  const worker = new HttpWorker(server.httpUrl, "billing", "orders", "w1");
  assert.equal(await worker.handle("done"), 0);
  assert.equal(await worker.handle("fail", ERROR), 1);
  assert.equal(await worker.handle("reject", "no such customer"), 2);
  // The first dead letter follows the answer, because the server has to create its topic.
  const log = connect(server.httpUrl);
  await until(async () => (await log.describeGroup("billing")).topics[0]?.deadRecords === 1);
  return worker;
}

test("both kinds are in one list, and gRPC and HTTP describe a group alike", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  await withTrouble(server);
  for (const name of ["a b+&", "c"]) {
    await commitOffsets(server.kafka, name, { topic: "orders", committed: [3] });
  }
  const page = await cluster.ask("ListGroups", { prefix: "", limit: 2 });
  assert.deepEqual(
    page.groups.map((each) => [
      each.name,
      each.kind,
      each.lagRecords,
      each.waitingLanes,
      each.deadRecords,
    ]),
    [
      ["a b+&", "kafka", 1, 0, 0],
      ["billing", "consumer", 2, 1, 1],
    ],
  );
  assert.equal(page.more, true);
  const log = connect(server.httpUrl);
  const listed = [];
  for await (const group of log.groups()) listed.push(group);
  assert.deepEqual([listed.length, listed.slice(0, 2)], [3, page.groups]);
  assert.equal((await log.describeGroup("a b+&")).kind, "kafka");

  const overGrpc = await cluster.ask("DescribeGroup", { group: "billing" });
  for (const group of [overGrpc, await log.describeGroup("billing")]) {
    const { waitMs = 0, ageMs } = group.topics[0]?.lanes[0] ?? {};
    assert.ok(waitMs > 60_000);
    const lane = { partition: 0, offset: 1, redriven: false, worker: null, waitMs, ageMs };
    assert.deepEqual(group, {
      name: "billing",
      kind: "consumer",
      state: "Stable",
      protocolType: "consumer",
      lagRecords: 2,
      members: [],
      topics: [
        {
          topic: "orders",
          order: "key",
          workers: ["w1"],
          lagRecords: 2,
          leasedRecords: 0,
          waitingLanes: 1,
          deadTopic: "orders.billing.dead",
          deadRecords: 1,
          skippedRecords: 0,
          counters: {
            sinceMs: overGrpc.topics[0]?.counters?.sinceMs,
            completedRecords: 1,
            failedAttempts: 2,
          },
          lanes: [{ state: "failing", failures: 1, expiries: 0, error: ERROR, key: "b", ...lane }],
        },
      ],
      partitions: [
        {
          topic: "orders",
          partition: 0,
          committed: 1,
          end: 4,
          lagRecords: 2,
          member: null,
          problem: null,
        },
      ],
      omitted: 0,
    });
  }
  await assert.rejects(log.describeGroup("biling"), {
    code: "UNKNOWN_GROUP",
    message: /did you mean "billing"/,
  });
});

test("the commands that describe suggests show the stuck record, free its key and redrive", async () => {
  await using server = await startTestServer();
  const worker = await withTrouble(server);
  const run = async (args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runCli(args);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  const describe = ["group", "describe", "billing", "--address", server.address];
  const text = await run(describe);
  assert.match(
    text,
    /^ +0 +1 +failing, next attempt in \d+m +1 +0 +\d+s +b +card \\u001b\[31mdeclined\\n {4}at charge$/m,
  );
  assert.match(
    text,
    /Offset 1 in partition 0 of orders .* failed 1 time\. Later records with the same key are blocked/,
  );
  const [read = [], skip = [], retry = [], dead = [], redrive = []] = Array.from(
    text.matchAll(/^ {2}proglog (.*)$/gm),
    ([, line = ""]) => line.split(" "),
  );
  assert.match(await run(read), /^\{.*"offset":1,.*\}\n$/);
  assert.match(await run(dead), /^\{.*proglog-.*\}\n$/);
  assert.match(await run(retry), /will retry 1 record from orders now/);
  assert.match(await run(skip), /offset 1 is now a dead letter in orders\.billing\.dead/);
  assert.equal(await worker.handle("done"), 3);
  assert.match(await run(redrive), /will handle 2 dead letters from orders again/);
  assert.deepEqual([await worker.handle("done"), await worker.handle("fail", "again")], [0, 1]);
  const [, again = ""] =
    /^ {2}proglog (group skip .* --redriven .*)$/m.exec(await run(describe)) ?? [];
  await run(again.split(" "));
  assert.match(
    await run(describe),
    /0 running records, 0 postponed records, 0 stuck keys, 1 dead letter\n/,
  );
});

test("a server without a Kafka port resets, reorders and deletes a group without leases", async () => {
  await using server = await startTestServer({ settings: { kafkaPort: 0 } });
  const worker = await withTrouble(server);
  const log = connect(server.httpUrl);
  await assert.rejects(log.skipRecord("billing", { offset: 3 }), { code: "INVALID_ARGUMENT" });
  assert.deepEqual(await log.skipRecord("billing", { offset: 1 }), {
    deadTopic: "orders.billing.dead",
  });
  const leased = await worker.take();
  await assert.rejects(log.resetGroup("billing", { to: "start" }), { code: "GROUP_IN_USE" });
  await assert.rejects(log.deleteGroup("billing"), { code: "GROUP_IN_USE" });
  await worker.report(leased, "done");

  for (const wrong of [
    { to: 2, partition: NaN },
    { to: new Date(NaN), order: "key" },
    {},
  ] as const) {
    await assert.rejects(log.resetGroup("billing", wrong), { code: "INVALID_ARGUMENT" });
  }
  await assert.rejects(log.resetGroup("billing", { to: 5 }), { code: "OFFSET_OUT_OF_RANGE" });
  assert.deepEqual(await log.resetGroup("billing", { to: 2 }), {
    topic: "orders",
    partitions: [{ partition: 0, oldOffset: 4, newOffset: 2 }],
  });
  const reorder = ["group", "reset", "billing", "--order", "partition", "-a", server.address];
  assert.match(
    (await runCli(reorder)).stdout,
    /orders +0 +2 +2\n\nthe ordering mode is now partition\n$/,
  );
  assert.equal((await log.describeGroup("billing")).topics[0]?.order, "partition");
  assert.equal(await worker.handle("done"), 2);
  const metrics = await (await fetch(`${server.httpUrl}/metrics`)).text();
  assert.match(
    metrics,
    /^proglog_consumer_group_lag_records\{group="billing",topic="orders"\} 1$/m,
  );
  await log.deleteGroup("billing");
  await assert.rejects(log.redriveGroup("billing"), { code: "UNKNOWN_GROUP" });
});

test("a change names the topic and the partition if there are several", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  const group = "billing";
  for (const name of ["orders", "refunds"]) {
    await cluster.ask("CreateTopic", { name, partitions: 2 });
    await server.client().topic(name, { partition: 1 }).produce({ value: "x" });
    await new HttpWorker(server.httpUrl, group, name).handle("fail");
  }
  const several = {
    code: "INVALID_ARGUMENT",
    message: /specify one with --topic: orders, refunds/,
  };
  await assert.rejects(cluster.ask("DeleteGroup", { group }), several);
  await assert.rejects(cluster.ask("RedriveGroup", { group }), several);
  await assert.rejects(cluster.ask("ResetGroup", { group, to: "end" }), several);
  await assert.rejects(cluster.ask("RedriveGroup", { group, topic: "default" }), {
    code: "UNKNOWN_GROUP",
    message: /does not read "default"; it reads orders, refunds/,
  });
  await assert.rejects(
    cluster.ask("ResetGroup", { group, topic: "orders", partition: 1, to: "none" }),
    /whole topic/,
  );
  await connect(server.httpUrl).deleteGroup(group, { topic: "orders" });
  await assert.rejects(
    cluster.ask("SkipRecord", { group, offset: 1 }),
    /does not have .* in any of the 2 partitions.*specify the partition with --partition/,
  );
  await cluster.ask("SkipRecord", { group, offset: 0 });
  assert.deepEqual(await cluster.ask("RedriveGroup", { group }), { topic: "refunds", records: 1 });
});

test("a worker that has ended its poll is no longer listed", async () => {
  await using server = await startTestServer({ topics: ["orders"] });
  await using cluster = new ClusterClient(server.address);
  const listedAfter = async (call: object) => {
    const body = JSON.stringify(call);
    await fetch(`${server.httpUrl}/v1/work?topic=orders&group=billing`, { method: "POST", body });
    const { groups } = await cluster.ask("ListGroups", { prefix: "", limit: 0 });
    return groups.map(({ state, members }) => [state, members]);
  };
  assert.deepEqual(await listedAfter({ worker: "w1", max_leases: 1 }), [["Stable", 1]]);
  assert.deepEqual(await listedAfter({ worker: "w1", max_leases: 0 }), [["Empty", 0]]);
});

test("changes of a group and its reasons to wait pass through gRPC and HTTP", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  const worker = await withTrouble(server);
  const post = async (path: string, body: object): Promise<string> =>
    (await fetch(server.httpUrl + path, { method: "POST", body: JSON.stringify(body) })).text();
  const group = "billing";
  assert.deepEqual(
    JSON.parse(await post("/v1/groups/change", { group, paused: true, retry: { offset: 1 } })),
    { topic: "orders", paused: true, retried: 1, redriven: 0, discarded: 0 },
  );
  const answer = await post("/v1/work?topic=orders&group=billing", { max_leases: 1 });
  assert.match(answer, /"leases":\[\].*"waits":\[{"reason":"paused"/);
  const [topic] = (await cluster.ask("DescribeGroup", { group })).topics;
  assert.deepEqual([topic?.paused, topic?.waits?.[0]?.reason], [true, "paused"]);
  await cluster.ask("ChangeGroup", { group, paused: false });
  assert.equal(await worker.handle("done"), 1);
  await commitOffsets(server.kafka, "c", { topic: "orders", committed: [3] });
  await assert.rejects(cluster.ask("ChangeGroup", { group: "c", paused: true }), /Kafka/);
});
