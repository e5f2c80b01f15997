import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { startTestServer } from "proglog/testing";
import { createWebServer } from "./web-server.mjs";

async function startShop(t) {
  const server = await startTestServer({
    clock: "manual",
    failOnError: true,
    topics: ["orders", "invoices"],
  });
  const client = server.client();
  const webServer = createWebServer(client).listen(0, "127.0.0.1");
  t.after(() => {
    webServer.close().closeAllConnections();
    return server.close();
  });
  await once(webServer, "listening");
  return { client, url: `http://127.0.0.1:${webServer.address().port}` };
}

test("stores an order under its customer, and refuses a body that is not JSON", async (t) => {
  const { client, url } = await startShop(t);
  const post = (body) => fetch(`${url}/orders`, { method: "POST", body });
  assert.equal((await post("twelve euros")).status, 400);
  assert.equal((await post('{"customer":"ada","cents":5}')).status, 202);

  const order = await client.topic("orders").read(0);
  assert.equal(new TextDecoder().decode(order.key), "ada");
  assert.deepEqual(order.json(), { cents: 5 });
});

test("reports an order's state, and drops its copies before and after billing", async (t) => {
  const { client, url } = await startShop(t);
  const body = '{"id":"o1","customer":"ada","cents":5}';
  const post = () => fetch(`${url}/orders`, { method: "POST", body });
  const state = async () => (await fetch(`${url}/orders?id=o1`)).text();
  assert.equal(await state(), "unknown\n");
  await Promise.all([post(), post()]);
  assert.equal(await state(), "waiting\n");

  const bill = t.mock.fn();
  await client.topic("orders").consumer("billing", { follow: false }).run(bill);
  assert.equal(bill.mock.callCount(), 1);
  await post();
  assert.equal(await state(), "finished\n");
});

test("a page that connects again gets the invoices after its last one", async (t) => {
  const { client, url } = await startShop(t);
  await client.topic("invoices").produce({ value: "1" });
  const { body } = await fetch(`${url}/invoices`, { headers: { "last-event-id": "0" } });
  await client.topic("invoices").produce({ value: "2" });

  let events = "";
  for await (const text of body.pipeThrough(new TextDecoderStream())) {
    events += text;
    if (events.endsWith("\n\n")) break;
  }
  assert.equal(events, "id: 1\ndata: 2\n\n");
});
