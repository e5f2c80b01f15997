import assert from "node:assert/strict";
import { test } from "node:test";
import { unknownPartition } from "#base";
import { connect } from "../index.ts";
import { FakeLogServer } from "../testing/fake-log-server.ts";

test("the number of partitions is looked up once for many appends", async () => {
  await using server = await FakeLogServer.start();
  server.onCall = (name) => {
    if (name !== "GetOffsets") return;
    throw unknownPartition({ topic: "orders", partition: 2 ** 31 - 1 }, 3);
  };
  await using client = connect(server.address);
  const orders = client.topic("orders", { partition: "all" });
  const answers = await Promise.all([1, 2].map(() => orders.produce({ value: "x" })));
  answers.push(await orders.produce({ value: "x" }));
  assert.deepEqual(answers.map(({ partition }) => partition).sort(), [0, 1, 2]);
  assert.equal(server.calls.get("GetOffsets"), 1);
});
