import assert from "node:assert/strict";
import { test } from "node:test";
import type { ProglogError } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { coordinatorErrorOf, KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { startCluster, until } from "../support/cluster.ts";

test("the first use of a feature waits for an absent server, and does not call it older", async (t) => {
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
  const init = replica.transactions.init({ transactionalId: "t", timeoutMs: 1_000 }, {});
  await assert.rejects(
    init,
    (error: ProglogError) => coordinatorErrorOf(error) === KAFKA_ERROR.coordinatorNotAvailable,
  );
  await cluster.start(2);
  await until(() => replica.topicsRefusal === undefined, "c has not answered");
  await using client = connect(`ipv4:${rpcAddress}`);
  assert.equal((await client.createTopic("orders")).created, true);
});
