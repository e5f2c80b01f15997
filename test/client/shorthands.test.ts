/** Short forms for what programs often need: keys and headers as text, and compacted topics. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import type { TypedDelivery } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

type Labelled = Pick<TypedDelivery<unknown>, "key" | "headers" | "keyText" | "headerText">;

async function firstOf<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

test("records of reads, searches, tables and consumers have their key and headers as text", async () => {
  await using server = await startTestServer({ topics: ["users"] });
  const users = server.client().topic("users");
  const headers = [
    { key: "city", value: "Bonn" },
    { key: "city", value: "Köln" },
    { key: "flag", value: null },
  ];
  await users.produce({ key: "zoë", value: "1", headers });
  await using table = await users.table();
  const records: (Labelled | undefined)[] = [
    await users.read(0),
    await connectOverHttp(server.httpUrl).topic("users").read(0),
    await firstOf(users.records()),
    (await firstOf(users.search()))?.records[0],
    table.get("zoë"),
    await firstOf(users.consumer("plain")),
    await firstOf(users.typed().consumer("typed")),
  ];
  for (const record of records) {
    assert.equal(record?.keyText(), "zoë");
    const texts = ["city", "flag", "other"].map((name) => record.headerText(name));
    assert.deepEqual(texts, ["Köln", "", undefined]);
    assert.doesNotMatch(Object.keys(record).join(), /Text/);
  }
  const client = server.client();
  await client.produce({ value: "without a key" });
  assert.equal((await client.read(0)).keyText(), "");
});

test("compact: true creates a compacted topic, and keeps its retention in effect", async () => {
  await using server = await startTestServer();
  const client = server.client();
  await client.createTopic("kept", { compact: true, retention: { ms: "unlimited" } });
  await connectOverHttp(server.httpUrl).createTopic("limited", {
    compact: true,
    retention: { ms: 60_000 },
  });
  await client.createTopic("plain", { compact: false });
  const found = [];
  for await (const { name, settings, compaction } of client.topics()) {
    found.push([name, settings["cleanup.policy"], compaction]);
  }
  assert.deepEqual(found, [
    ["kept", "compact", "enabled"],
    ["limited", "compact,delete", "enabled"],
    ["plain", undefined, undefined],
  ]);
  const settings = { "cleanup.policy": "delete" };
  await assert.rejects(client.createTopic("both", { compact: true, settings }), /conflicts with/);
  await assert.rejects(client.createTopic("text", { compact: "no" } as object), /true or false/);
});
