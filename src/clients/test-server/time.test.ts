import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Deferred, TestLink } from "#base";
import { startTestServer } from "./index.ts";
import { idleTimeoutMs } from "./limits.ts";
import { DAY_MS, HOUR_MS, QUIET, textsOf } from "./testing/helpers.ts";

const topics = ["jobs", "mails"];

describe("advance", () => {
  test("releases delays and each occurrence of a schedule, in the order of their times", async () => {
    await using server = await startTestServer({ topics });
    const jobs = server.client().topic("jobs");
    const { at } = await jobs.produce({ value: "tick" }, { id: "hourly", cron: "0 * * * *" });
    const firstMs = at.getTime();
    await jobs.produce({ value: "late" }, { at: new Date(firstMs + 2.5 * HOUR_MS) });
    await jobs.produce({ value: "early" }, { at: new Date(firstMs + 0.5 * HOUR_MS) });
    await jobs.produce({ value: "never" }, { delayMs: 2 * DAY_MS });
    const seen: [string | null, number][] = [];
    void jobs.consumer("g").run((record) => {
      seen.push([record.text(), (record.timestampMs - firstMs) / HOUR_MS]);
    });
    await server.advance(4 * HOUR_MS);
    assert.deepEqual(seen.slice(0, 6), [
      ["tick", 0],
      ["early", 0.5],
      ["tick", 1],
      ["tick", 2],
      ["late", 2.5],
      ["tick", 3],
    ]);
    assert.ok(seen.every(([text]) => text !== "never"));
  });

  test("passes through all attempts, and through delays that handlers add", async () => {
    await using server = await startTestServer({ topics });
    const client = server.client();
    const jobs = client.topic("jobs");
    await jobs.produce({ value: "fails" });
    await client.topic("mails").produce({ value: "0" });
    const attempts: number[] = [];
    const backoff = { delayMsMin: HOUR_MS, delayMsMax: HOUR_MS };
    void jobs.consumer("g", { attempts: 4, backoff }).run(({ attempt }) => {
      attempts.push(attempt);
      throw new Error("no");
    }, QUIET);
    const mails = client.topic("mails");
    void mails.consumer("g").run(async (record) => {
      await mails.produce({ value: `${Number(record.text()) + 1}` }, { delayMs: 2 * HOUR_MS });
    });
    await server.advance(HOUR_MS / 2);
    assert.deepEqual(attempts, [1]);
    await server.advance(5.5 * HOUR_MS);
    assert.deepEqual(attempts, [1, 2, 3, 4]);
    assert.deepEqual(await textsOf(client.topic("jobs.g.dead")), ["fails"]);
    assert.deepEqual(await textsOf(mails), ["0", "1", "2", "3"]);
  });

  test("ends windows of dedupeId, and applies retention, also after years", async () => {
    const settings = { "retention.ms": String(DAY_MS) };
    await using server = await startTestServer({ topics: [{ name: "jobs", settings }] });
    const jobs = server.client().topic("jobs");
    const once = { dedupeId: "a", dedupeMs: HOUR_MS };
    await jobs.produce({ value: "1" }, once);
    await server.advance(HOUR_MS / 2);
    assert.equal((await jobs.produce({ value: "2" }, once)).duplicate, true);
    await server.advance(HOUR_MS / 2);
    assert.equal((await jobs.produce({ value: "3" }, once)).duplicate, false);
    await server.advance(DAY_MS - HOUR_MS / 2);
    assert.deepEqual(await textsOf(jobs), ["3"]);
    await server.advance(3 * 365 * DAY_MS);
    assert.deepEqual(await textsOf(jobs), []);
  });

  test("gives no attempt to a record that retention has deleted before", async () => {
    const settings = { "retention.ms": String(HOUR_MS / 2), "retention.unfinished": "delete" };
    await using server = await startTestServer({ topics: [{ name: "jobs", settings }] });
    const jobs = server.client().topic("jobs");
    await jobs.produce({ value: "a" });
    let attempts = 0;
    const backoff = { delayMsMin: HOUR_MS, delayMsMax: HOUR_MS };
    void jobs.consumer("g", { backoff }).run(() => assert.fail(`${++attempts}`), QUIET);
    await server.advance(DAY_MS);
    assert.equal(attempts, 1);
  });

  test("counts for ratePerSecond", async () => {
    await using server = await startTestServer({ topics });
    const jobs = server.client().topic("jobs");
    for (let count = 0; count < 8; count++) await jobs.produce({ value: null });
    let handled = 0;
    void jobs.consumer("g", { ratePerSecond: 0.01 }).run(() => handled++);
    await server.advance(350_000);
    assert.equal(handled, 4);
  });

  test("leaves a handler running that waits for the test", async () => {
    await using server = await startTestServer({ topics });
    const jobs = server.client().topic("jobs");
    const started = new Deferred<AbortSignal>();
    const gate = new Deferred<void>();
    const seen: string[] = [];
    await jobs.produce({ value: "slow" });
    await jobs.produce({ value: "later" }, { delayMs: HOUR_MS });
    const handler = async (record: { text(): string | null; signal: AbortSignal }) => {
      seen.push(record.text() ?? "");
      started.resolve(record.signal);
      await gate.promise;
    };
    void jobs.consumer("g").run(handler, { concurrency: 1 });
    const signal = await started.promise;
    await server.advance(DAY_MS).finally(() => gate.resolve());
    await server.idle();
    assert.deepEqual([seen, signal.aborted], [["slow", "later"], false]);
  });

  test("moves the time of one server only, and refuses what is no duration", async () => {
    await using one = await startTestServer({ topics });
    await using other = await startTestServer({ topics });
    const both = [one, other].map((server) => server.client().topic("jobs"));
    for (const jobs of both) await jobs.produce({ value: "a" }, { delayMs: HOUR_MS });
    await one.advance(HOUR_MS);
    assert.deepEqual(await Promise.all(both.map(textsOf)), [["a"], []]);
    for (const ms of [-1, NaN, Infinity, "1", undefined]) {
      await assert.rejects(one.advance(ms as number), { code: "INVALID_ARGUMENT" });
    }
    await assert.rejects(one.idle({ timeout: 1 } as never), { code: "INVALID_ARGUMENT" });
    await one.close();
    await assert.rejects(one.advance(1), { code: "CLOSED" });
  });
});

