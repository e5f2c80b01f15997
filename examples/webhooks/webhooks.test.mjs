import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { startTestServer } from "proglog/testing";
import { startWebhooks } from "./webhooks.mjs";

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function start(t, { statuses = [], remindMs }) {
  const server = await startTestServer({ failOnError: true });
  const client = server.client();
  const receiver = createServer((_, response) => response.writeHead(statuses.shift() ?? 200).end());
  const url = await listen(receiver);
  const ids = [];
  const database = new EventEmitter();
  const store = (records) => {
    ids.push(...records.map((record) => record.json().id));
    database.emit("change");
  };
  const { front, running } = await startWebhooks(client, { urlOf: () => url, store, remindMs });
  const frontUrl = await listen(front);
  t.after(async () => {
    await Promise.all([client.close(), running]);
    receiver.close();
    await server.close();
  });
  return {
    client,
    async post(id, type, invoice) {
      const body = JSON.stringify({ id, type, invoice, customer: "ada" });
      assert.equal((await fetch(frontUrl, { method: "POST", body })).status, 200);
    },
    async stored(count) {
      while (ids.length < count) {
        await once(database, "change", { signal: AbortSignal.timeout(30_000) });
      }
      return ids;
    },
  };
}

test("drops a duplicate, retries in order, and cancels the reminder of a paid invoice", async (t) => {
  const { client, post, stored } = await start(t, { statuses: [500] });
  await post("e1", "created", "i1");
  await post("e1", "created", "i1");
  await post("e2", "created", "i2");
  await post("e3", "paid", "i1");
  assert.deepEqual(await stored(3), ["e1", "e2", "e3"]);
  const { records } = await client.delayed("events");
  assert.deepEqual(
    records.map(({ id }) => id),
    ["i2"],
  );
});

test("sends a reminder for an open invoice", async (t) => {
  const { post, stored } = await start(t, { remindMs: 50 });
  await post("e1", "created", "i1");
  assert.deepEqual(await stored(2), ["e1", "e1-reminder"]);
});
