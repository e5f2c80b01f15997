import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "./index.ts";

test("records() waits for a topic and its count, and shows what did arrive", async () => {
  await using server = await startTestServer();
  assert.deepEqual(await server.records("jobs"), []);
  await assert.rejects(
    server.records("jobs", { count: 1, timeoutMs: 0 }),
    /the topic does not exist/,
  );
  const awaited = server.records("jobs", { count: 2 });
  const client = server.client();
  await client.createTopic("jobs", { partitions: 2 });
  await client.topic("jobs", { partition: 1 }).produce({ value: "b" });
  await client.topic("jobs", { partition: 0 }).produce({ key: "k", value: "a" });
  assert.deepEqual(
    (await awaited).map((record) => record.text()),
    ["a", "b"],
  );
  await assert.rejects(server.records("jobs", { count: 3, timeoutMs: 0 }), {
    code: "DEADLINE_EXCEEDED",
    message:
      /3 records in "jobs", but the topic contains 2: "a" with the key "k" at offset 0 of partition 0; "b"/,
  });
  for (const options of [{ count: -1 }, { count: "1" }, { counts: 1 }, 2]) {
    await assert.rejects(server.records("jobs", options as never), { code: "INVALID_ARGUMENT" });
  }
});
