import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/client/index.ts";
import { startCluster, until } from "../support/cluster.ts";

test("the first topic waits for a server whose version is unknown, and does not call it older", async (t) => {
  const cluster = await startCluster(t, 3);
  await Promise.all(cluster.agents.map((agent) => agent.close()));
  // Neither of them has heard from the third one since its start.
  await cluster.start(0);
  await cluster.start(1);
  const { replica, rpcAddress } = await cluster.untilLed();
  await until(() => replica.topicsRefusal?.details["servers"] === "c", "only c is absent");
  await assert.rejects(replica.changeTopic({ kind: "create", name: "orders" }), {
    code: "UNAVAILABLE",
    retryable: true,
    message: /^the first use of topics needs the version of every server, .* no answer from c: /,
  });
  await using client = connect(`ipv4:${rpcAddress}`);
  const created = client.createTopic("orders");
  await cluster.start(2);
  assert.equal((await created).created, true);
});
