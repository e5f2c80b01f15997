/** A server that joins a log whose first records were deleted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { TestCluster } from "../support/cluster.ts";

test("a server joins a log whose first records were deleted, and becomes a voter", async (t) => {
  const cluster = new TestCluster(t, { settings: { segmentBytes: 4096 } });
  // With bootstrapExpect, the initial configuration is not an entry of the log.
  const first = await cluster.start(0, { bootstrap: false, bootstrapExpect: 1 });
  await cluster.untilLed();
  await using client = connect(`ipv4:${first.rpcAddress}`);
  await using producer = client.producer();
  for (let n = 0; n < 60; n++) await (await producer.send({ value: Buffer.alloc(300) })).ack;
  await using operator = new ClusterClient(`ipv4:${first.rpcAddress}`);
  const { lowest } = await operator.ask("DeleteBefore", { offset: 50 });
  assert.equal(lowest, 50);
  await cluster.start(1);
  await cluster.untilVoters(2);
  await cluster.untilEven();
  assert.equal(cluster.agents[1]?.commitLog.lowestOffset, 50);
});

test("a leader that joined later adds a server, while its log begins before its own addition", async (t) => {
  const cluster = new TestCluster(t, { settings: { segmentBytes: 4096 } });
  const first = await cluster.start(0, { bootstrap: false, bootstrapExpect: 1 });
  await cluster.untilLed();
  await using client = connect(`ipv4:${first.rpcAddress}`);
  for (let n = 0; n < 60; n++) await client.produce({ value: Buffer.alloc(3_000) });
  // It copies all entries, and none of them has the initial configuration.
  await cluster.start(1);
  await cluster.untilVoters(2);
  await using operator = new ClusterClient(`ipv4:${first.rpcAddress}`);
  await operator.ask("DeleteBefore", { offset: 30 });
  await operator.ask("TransferLeadership", { to: "" });
  await cluster.start(2);
  await cluster.untilVoters(3);
  await cluster.untilEven();
  assert.equal(cluster.agents[2]?.commitLog.lowestOffset, 30);
});
