/** The description of a group has keys and errors only for clients that may read their records. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { until } from "../support/cluster.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";

const KEY = "customer-ada";
const WORK = "POST /v1/work?topic=orders&group=billing";
const POLICY = `
p, root, *, administer, allow
p, root, *, produce, allow
p, root, *, consume, allow
p, reader, orders, consume, allow
p, monitor, default, monitor, allow
p, denied, default, administer, allow
p, denied, *, consume, allow
p, denied, orders, consume, deny
`;

async function seesKey(client: GuardedClient): Promise<boolean> {
  const grpc = await client.control("DescribeGroup", { group: "billing" });
  const http = await client.http("GET /v1/groups/describe?group=billing");
  assert.deepEqual([grpc.status, http.status], [0, 200], http.text);
  assert.match(http.text, /"lanes":\[\{/);
  return grpc.text.includes(KEY) || http.text.includes(KEY);
}

for (const [through, servers] of [
  ["the leader", 1],
  ["a follower", 2],
] as const) {
  test(`keys need the permission to consume, through ${through}`, async (t) => {
    const { as, cluster, policyFiles } = await startGuarded(t, POLICY, {
      model: DENY_MODEL,
      servers,
    });
    const root = await as("root");
    const clients = [root, await as("reader"), await as("monitor"), await as("denied")];
    const lease = () => root.http(WORK, { max_leases: 1, wait_ms: 30_000 });
    await root.http("POST /v1/records?topic=orders&create=true", { key: KEY, value: "" });
    await lease();
    assert.deepEqual(await Promise.all(clients.map(seesKey)), [true, true, false, false]);

    // A redriven record is in the topic of the dead letters.
    await root.http("POST /v1/groups/skip", { group: "billing", offset: 0 });
    await root.http("POST /v1/groups/redrive", { group: "billing" });
    await lease();
    assert.deepEqual(await Promise.all(clients.map(seesKey)), [true, false, false, false]);
    if (servers === 1) return;

    // The follower now forwards the command without its caller, because the leader's ACL differs.
    const file = policyFiles[cluster.agents.indexOf(await cluster.untilLed())] ?? "";
    writeFileSync(file, POLICY.replaceAll("root", "other"));
    await until(async () => !(await seesKey(root)), "an unchecked caller gets the key");
  });
}

test("the errors of handlers need the permission to consume too", async (t) => {
  const { as } = await startGuarded(t, POLICY, { model: DENY_MODEL });
  const root = await as("root");
  const clients = [root, await as("reader"), await as("monitor"), await as("denied")];
  await root.http("POST /v1/records?topic=orders&create=true", { value: "" });
  const { text } = await root.http(WORK, { max_leases: 1, wait_ms: 30_000 });
  const { leases } = JSON.parse(text) as { leases: { lease: string }[] };
  const failure = {
    lease: leases[0]?.lease,
    offset: 0,
    outcome: "fail",
    error: `${KEY} has no card`,
  };
  const failed = await root.http(WORK, { results: [failure], max_leases: 0 });
  assert.equal(failed.status, 200, failed.text);
  assert.deepEqual(await Promise.all(clients.map(seesKey)), [true, true, false, false]);

  // This client's wildcard matches the topic that stores the error.
  for (const topic of ["__proglog_consumers", "__proglog_held"]) {
    const stored = await clients[3]?.http(`GET /v1/records?topic=${topic}`);
    assert.equal(stored?.status, 403, topic);
  }
});
