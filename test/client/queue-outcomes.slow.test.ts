/** What happens to one job, or to a group, must not change the other jobs of a queue. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { ActiveJob, Queue, QueueListOptions } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { RecordCache } from "../../src/groups/consumers/driver/record-cache.ts";
import { memoryPlan, type MemoryPlan } from "../../src/memory/index.ts";
import { until } from "../support/until.ts";

const HOUR_MS = 3_600_000;
const MANUAL = { clock: "manual", now: new Date("2030-01-01T00:00:00Z") } as const;
const NONE = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };

const numbers = (length: number): string[] => Array.from({ length }, (_, at) => String(at));
const isEven = (id: string): boolean => Number(id) % 2 === 0;

/** Call it before the server starts. */
function lower(t: TestContext, limits: Partial<MemoryPlan>): void {
  const before = { ...memoryPlan() };
  Object.assign(memoryPlan(), limits);
  t.after(() => Object.assign(memoryPlan(), before));
}

async function add(queue: Queue<string>, ids: readonly string[]): Promise<void> {
  await queue.addAll(ids.map((id) => ({ data: id, id })));
}

/** Runs a worker until the server is idle, and returns the ids that it got. A failed job is retried after a day. */
async function drain(
  server: TestServer,
  queue: Queue<string>,
  handler: (job: ActiveJob<string>) => unknown = () => undefined,
): Promise<string[]> {
  const ids: string[] = [];
  const options = { concurrency: 100, backoff: () => 24 * HOUR_MS, onError: () => undefined };
  await using _worker = queue.work((job) => {
    ids.push(job.id);
    return handler(job);
  }, options);
  await server.idle();
  return ids;
}

async function addDead(server: TestServer, queue: Queue<string>, ids: string[]): Promise<void> {
  await add(queue, ids);
  await drain(server, queue, (job) => job.reject("status 503"));
}

async function idsIn(queue: Queue<string>, state: QueueListOptions["state"]): Promise<string[]> {
  const ids: string[] = [];
  for await (const { id } of queue.list({ state })) ids.push(id);
  return ids;
}

function statesOf(queue: Queue<string>, ids: readonly string[]): Promise<unknown[]> {
  return Promise.all(ids.map(async (id) => (await queue.get(id))?.state));
}

test("another group of a queue's topic holds no ids, even if it is older", async () => {
  await using server = await startTestServer(MANUAL);
  const client = server.client();
  await client.createTopic("exports");
  await client.createGroup("older", { topic: "exports" });
  const queue = await client.queue<string>("exports");
  await drain(server, queue);
  await client.createGroup("newer", { topic: "exports" });
  for (const _ of numbers(2)) {
    assert.equal((await queue.add("", { id: "export" })).duplicate, false);
    assert.equal((await queue.add("", { id: "export" })).duplicate, true);
    assert.deepEqual(await drain(server, queue), ["export"]);
  }
});

for (const delayMs of [0, HOUR_MS]) {
  test(`a handler adds its successor with its own id, and a delay of ${delayMs} ms`, async () => {
    await using server = await startTestServer({ ...MANUAL, failOnError: true });
    const queue = await server.client().queue<number>("imports");
    const pages: number[] = [];
    queue.work((job) => {
      pages.push(job.data);
      if (job.data < 3) job.add(queue, job.data + 1, { id: job.id, delayMs });
    });
    await queue.add(1, { id: "import" });
    await server.advance(3 * HOUR_MS);
    assert.deepEqual(pages, [1, 2, 3]);
    const { state, data } = (await queue.get("import")) ?? {};
    assert.deepEqual([state, data], ["finished", 3]);
  });
}

test("a job runs although more jobs are retrying than a group has lanes", async (t) => {
  lower(t, { groupLanes: 20 });
  await using server = await startTestServer(MANUAL);
  const queue = await server.client().queue<string>("hooks");
  await queue.addAll(numbers(100).map(() => ({ data: "down" })));
  await add(queue, ["healthy"]);
  await drain(server, queue, (job) => assert.notEqual(job.data, "down"));
  assert.deepEqual(await statesOf(queue, ["healthy"]), ["finished"]);
  assert.deepEqual(await queue.counts(), { ...NONE, retrying: 100 });
});

test("every second dead job is retried on its own, more than 1,000 times", async () => {
  await using server = await startTestServer(MANUAL);
  const queue = await server.client().queue<string>("hooks");
  await addDead(server, queue, numbers(2_100));
  const chosen = (await idsIn(queue, "dead")).filter((_, at) => at % 2 === 0);
  for (let at = 0; at < chosen.length; at += 50) {
    const results = await Promise.all(chosen.slice(at, at + 50).map((id) => queue.retry(id)));
    assert.ok(results.every(Boolean));
  }
  assert.deepEqual(await queue.counts(), { ...NONE, waiting: 1_050, dead: 1_050 });
  assert.deepEqual((await drain(server, queue)).sort(), chosen.sort());
});

test("a retried job finishes, although many dead jobs around it were discarded", async () => {
  await using server = await startTestServer(MANUAL);
  const queue = await server.client().queue<string>("invoices");
  await addDead(server, queue, numbers(200));
  const [oldest = "", ...others] = await idsIn(queue, "dead");
  await Promise.all(others.filter((_, at) => at % 2 === 0).map((id) => queue.cancel(id)));
  assert.equal(await queue.retry(oldest), true);
  assert.deepEqual(await drain(server, queue), [oldest]);
  assert.equal((await queue.wait(oldest)).state, "finished");
  assert.deepEqual(await idsIn(queue, "finished"), [oldest]);
});

