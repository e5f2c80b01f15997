/** The health port has no login, so its metrics must not contain what the other ports protect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../support/cluster.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import { startServer } from "../support/server.ts";

const POLICY = ["produce", "consume", "administer"]
  .map((action) => `p, payroll, *, ${action}\n`)
  .join("");
const NAMES = ["layoffs", "severance", "payroll"];

async function metricsAt(address: string | undefined): Promise<string> {
  return (await fetch(`http://${address}/metrics`)).text();
}

test("with a login, the health port's metrics have no names, and the highest value of all groups", async (t) => {
  const { as, cluster } = await startGuarded(t, POLICY, { settings: { healthPort: "auto" } });
  const client = await as("payroll");
  for (const [topic, count] of Object.entries({ layoffs: 3, "layoffs-2": 1 })) {
    for (let sent = 0; sent < count; sent++) {
      await client.http(`POST /v1/records?topic=${topic}&create=true`, { value: "a" });
    }
    await client.http(`POST /v1/work?topic=${topic}&group=severance`, { max_leases: 1 });
  }
  await until(async () => {
    const { text } = await client.http("GET /metrics");
    return NAMES.every((name) => text.includes(name)) && /lag_records\{.*\} 3$/m.test(text);
  }, "the RPC port's metrics have the names");

  const text = await metricsAt((await cluster.untilLed()).healthAddress);
  assert.doesNotMatch(text, new RegExp(NAMES.join("|")));
  assert.match(text, /^proglog_consumer_group_lag_records 3$/m);
  assert.match(text, /^proglog_calls_total\{.*method="POST \/v1\/work"/m);
});

test("without a login, they have the names", async (t) => {
  const { httpAddress, healthAddress } = await startServer(t, { healthPort: "auto" });
  const url = `http://${httpAddress}/v1/records?topic=layoffs&create=true`;
  await (await fetch(url, { method: "POST", body: '{"value":"a"}' })).text();
  assert.match(await metricsAt(healthAddress), /topic="layoffs"/);
});
