/** Workers at followers, with access lists, and beside a user's topic with the name of their state. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { CONSUMERS_TOPIC } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import { BILLING, postWork, resultOf } from "../support/work-calls.ts";
import type { JsonWork } from "../support/work-calls.ts";

const POLL = { max_leases: 1, wait_ms: 30_000 };
const ORDERS = { to: { topic: "orders", partition: 0, create: true } };

test("a worker at a follower continues while the leadership moves", async (t) => {
  const cluster = await startCluster(t, 3, { settings: { fsync: "relaxed" } });
  const first = await cluster.untilLed();
  const [follower, other] = cluster.agents.filter((agent) => agent !== first);
  assert.ok(follower && other);
  const produce = (value: string): Promise<unknown> =>
    follower.commitLog.append({ key: Buffer.from("k"), value: Buffer.from(value) }, ORDERS);
  const work = (body: object): Promise<JsonWork> => postWork(follower.rpcAddress, body);
  const finish = async (answer: JsonWork, value: string): Promise<void> => {
    const results = [resultOf(answer, "done")];
    assert.ok(answer.leases[0]?.records[0]?.["value"] === value);
    const { refused, lag_records: lag } = await work({ results });
    assert.deepEqual([refused, lag], [[], 0]);
  };
  const lead = async (agent: typeof first): Promise<void> => {
    const leader = await cluster.untilLed();
    await using operator = new ClusterClient(leader.rpcAddress);
    await operator.ask("TransferLeadership", { to: agent.membership.name });
    await until(() => agent.replica.isLeading, "the leadership did not move");
  };

  // This record is too long for one reply between servers.
  const large = "x".repeat(1_000_000);
  await produce(large);
  const leased = await work(POLL);
  await lead(other);
  await finish(leased, large);

  for (const next of [first, follower, other]) {
    const poll = work(POLL);
    await work({});
    await lead(next);
    await produce(next.rpcAddress);
    await finish(await poll, next.rpcAddress);
  }

  const poll = work(POLL);
  await other.close();
  await produce("after the stop");
  await finish(await poll, "after the stop");
});

test("outputs need the permission to produce, and a revoked permission ends a poll", async (t) => {
  const others = "p, root, *, produce\np, root, *, administer\np, alice, invoices, produce\n";
  const policy = `${others}p, alice, orders, consume\n`;
  const { cluster, as, events, policyFiles } = await startGuarded(t, policy, { servers: 2 });
  const root = await as("root");
  const alice = await as("alice");
  for (const topic of ["orders", "invoices", "salaries"]) {
    await root.http(`POST /v1/records?topic=${topic}&create`, { value: "a" });
  }
  const work = async (body: object): Promise<JsonWork> => {
    const { status, text } = await alice.http(`POST /v1/work?${BILLING}`, body);
    return { ...(JSON.parse(text) as JsonWork), status };
  };
  const doneWith = async (...topics: string[]): Promise<JsonWork> => {
    const outputs = topics.map((topic) => ({ topic, record: { value: "b" } }));
    const results = [resultOf(await work(POLL), "done", { outputs })];
    return work({ results, settings: { delay_ms_min: 1, delay_ms_max: 1 } });
  };

  const denied = await doneWith("invoices", "salaries");
  assert.deepEqual(
    [denied.status, denied.refused.map(({ error }) => error.code), denied.lag_records],
    [200, ["PERMISSION_DENIED"], 1],
  );
  assert.ok(events.some(({ event, log }) => event === "access.denied" && log === "salaries"));
  assert.equal((await doneWith("invoices")).lag_records, 0);
  const { topicTable } = (await cluster.untilLed()).replica;
  const ends = ["invoices", "salaries"].map(
    (name) => topicTable.named(name)?.partitions[0]?.nextOffset,
  );
  assert.deepEqual(ends, [2, 1]);

  const poll = work(POLL);
  await work({});
  for (const file of policyFiles) writeFileSync(file, others);
  assert.equal((await poll).status, 403);
  assert.ok(events.some(({ event }) => event === "access.revoked"));
});

test("a user's topic with the name of the state stays whole, until the user deletes it", async (t) => {
  const cluster = new TestCluster(t);
  const directory = join(cluster.folder, "a");
  {
    // An embedded log has no consumers.
    await using log = await openLog(directory);
    await log.topic(CONSUMERS_TOPIC).append([{ value: "mine" }]);
  }
  const agent = await cluster.start(0, { nodeName: "local" });
  await cluster.untilLed();
  await agent.commitLog.append({ value: null }, ORDERS);
  const { status, error } = await postWork(agent.rpcAddress, POLL);
  assert.match(
    `${status} ${error?.message ?? ""}`,
    /^409 .*a user-created topic already has that name/,
  );
  await using client = connect(agent.rpcAddress);
  await client.topic(CONSUMERS_TOPIC).produce({ value: "also mine" });
  const values: string[] = [];
  for await (const record of client.topic(CONSUMERS_TOPIC).records()) values.push(record.text());
  assert.deepEqual(values, ["mine", "also mine"]);

  await agent.replica.appends.changeTopic({ kind: "delete", name: CONSUMERS_TOPIC });
  assert.equal((await postWork(agent.rpcAddress, POLL)).leases.length, 1);
  await assert.rejects(client.topic(CONSUMERS_TOPIC).produce({ value: "a" }), /cannot change/);
  await agent.close();
  await using log = await openLog(directory);
  await log.topic("orders").append([{ value: "an embedded log opens it" }]);
});
