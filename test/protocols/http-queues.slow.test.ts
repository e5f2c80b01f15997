/** Results, tenants, cancellation and replacement over HTTP, through a follower. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JOB_CANCELLED } from "../../src/base/index.ts";
import { PATIENT, startCluster } from "../support/cluster.ts";
import { httpAt, HttpQueue, type Json } from "../support/http-queue.ts";

const HOUR_MS = 3_600_000;

function pick(object: object | null | undefined, ...names: string[]): unknown[] {
  return names.map((name) => (object as Json | undefined)?.[name]);
}

test("queues work over HTTP", async (t) => {
  const cluster = await startCluster(t, 2, {
    settings: { fsync: "relaxed" },
    optionsFor: () => ({ timing: PATIENT }),
  });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((each) => each !== leader) ?? assert.fail();
  const http = httpAt(follower.rpcAddress);
  const listed = async (queue: HttpQueue, query: string): Promise<Json[]> =>
    (await queue.get<{ jobs: Json[] }>("", query)).jobs;

  await t.test("a result is stored, and every report has the times", async () => {
    const queue = new HttpQueue(http, "results");
    const result = JSON.stringify({ url: 'a "b" é' });
    await queue.add("a", { tenant: "acme" });
    await queue.report(await queue.lease(), { result });
    const job = await queue.get("/record", "job_id=a");
    const [first] = await listed(queue, "state=finished");
    for (const each of [job, first]) {
      assert.match(JSON.stringify(each), /"tenant":"acme"/);
      assert.ok(JSON.stringify(each).includes(`"result":${JSON.stringify(result)}`));
    }
    const state = await queue.get("/state", "job_id=a");
    const [outcome] = await queue.outcomes();
    assert.deepEqual(pick(outcome, "state", "id", "tenant", "result", "attempts"), [
      ...["finished", "a", "acme", JSON.parse(result) as unknown, 1],
    ]);
    assert.deepEqual(
      pick(state, "started_at_ms", "ended_at_ms", "attempts", "result"),
      pick(outcome, "startedAt", "endedAt", "attempts", "none"),
    );
  });

  await t.test("the largest result fits, even if all of it must be escaped", async () => {
    const queue = new HttpQueue(http, "large");
    const result = JSON.stringify('"'.repeat(480 * 1024 - 1));
    await queue.add("a");
    assert.equal(await queue.report(await queue.lease(), { result }), undefined);
    const job = JSON.stringify(await queue.get("/record", "job_id=a"));
    assert.ok(job.includes(JSON.stringify(result)));
  });

  await t.test("a dead job has its error message, even if its result is not JSON", async () => {
    const queue = new HttpQueue(http, "errors");
    const failure = { outcome: "reject", error: "TypeError: no\n    at f", error_message: "no" };
    for (const [id, fields, expected] of [
      ["a", failure, /^no$/],
      ["b", { result: "{" }, /JSON/],
      ["c", { result: "" }, /JSON/],
    ] as const) {
      await queue.add(id);
      await queue.report(await queue.lease(), fields);
      const waited = await queue.post("/wait", { jobs: [{ job_id: id }], wait_ms: 30_000 });
      const [job] = waited["jobs"] as Json[];
      assert.equal(job?.["state"], "dead");
      assert.match(String(job["error_message"]), expected);
    }
  });

  await t.test("a worker learns from its renewal that its job is cancelled", async () => {
    const queue = new HttpQueue(http, "cancels");
    await queue.add("a");
    const lease = await queue.lease();
    assert.deepEqual(await queue.post("/cancel", { job_id: "a" }), { changed: true });
    const rejection = JSON.stringify(await queue.report(lease, { outcome: "extend" }));
    assert.match(rejection, new RegExp(`LEASE_LOST.*"reason":"${JOB_CANCELLED}"`));
    await queue.report(lease, { result: "1" });
    assert.deepEqual(pick((await queue.outcomes())[0], "state", "result"), [
      "cancelled",
      undefined,
    ]);
  });

  await t.test("tenants are limited, counted, listed and cancelled", async () => {
    const queue = new HttpQueue(http, "tenants");
    const tenant = "a&b é";
    const query = `tenant=${encodeURIComponent(tenant)}`;
    for (const id of ["a1", "a2", "a3"]) await queue.add(id, { tenant });
    await queue.add("b1", { tenant: "b" });
    const limits = { tenant_concurrency: 1, tenant_rate_per_second: 1_000.5 };
    const { leases } = await queue.work({ max_leases: 9 }, limits);
    const started = leases.flatMap(({ records }) => records.map(({ value }) => value));
    assert.deepEqual(started.sort(), ["a1", "b1"]);
    assert.deepEqual(pick(await queue.get("/counts", query), "waiting", "active"), [2, 1]);
    assert.equal((await listed(queue, `state=active&${query}`)).length, 1);
    const cancelled = await queue.post("/cancel-all", { state: "waiting", tenant });
    assert.deepEqual(cancelled, { cancelled: 2 });
    const { stats } = await queue.get<{ stats: Json }>("/counts", "stats=true");
    assert.deepEqual(pick(stats, "paused", "finished", "dead", "cancelled"), [false, 0, 0, 2]);
    assert.equal((await queue.get("/counts"))["stats"], undefined);
  });

  await t.test("a job and an output can replace a job", async () => {
    const queue = new HttpQueue(http, "replaced");
    await queue.add("first");
    const lease = await queue.lease();
    await queue.add("a", { delay_ms: HOUR_MS });
    const added = await queue.add("a", { delay_ms: HOUR_MS, replace: true });
    assert.equal(added["duplicate"], false);
    const output = { topic: queue.topic, job_id: "a", replace: true, tenant: "acme" };
    await queue.report(lease, { outputs: [{ ...output, record: { value: "latest" } }] });
    assert.match(JSON.stringify((await queue.lease()).records), /latest.*acme|acme.*latest/);
    assert.deepEqual(pick(await queue.get("/counts"), "waiting", "delayed"), [0, 0]);
  });

  await t.test("invalid fields are rejected by name", async () => {
    const queue = new HttpQueue(http, "invalid");
    await queue.add("a");
    const { lease } = await queue.lease();
    const record = { value: "v" };
    const work = "POST /v1/work?topic=invalid&group=g";
    const schedule = "POST /v1/schedule?topic=invalid";
    const done = (fields: Json): Json => ({
      results: [{ lease, offset: 0, outcome: "done", ...fields }],
    });
    for (const [route, body, message] of [
      [work, done({ result: { a: 1 } }), /result.* must be a string/],
      [work, done({ outputs: [{ topic: "invalid", record, tenant: "t" }] }), /tenant requires/],
      [work, done({ outputs: [{ topic: "invalid", record, replace: true }] }), /replace requires/],
      [work, { settings: { queue: true, tenant_concurrency: 0 } }, /tenant.?concurrency/i],
      [work, { settings: { outcomes: true } }, /queue/],
      [schedule, { changes: [{ record, job_id: "b", tenant: "" }] }, /tenant must be/],
      [schedule, { changes: [{ record, replace: true }] }, /replace requires/],
      ["GET /v1/jobs/counts?topic=invalid&group=g&tenant=", undefined, /tenant must be/],
    ] as const) {
      const { status, text } = await http(route, body);
      assert.match(text, message);
      assert.equal(status, 400, text);
    }
  });

  await t.test("the OpenAPI document has the fields", async () => {
    const { text } = await http("GET /openapi.json");
    const names = `outcomes result error_message tenant replace tenant_concurrency tenant_rate_per_second
      stats oldest_waiting_at_ms started_at_ms ended_at_ms`;
    for (const name of names.split(/\s+/)) assert.ok(text.includes(`"${name}":`), name);
  });
});