describe("idle", () => {
  test("waits for workers that are starting, and for the work that they pass on", async () => {
    await using server = await startTestServer({
      topics: [{ name: "jobs", partitions: 3 }, "mails"],
    });
    const client = server.client({ partition: "all" });
    for (const key of "abcdef") await client.topic("jobs").produce({ key, value: key });
    const sent: string[] = [];
    const fresh = server.client({ partition: "all" });
    void fresh
      .topic("mails")
      .consumer("send", { order: "partition" })
      .run(async (record) => {
        await delay(5);
        sent.push(record.text());
      });
    void fresh
      .topic("jobs")
      .consumer("g")
      .run(async ({ value }) => {
        await fresh.topic("mails").produce({ value });
      });
    await server.idle();
    assert.equal(sent.sort().join(""), "abcdef");
  });

  test("does not wait for later times, paused groups, missing topics or groups without workers", async () => {
    await using server = await startTestServer({ topics });
    const client = server.client();
    const jobs = client.topic("jobs");
    await jobs.consumer("left", { follow: false }).run(() => undefined);
    void jobs.consumer("paused").run(() => undefined);
    await server.idle();
    await client.changeGroup("paused", { paused: true });
    for (const value of "12") await jobs.produce({ key: "k", value });
    await jobs.produce({ value: "3" }, { delayMs: HOUR_MS });
    let attempts = 0;
    const backoff = { delayMsMin: HOUR_MS, delayMsMax: HOUR_MS };
    for (const order of ["key", "partition"] as const) {
      void jobs.consumer(order, { order, backoff }).run(() => assert.fail(`${++attempts}`), QUIET);
    }
    void client
      .topic("missing")
      .consumer("g")
      .run(() => undefined, QUIET);
    await server.idle();
    assert.equal(attempts, 2);
  });

  test("names the handler that does not end", async () => {
    await using server = await startTestServer({ topics });
    const jobs = server.client().topic("jobs");
    const started = new Deferred<void>();
    const gate = new Deferred<void>();
    await jobs.produce({ value: null });
    void jobs.consumer("billing").run(() => (started.resolve(), gate.promise));
    await started.promise;
    const message =
      /a handler of the group "billing" is processing offset 0 of partition 0 of "jobs"/;
    await assert
      .rejects(server.idle({ timeoutMs: 20 }), { code: "DEADLINE_EXCEEDED", message })
      .finally(() => gate.resolve());
  });
});

