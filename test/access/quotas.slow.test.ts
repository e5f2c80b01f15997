import assert from "node:assert/strict";
import { test } from "node:test";
import { DESCRIBE_CLIENT_QUOTAS } from "../../src/protocols/kafka/messages/index.ts";
import { ClientTable } from "../../src/server/service/index.ts";
import { usageOf } from "../support/client-usage.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";

test("without monitor, a client sees only its own quotas and the defaults", async (t) => {
  const policy =
    "p, ops, default, administer\np, ann, *, consume\np, watcher, *, consume\np, watcher, default, monitor\n";
  const { as } = await startGuarded(t, policy);
  const entities = [
    { default_client_id: true },
    { client_id: "of-bob" },
    { default_user: true },
    { default_user: true, client_id: "of-bob" },
    { user: "ann" },
    { user: "ann", client_id: "app" },
    { user: "bob" },
  ];
  const quotas = entities.map((entity, at) => ({ ...entity, producer_byte_rate: 1e6 + at }));
  assert.equal((await (await as("ops")).http("POST /v1/quotas", { quotas })).status, 200);
  const visible = { watcher: [0, 1, 2, 3, 4, 5, 6], ann: [0, 2, 4, 5], bob: [6], stranger: [] };
  for (const [name, positions] of Object.entries(visible)) {
    const client = await as(name);
    const { text } = await client.http("GET /v1/quotas");
    assert.deepEqual(JSON.parse(text), { quotas: positions.map((at) => quotas[at]) }, name);
    const { entries } = await client.kafka.ask(DESCRIBE_CLIENT_QUOTAS, 1, {});
    assert.deepEqual(
      entries?.map(({ values }) => (values[0]?.value ?? 0) - 1e6),
      positions,
      name,
    );
    const { status } = await client.http("GET /v1/records?topic=__proglog_quotas&offset=0");
    assert.equal(status, name === "watcher" ? 200 : 403, name);
  }
});

test("the list of clients names only the topics that the caller may monitor", async (t) => {
  const policy = `
p, ops, default, monitor, allow
p, auditor, default, monitor, allow
p, auditor, salaries, monitor, deny
p, support, *, monitor, allow
p, support, *, administer, allow
p, support, sal*, monitor, deny
p, outsider, default, monitor, allow
p, outsider, salaries, consume, deny
`;
  const { as } = await startGuarded(t, policy, { model: DENY_MODEL });
  const topics = ["orders", "salaries", "salaries.payroll.dead"];
  t.mock.method(ClientTable.prototype, "list", () => [usageOf("payroll", 1, topics)]);
  for (const name of ["ops", "auditor", "support", "outsider"]) {
    const { text } = await (await as(name)).http("GET /v1/clients");
    const named = Array.from(text.matchAll(/"topic":"(.*?)"/g), ([, topic]) => topic);
    assert.deepEqual(named, name === "ops" ? topics : ["orders"], name);
  }
});