test("a postponed job does not limit the cancellations of later jobs", async (t) => {
  lower(t, { jobRows: 200 });
  await using server = await startTestServer(MANUAL);
  const queue = await server.client().queue<string>("orders");
  await add(queue, ["poll"]);
  await drain(server, queue, (job) => job.postpone(HOUR_MS));
  for (const _ of numbers(15)) {
    await add(queue, numbers(40));
    const cancelled = numbers(40).filter(isEven);
    assert.ok((await Promise.all(cancelled.map((id) => queue.cancel(id)))).every(Boolean));
    assert.deepEqual((await drain(server, queue)).map(isEven), Array(20).fill(false));
  }
  await server.advance(HOUR_MS);
  assert.deepEqual(await drain(server, queue), ["poll"]);
  assert.deepEqual(await statesOf(queue, ["poll"]), ["finished"]);
});

test("retention deletes the finished jobs after a postponed one, which still runs", async () => {
  await using server = await startTestServer({ ...MANUAL, replicas: 3 });
  const client = server.client();
  const queue = await client.queue<string>("payments", { retention: { ms: HOUR_MS } });
  await add(queue, ["poll", ...numbers(20)]);
  await drain(server, queue, (job) => job.id === "poll" && job.postpone(24 * HOUR_MS));
  await server.advance(2 * HOUR_MS);
  await until(async () => {
    await server.advance(60_000);
    const { partitions } = await client.describeTopic(queue.name);
    return partitions.some(({ lowest }) => lowest === 21);
  });
  await server.failover();
  assert.equal((await queue.get("poll"))?.data, "poll");
  await server.advance(24 * HOUR_MS);
  assert.deepEqual(await drain(server, queue, ({ data }) => assert.equal(data, "poll")), ["poll"]);
  assert.deepEqual(await statesOf(queue, ["poll"]), ["finished"]);
});

test("neither retryAll() nor the next add() reads the dead letters", async (t) => {
  await using server = await startTestServer(MANUAL);
  const client = server.client();
  const queue = await client.queue<string>("hooks");
  await addDead(server, queue, numbers(50));
  const reads = (["find", "load"] as const).map((name) =>
    t.mock.method(RecordCache.prototype, name),
  );
  assert.equal(await queue.retryAll(), 50);
  assert.equal((await queue.add("", { id: "new" })).duplicate, false);
  assert.equal((await queue.add("", { id: "49" })).duplicate, true);
  const readCount = (): number => reads.reduce((sum, { mock }) => sum + mock.callCount(), 0);
  assert.equal(readCount(), 0);
  assert.equal((await drain(server, queue)).length, 51);
  assert.ok(readCount() > 0);
});

test("a loop that retries the listed dead jobs ends, although they die again", async () => {
  await using server = await startTestServer(MANUAL);
  const queue = await server.client().queue<string>("hooks");
  await addDead(server, queue, numbers(220));
  queue.work((job) => job.reject("still down"));
  const seen = new Set<string>();
  for await (const job of queue.list({ state: "dead" })) {
    assert.ok(!seen.has(job.id), `${job.id} is listed again`);
    seen.add(job.id);
    await queue.retry(job);
    if (seen.size % 20 === 0) await server.idle();
  }
  assert.equal(seen.size, 220);
});

test('with overlap: "skip", a retried occurrence keeps the next one from being added', async () => {
  await using server = await startTestServer(MANUAL);
  const queue = await server.client().queue<string>("sync");
  await queue.schedule("hourly", "", { cron: "0 * * * *", overlap: "skip" });
  await server.advance(HOUR_MS);
  const [first = ""] = await drain(server, queue, (job) => job.reject("down"));
  assert.equal(await queue.retry(first), true);
  await server.advance(HOUR_MS);
  assert.deepEqual(await drain(server, queue), [first]);
  await server.advance(HOUR_MS);
  assert.deepEqual(await queue.counts(), { ...NONE, waiting: 1 });
});

for (const deleted of ["group", "dead letters", "topic of dead letters"] as const) {
  test(`deleting a queue's ${deleted} runs no job again, and changes no other job`, async () => {
    await using server = await startTestServer({ ...MANUAL, replicas: 3 });
    const client = server.client();
    const queue = await client.queue<string>("mail");
    await addDead(server, queue, ["dead", "revived"]);
    await queue.retry("revived");
    await add(queue, ["finished", "retrying", "cancelled"]);
    await queue.cancel("cancelled");
    await drain(server, queue, (job) => assert.notEqual(job.id, "retrying"));
    await add(queue, ["waiting"]);
    await queue.add("", { id: "delayed", delayMs: HOUR_MS });

    const letters = `${queue.name}.${queue.group}.dead`;
    if (deleted === "group") await client.deleteGroup(queue.group);
    else if (deleted === "dead letters") await queue.cancelAll({ state: "dead" });
    else await client.deleteTopic(letters);
    await server.failover();

    assert.deepEqual(await drain(server, queue), ["waiting"]);
    const unchanged = ["dead", "finished", "retrying", "cancelled", "delayed"];
    assert.deepEqual(await statesOf(queue, [...unchanged, "revived"]), [...unchanged, "finished"]);
    assert.deepEqual(await idsIn(queue, "dead"), deleted === "group" ? ["dead"] : []);
  });
}
