import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../index.ts";
import { FakeLogServer } from "../testing/fake-log-server.ts";

test("produceAll() shows the correct form if its argument has the wrong shape", async () => {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address);
  const mistakes = [
    "o",
    [null],
    [{ topic: "o", messages: [{ value: "a" }] }],
    [{ topic: "o", value: "a" }],
    [{ topic: "o", records: { value: "a" } }],
  ];
  for (const appends of mistakes) {
    await assert.rejects(client.produceAll(appends as never), {
      code: "INVALID_ARGUMENT",
      message: /use produceAll\(\[\{ topic, records/,
    });
  }
});
