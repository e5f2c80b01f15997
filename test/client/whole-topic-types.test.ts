import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, TypedLog } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

test("code that takes a `Client` or a `TypedLog` also takes those of whole topics", async () => {
  await using server = await startTestServer({ topics: ["mails"] });
  const whole = server.client({ partition: "all" });
  const client: Client = whole;
  assert.equal((await client.describeTopic("mails")).name, "mails");
  const mails = whole.topic("mails").typed<string>();
  assert.equal((await mails.produce("a")).partition, 0);
  const log: TypedLog<string> = mails;
  await log.produce("b");
  const values: unknown[] = [];
  for await (const record of log.records()) values.push(record.isValid && record.value);
  assert.deepEqual(values, ["a", "b"]);
  assert.deepEqual([log.name, server.client().typed().name], ["mails", "default"]);
  const refusal = { code: "INVALID_ARGUMENT", message: /one partition|list/ };
  await assert.rejects(log.read(0), refusal);
  await assert.rejects(log.produce("c", { expectedOffset: 2 }), refusal);
  await assert.rejects(async () => await log.records({ from: 1 }).next(), refusal);
});
