/** A queue's schedules, and the times that a handler gets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as browser from "../../src/clients/browser/index.ts";
import type { Queue, QueueScheduleOptions } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const HOUR_MS = 3_600_000;

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const collected = [];
  for await (const item of items) collected.push(item);
  return collected;
}

for (const protocol of ["gRPC", "HTTP"]) {
  const open = (server: TestServer): Promise<Queue<string>> =>
    protocol === "gRPC"
      ? server.client().queue<string>("ticks")
      : browser.connect(server.httpUrl).queue<string>("ticks");

  test(`${protocol}: a schedule's options reach its jobs, and a handler gets the planned time`, async () => {
    await using server = await startTestServer({ clock: "manual" });
    const queue = await open(server);
    const backoff = { delayMsMin: 5, delayMsMax: 9 };
    const options = { priority: "high", key: "k", tenant: "acme", attempts: 1, backoff } as const;
    const id = "every 15\nseconds";
    const { nextAt } = await queue.schedule(id, "tick", { everyMs: 15_000, ...options });
    assert.deepEqual(await all(queue.schedules()), [
      { id, data: "tick", everyMs: 15_000, nextAt, ...options },
    ]);
    await server.advance(60_000);
    assert.equal((await queue.counts({ tenant: "acme" })).waiting, 1);
    await queue.unschedule(id);
    const seen: unknown[] = [];
    await using _worker = queue.work(
      ({ schedule, priority, key, tenant }) => {
        seen.push({ schedule, priority, key, tenant });
        throw new Error("down");
      },
      { onError: () => undefined },
    );
    await server.idle();
    assert.deepEqual(seen, [
      { schedule: { id, at: nextAt }, priority: "high", key: "k", tenant: "acme" },
    ]);
    assert.equal((await queue.counts()).dead, 1);
  });

  test(`${protocol}: sending an interval again neither shifts nor starves it`, async () => {
    await using server = await startTestServer({ clock: "manual" });
    const queue = await open(server);
    const rule = { everyMs: 7_000, overlap: "allow" } as const;
    for (let left = 7; left > 0; left--) {
      await queue.schedule("tick", "", rule);
      await server.advance(3_000);
    }
    assert.equal((await queue.counts()).waiting, 3);
    assert.equal((await all(queue.schedules()))[0]?.overlap, "allow");
  });

  test(`${protocol}: a handler gets the time of add(), even for a delayed or redriven job`, async () => {
    await using server = await startTestServer({ clock: "manual" });
    const queue = await open(server);
    const seen: unknown[] = [];
    await using _worker = queue.work((job) => {
      seen.push([job.addedAt, job.schedule]);
      job.reject();
    });
    const now = await queue.add("now");
    const delayed = await queue.add("later", { delayMs: 2 * HOUR_MS });
    await server.advance(HOUR_MS);
    await queue.reschedule(delayed, { delayMs: 60_000 });
    await server.advance(HOUR_MS);
    await queue.retry(delayed);
    await server.idle();
    const jobs = await Promise.all([now, delayed, delayed].map((job) => queue.get(job)));
    assert.deepEqual(
      seen,
      jobs.map((job) => [job?.addedAt, undefined]),
    );
  });
}

test("a job's addedAt is the same in its handler and in get(), even while the clock moves", async () => {
  await using server = await startTestServer();
  const queue = await server.client().queue<number>("mail");
  const added = await queue.addAll(Array.from({ length: 1_000 }, (_, data) => ({ data })));
  const seen = new Map<string, Date>();
  await using _worker = queue.work((job) => void seen.set(job.id, job.addedAt));
  await server.idle();
  for (const job of added.slice(0, 3)) {
    assert.deepEqual(seen.get(job.id), (await queue.get(job))?.addedAt);
  }
});

test("an invalid schedule is rejected with the name of the option", async () => {
  await using server = await startTestServer();
  const queue = await server.client().queue("ticks");
  for (const [options, message] of [
    [{}, /cron must be a string .* use everyMs/],
    [{ everyMs: 999 }, /everyMs must be a whole number from 1000 /],
    [{ everyMs: "5000" }, /everyMs must be a whole number/],
    [{ everyMs: 1_000, cron: "@daily" }, /cron and everyMs are mutually exclusive/],
    [{ everyMs: 1_000, timeZone: "UTC" }, /timeZone requires cron/],
    [{ every: 1_000 }, /use everyMs/],
    [{ everyMs: 1_000, overlap: true }, /overlap must be "allow" or "skip"/],
    [{ everyMs: 1_000, priority: 1 }, /priority/],
    [{ everyMs: 1_000, tenant: "" }, /tenant must be/],
    [{ everyMs: 1_000, attempts: 0 }, /attempts/],
  ] as const) {
    await assert.rejects(queue.schedule("tick", {}, options as QueueScheduleOptions), {
      code: "INVALID_ARGUMENT",
      message,
    });
  }
  assert.deepEqual(await all(queue.schedules()), []);
});
