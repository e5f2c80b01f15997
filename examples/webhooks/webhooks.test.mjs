import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { startTestServer } from "proglog/testing";
import { startWebhooks } from "./webhooks.mjs";

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function start(t, { statuses = [], onError } = {}) {
  const server = await startTestServer({ clock: "manual", failOnError: true });
  const client = server.client();
  const receiver = createServer((_, response) => response.writeHead(statuses.shift() ?? 200).end());
  const url = await listen(receiver);
  const { front, running } = await startWebhooks(client, { urlOf: () => url, onError });
  const events = await client.queue("events");
  const frontUrl = await listen(front);
  t.after(async () => {
    await Promise.all([client.close(), running]);
    receiver.close();
    await server.close();
  });
  return {
    server,
    events,
    async delivered() {
      const ids = [];
      for await (const { id, result } of events.outcomes()) {
        if (result?.status === 200) ids.push(id);
      }
      return ids;
    },
    async post(id, type, invoice) {
      const body = JSON.stringify({ id, type, invoice, customer: "ada" });
      assert.equal((await fetch(frontUrl, { method: "POST", body })).status, 200);
    },
  };
}

test("drops a duplicate, retries in order, and cancels the reminder of a paid invoice", async (t) => {
  const { server, events, post, delivered } = await start(t, { statuses: [500], onError() {} });
  await post("e1", "created", "i1");
  await post("e1", "created", "i1");
  await post("e2", "created", "i2");
  await post("e3", "paid", "i1");
  await server.idle();
  assert.deepEqual(await delivered(), []);

  await server.advance(1_000);
  assert.deepEqual(await delivered(), ["e1", "e2", "e3"]);
  assert.equal((await events.get("reminder-i1")).state, "cancelled");
  assert.equal((await events.get("reminder-i2")).state, "delayed");
  assert.equal((await events.counts()).delayed, 1);

  await post("e2", "created", "i2");
  await server.advance(1_000);
  assert.deepEqual(await delivered(), ["e1", "e2", "e3"]);
});

test("sends a reminder for an invoice that is open after a day", async (t) => {
  const { server, post, delivered } = await start(t);
  await post("e1", "created", "i1");
  await server.advance(86_400_000 - 1);
  assert.deepEqual(await delivered(), ["e1"]);

  await server.advance(1);
  assert.deepEqual(await delivered(), ["e1", "reminder-i1"]);
});