test("idle names a loop whose body has been running since before a reset", async () => {
  await using server = await startTestServer({ topics: ["jobs"] });
  const jobs = server.client().topic("jobs");
  const started = new Deferred<void>();
  const ended = new Deferred<void>();
  const handler = (): Promise<void> => {
    started.resolve();
    return ended.promise;
  };
  void (async () => {
    for await (const _ of jobs.consumer("workers")) await handler();
  })();
  await jobs.produce({ value: "a" });
  await started.promise;
  const beforeMs = performance.now();
  await server.reset();
  const resetMs = performance.now() - beforeMs;
  const idle = server.idle({ timeoutMs: 1 });
  await assert.rejects(idle, /has no free slot/).finally(() => ended.resolve());
  assert.ok(resetMs < idleTimeoutMs, "reset() has waited for the loop");
});

describe("a manual clock", () => {
  const START_MS = Date.UTC(2030, 0, 1);
  const OPTIONS = { clock: "manual", now: new Date(START_MS), topics: ["jobs"] } as const;

  test("moves exactly as far as advance() says, also after a reset, and stamps records", async () => {
    await using server = await startTestServer(OPTIONS);
    await server.reset();
    await server.advance(5);
    const jobs = server.client().topic("jobs");
    const { offset } = await jobs.produce({ value: "a" });
    const { timestampMs } = await jobs.read(offset);
    const clientsMs = new TestLink(server.httpUrl).now();
    assert.deepEqual([server.now(), timestampMs, clientsMs], Array(3).fill(START_MS + 5));
  });

  test("clear() resets ratePerSecond, so that each test starts like the first", async () => {
    await using server = await startTestServer(OPTIONS);
    const jobs = server.client().topic("jobs");
    let handled = 0;
    await jobs.produce({ value: null });
    void jobs.consumer("g", { ratePerSecond: 1 }).run(() => handled++);
    await server.idle();
    assert.equal(handled, 1);
    await server.clear();
    for (const value of "ab") await jobs.produce({ value });
    await server.idle();
    assert.equal(handled, 2);
  });

  test("idle() does not wait for ratePerSecond, and a job id is forgotten a day after its job has ended", async () => {
    await using server = await startTestServer(OPTIONS);
    const jobs = server.client().topic("jobs");
    for (const jobId of "ab") await jobs.produce({ value: null }, { jobId });
    void jobs.consumer("g", { ratePerSecond: 1 }).run(() => undefined);
    const states = (): Promise<string[]> =>
      Promise.all(["a", "b"].map(async (jobId) => (await jobs.jobState("g", { jobId })).state));
    await server.idle();
    assert.deepEqual(await states(), ["finished", "waiting"]);
    await server.advance(DAY_MS - 1);
    assert.deepEqual(await states(), ["finished", "finished"]);
    await server.advance(1);
    assert.deepEqual(await states(), ["unknown", "finished"]);
    await server.advance(1_000);
    assert.deepEqual(await states(), ["unknown", "unknown"]);
  });
});
