import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import { connect } from "../index.ts";
import { FakeLogServer } from "../testing/fake-log-server.ts";

test("the refusal of a server of 0.2.0 gives the number of partitions, once for many appends", async () => {
  await using server = await FakeLogServer.start();
  server.onCall = (name) => {
    if (name !== "GetOffsets") return;
    const message = 'the topic "orders" has no partition 2147483647; it has 3, counted from 0';
    throw new ProglogError("UNKNOWN_LOG", message, { details: { topic: "orders" } });
  };
  await using client = connect(server.address);
  const orders = client.topic("orders", { partition: "all" });
  const answers = await Promise.all([1, 2].map(() => orders.produce({ value: "x" })));
  answers.push(await orders.produce({ value: "x" }));
  assert.deepEqual(answers.map(({ partition }) => partition).sort(), [0, 1, 2]);
  assert.equal(server.calls.get("GetOffsets"), 1);
});
