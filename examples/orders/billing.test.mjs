import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "proglog/testing";
import { bill } from "./billing.mjs";

test("bills the order after a bad one", async (t) => {
  const server = await startTestServer({
    clock: "manual",
    failOnError: true,
    topics: ["orders", "invoices"],
  });
  t.after(() => server.close());
  const client = server.client();
  const orders = client.topic("orders");
  await orders.produce({ key: "ada", value: '{"cents":"twelve"}' }, { jobId: "bad" });
  await orders.produce({ key: "ada", value: '{"cents":5}' });

  const billing = orders.consumer("billing", { attempts: 1 });
  billing.run(bill, { onError() {} });
  await server.idle();

  const invoice = await client.topic("invoices").read(0);
  assert.deepEqual(invoice.json(), { customer: "ada", cents: 5 });
  const { state } = await orders.jobState("billing", { jobId: "bad" });
  assert.equal(state, "dead");
});
