import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CONSUMERS_TOPIC,
  delayedTopicOf,
  encodeBatch,
  GROUPS_TOPIC,
} from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { ClusterLog } from "../../src/cluster/replica/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { commitOffsets } from "../support/consumer-groups.ts";
import { runCli } from "../support/server.ts";

const REMEDY = `topic delete ${CONSUMERS_TOPIC} --force`;

test("unreadable state of consumers is named everywhere, and stops no group of Kafka's clients", async (t) => {
  const cluster = await startCluster(t, 1, { settings: { kafkaPort: "auto", fsync: "relaxed" } });
  const { replica, rpcAddress, kafkaAddress = "" } = await cluster.untilLed();
  const run = (line: string) => runCli([...line.split(" "), "--address", rpcAddress]);
  const http = async (path: string, body?: object): Promise<string> => {
    const request = body && { method: "POST", body: JSON.stringify(body) };
    return (await fetch(`http://${rpcAddress}${path}`, request)).text();
  };
  const work = (group: string) => http(`/v1/work?topic=orders&group=${group}`, { max_leases: 1 });
  await http("/v1/records?topic=orders&create=true", { value: "first" });
  await using client = connect(rpcAddress);
  await client.topic("orders").produce({ value: "later" }, { delayMs: 86_400_000 });
  await work("billing");
  const gate = { enter: () => undefined, leave: () => undefined };
  await new ClusterLog(replica, { gate, ask: () => assert.fail() }).appendBatch(
    encodeBatch([{ value: Uint8Array.of(1, 99) }], { nowMs: 1 }),
    { to: { topic: CONSUMERS_TOPIC, partition: 0 } },
  );
  await until(async () => (await work("other")).includes(REMEDY), "workers get no remedy");

  await commitOffsets(kafkaAddress, "new", { topic: "orders", committed: [1] });
  const listed = await run("group list");
  assert.match(listed.stdout, /^new /m);
  assert.ok(listed.stderr.includes(REMEDY), listed.stderr);
  for (const line of ["describe new", "reset new --topic orders --to start", "delete new"]) {
    assert.equal((await run(`group ${line}`)).code, 0, line);
  }
  assert.ok((await run("group describe billing")).stderr.includes(REMEDY));
  assert.ok((await http("/v1/status")).includes(REMEDY));

  const ordersId = replica.topicTable.named("orders")?.id ?? assert.fail();
  for (const intact of [GROUPS_TOPIC, delayedTopicOf(ordersId)]) {
    await assert.rejects(client.deleteTopic(intact), /force: true/);
  }
  await client.deleteTopic(CONSUMERS_TOPIC);
  await until(async () => (await work("billing")).includes("first"), "the group is not new");
  assert.ok(!(await http("/v1/groups")).includes("problem"));
  assert.ok(!(await http("/v1/status")).includes(REMEDY));
});
