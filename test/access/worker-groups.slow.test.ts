/** Who may change a worker group, and what the action `read` allows. All calls go through a follower. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FETCH, FIND_COORDINATOR } from "../../src/protocols/kafka/messages/index.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import type { GuardedClient } from "../support/guarded-cluster.ts";

const KEY = "topic=payouts&group=pay";
const DEAD = "payouts.pay.dead";
const ROOT = ["produce", "consume", "administer"].map((action) => `root, *, ${action}, allow`);

/** `delete` comes last. */
const CHANGES: Readonly<Record<string, [route: string, body: object]>> = {
  cancel: ["jobs/cancel", { offset: 0 }],
  cancelAll: ["jobs/cancel-all", { state: "waiting" }],
  discardAll: ["jobs/cancel-all", { state: "dead" }],
  retry: ["jobs/retry", { offset: 0 }],
  pause: ["groups/change", { paused: true }],
  discard: ["groups/change", { discard: [{ from: 0, to: 1 }] }],
  redrive: ["groups/redrive", {}],
  skip: ["groups/skip", { offset: 0 }],
  reset: ["groups/reset", { to: "end" }],
  delete: ["groups/delete", {}],
};

function policyOf(...lines: string[]): string {
  return [...ROOT, ...lines].map((line) => `p, ${line}\n`).join("");
}

function createGroup(client: GuardedClient) {
  return client.http(`POST /v1/work?${KEY}`, { worker: "w", max_leases: 0 });
}

async function deniedChanges(client: GuardedClient): Promise<string[]> {
  const denied: string[] = [];
  for (const [name, [route, body]] of Object.entries(CHANGES)) {
    const query = route.startsWith("jobs") ? "?topic=payouts" : "";
    const { status } = await client.http(`POST /v1/${route}${query}`, { group: "pay", ...body });
    if (status === 403) denied.push(name);
  }
  return denied;
}

async function fill(root: GuardedClient, ...topics: string[]): Promise<void> {
  for (const name of topics) {
    assert.equal(
      (await root.control("CreateTopic", { name, partitions: 1, settings: {} })).status,
      0,
    );
    const appended = await root.http(`POST /v1/records?topic=${name}`, {
      records: [{ value: "am9i" }],
    });
    assert.equal(appended.status, 200, appended.text);
  }
}

test("a worker group can be changed only by its creator, a producer or an administrator", async (t) => {
  const policy = policyOf(
    ...["creator", "reports", "shop", "lead", "platform"].map(
      (name) => `${name}, *, consume, allow`,
    ),
    "shop, payouts, produce, allow",
    "lead, payouts, administer, allow",
    "operator, default, administer, allow",
    "platform, default, administer, allow",
    "platform, payouts, administer, deny",
  );
  const { as } = await startGuarded(t, policy, { servers: 3, model: DENY_MODEL });
  await fill(await as("root"), "payouts");
  const creator = await as("creator");
  assert.equal((await createGroup(creator)).status, 200);
  for (const name of ["reports", "platform"]) {
    assert.deepEqual(await deniedChanges(await as(name)), Object.keys(CHANGES), name);
  }
  assert.match((await creator.http(`GET /v1/jobs/counts?${KEY}`)).text, /"waiting":1/);
  for (const name of ["creator", "shop", "lead", "operator"]) {
    assert.equal((await createGroup(creator)).status, 200);
    assert.deepEqual(await deniedChanges(await as(name)), [], name);
    assert.equal((await creator.http("GET /v1/groups/describe?group=pay")).status, 404);
  }
});

test("read allows reads, lookups and lists, but no group", async (t) => {
  const { as } = await startGuarded(t, policyOf("reports, *, read, allow"), {
    servers: 3,
    model: DENY_MODEL,
  });
  const root = await as("root");
  await fill(root, "payouts");
  const reports = await as("reports");
  assert.equal((await createGroup(reports)).status, 403);
  await createGroup(root);
  const statuses = (...routes: string[]) =>
    Promise.all(routes.map(async (route) => (await reports.http(`GET /v1/${route}`)).status));
  const allowed = [
    "topics",
    "topics/describe?topic=payouts",
    "records?topic=payouts&from=0",
    "topics/pending/list?topic=payouts",
    `jobs?${KEY}&state=waiting`,
    `jobs/record?${KEY}&offset=0`,
  ];
  assert.deepEqual(
    await statuses(...allowed),
    allowed.map(() => 200),
  );
  const denied = [
    "groups",
    "groups/describe?group=pay",
    "records?topic=__proglog_consumers&from=0",
  ];
  assert.deepEqual(await statuses(...denied), [403, 403, 403]);
  assert.deepEqual(await deniedChanges(reports), Object.keys(CHANGES));

  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }];
  const topics = [{ topic: "payouts", partitions }];
  const fetched = await reports.kafka.ask(FETCH, 4, { maxWaitMs: 0, minBytes: 0, topics });
  assert.equal(fetched.responses[0]?.partitions[0]?.errorCode, 0);
  const found = await reports.kafka.ask(FIND_COORDINATOR, 0, { key: "audit" });
  assert.equal(found.errorCode, 30, "GROUP_AUTHORIZATION_FAILED");
});

test("read does not bypass a line that denies consume, nor the other way round", async (t) => {
  const model = DENY_MODEL.replace("r.act == p.act", "keyMatch(r.act, p.act)");
  const policy = policyOf(
    "reports, *, read, allow",
    "reports, payouts, consume, deny",
    "reports, default, consume, deny",
    "worker, *, consume, allow",
    "worker, payouts, read, deny",
    "writer, *, *, allow",
    "writer, *, consume, deny",
    "viewer, *, read, allow",
    "viewer, *, consume, deny",
  );
  const { as } = await startGuarded(t, policy, { model });
  await fill(await as("root"), "payouts", DEAD, "sales");
  const readable: Record<string, string[]> = {};
  for (const name of ["reports", "worker", "writer", "viewer"]) {
    const client = await as(name);
    const topics: string[] = (readable[name] = []);
    for (const topic of ["payouts", DEAD, "default", "sales"]) {
      const { status } = await client.http(`GET /v1/records?topic=${topic}&from=0`);
      if (status !== 403) topics.push(topic);
    }
  }
  assert.deepEqual(readable, {
    reports: ["sales"],
    worker: ["default", "sales"],
    writer: [],
    viewer: ["payouts", DEAD, "default", "sales"],
  });
  assert.equal((await createGroup(await as("worker"))).status, 403);
});
