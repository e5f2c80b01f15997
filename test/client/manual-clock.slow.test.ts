/** A test server with `clock: "manual"`, through every kind of client. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer, TestServerOptions } from "../../src/clients/test-server/index.ts";
import { DAY_MS, HOUR_MS, QUIET, textsIn } from "../../src/clients/test-server/testing/helpers.ts";
import { start as startKafkaApplication } from "../kafka/test-application.ts";

/** Not a whole second, so that any rounding shows. */
const START_MS = Date.UTC(2040, 0, 1) + 123;

function start(options: TestServerOptions = {}): Promise<TestServer> {
  const now = new Date(START_MS);
  return startTestServer({ clock: "manual", strict: true, now, topics: ["jobs"], ...options });
}

/** Checks that `read` changes from `before` to `after` exactly `ms` from now. */
async function assertChangeAfter<T>(
  server: TestServer,
  ms: number,
  read: () => T | Promise<T>,
  [before, after]: readonly [T, T],
): Promise<void> {
  await server.advance(ms - 1);
  assert.deepEqual(await read(), before, "too early");
  await server.advance(1);
  assert.deepEqual(await read(), after, "too late");
}

for (const replicas of [1, 3] as const) {
  describe(`a manual clock with ${replicas} replicas`, () => {
    const failover = async (server: TestServer): Promise<void> => {
      if (replicas === 3) await server.failover();
    };

    test("releases delayed records and schedules at their times", async () => {
      await using server = await start({ replicas });
      const jobs = server.client().topic("jobs");
      const texts = (): Promise<string[]> => textsIn(server, "jobs");
      await jobs.produce({ value: "delay" }, { delayMs: 2 });
      await jobs.produce({ value: "at" }, { at: START_MS + 5 });
      await jobs.produce({ value: "cron" }, { id: "hourly", cron: "0 * * * *" });
      await assertChangeAfter(server, 2, texts, [[], ["delay"]]);
      await failover(server);
      await assertChangeAfter(server, 3, texts, [["delay"], ["delay", "at"]]);
      await assertChangeAfter(server, HOUR_MS - 128, async () => (await texts()).length, [2, 3]);
      assert.equal(server.now(), START_MS + HOUR_MS - 123);
    });

    test("retries without jitter, for the workers of both clients", async () => {
      await using server = await start({ replicas });
      const jobs = server.client().topic("jobs");
      for (const key of "abcde") await jobs.produce({ key, value: key });
      const options = { attempts: 5, backoff: { delayMsMin: 10, delayMsMax: 30 } };
      const times: number[][] = [[], []];
      const overHttp = connectOverHttp(server.httpUrl).topic("jobs");
      await using first = jobs.consumer("node", options);
      await using second = overHttp.consumer("http", options);
      for (const [at, consumer] of [first, second].entries()) {
        const handler = (): never => {
          times[at]?.push(server.now() - START_MS);
          throw new Error("no");
        };
        void consumer.run(handler, QUIET);
      }
      await server.advance(29);
      const { topics } = await server.client().describeGroup("node");
      const waits = topics[0]?.lanes.map(({ waitMs }) => waitMs);
      assert.deepEqual(waits, [1, 1, 1, 1, 1]);
      await failover(server);
      await server.advance(DAY_MS);
      const expected = [0, 10, 30, 60, 90].flatMap((ms) => new Array<number>(5).fill(ms));
      assert.deepEqual(times, [expected, expected]);
    });

    test("paces ratePerSecond, and idle() does not wait for it", async () => {
      await using server = await start({ replicas });
      const jobs = server.client().topic("jobs");
      for (let count = 0; count < 9; count++) await jobs.produce({ value: null });
      const times: number[] = [];
      void jobs.consumer("g", { ratePerSecond: 3 }).run(() => times.push(server.now() - START_MS));
      await server.idle();
      assert.deepEqual(times, [0]);
      // The group starts with a quarter second of credit.
      await server.advance(750);
      await failover(server);
      await server.advance(DAY_MS);
      assert.deepEqual(times, [0, 84, 417, 750, 1_084, 1_417, 1_750, 2_084, 2_417]);
    });

    test("ends a dedupeId window, and forgets ended job ids after a day", async () => {
      await using server = await start({ replicas });
      const jobs = server.client().topic("jobs");
      const isDuplicate = async (): Promise<boolean> =>
        (await jobs.produce({ value: null }, { dedupeId: "a", dedupeMs: 1_000 })).duplicate;
      await isDuplicate();
      await failover(server);
      await assertChangeAfter(server, 1_000, isDuplicate, [true, false]);

      const ids = Array.from({ length: 100 }, (_, at) => `job-${at}`);
      await Promise.all(ids.map((jobId) => jobs.produce({ value: null }, { jobId })));
      void jobs.consumer("g").run(() => undefined);
      const states = async (): Promise<string[]> => {
        const found = await Promise.all(ids.map((jobId) => jobs.jobState("g", { jobId })));
        return [...new Set(found.map(({ state }) => state))];
      };
      await assertChangeAfter(server, DAY_MS, states, [["finished"], ["unknown"]]);
    });

    test("deletes each record when it reaches the retention period", async () => {
      const topics = [{ name: "jobs", settings: { "retention.ms": String(DAY_MS) } }];
      await using server = await start({ replicas, topics, settings: { retentionMs: DAY_MS } });
      const client = server.client();
      for (const value of "ab") {
        await client.produce({ value });
        await client.topic("jobs").produce({ value });
        await server.advance(5);
      }
      await failover(server);
      const texts = async (): Promise<string> =>
        [await textsIn(server, "default"), await textsIn(server, "jobs")].flat().join("");
      await assertChangeAfter(server, DAY_MS - 10, texts, ["abab", "bb"]);
      await assertChangeAfter(server, 5, texts, ["bb", ""]);
    });

    test("stamps the records of every method with its time", async () => {
      await using server = await start({ replicas });
      await server.advance(7);
      const client = server.client();
      const value = "a";
      const headers = { a: "", b: "", c: "", d: "", e: "" };
      const overHttp = connectOverHttp(server.httpUrl).topic("jobs");
      await failover(server);
      for (const topic of [client.topic("jobs"), overHttp]) {
        await topic.produce({ value });
        await topic.produce({ value, headers });
      }
      await overHttp.produceAll([{ value }, { value }]);
      await client.produceAll([{ topic: "jobs", records: [{ value }] }]);
      const producer = client.topic("jobs").producer();
      await producer.send({ value });
      await producer.close();
      const records = await server.records("jobs", { count: 8 });
      assert.deepEqual(
        records.map(({ timestampMs }) => timestampMs - START_MS),
        new Array(8).fill(7),
      );
    });

    test("continues after a restart", async (t) => {
      const dataDir = await mkdtemp(join(tmpdir(), "proglog-clock-"));
      t.after(() => rm(dataDir, { recursive: true }));
      const topics = [{ name: "jobs", settings: { "retention.ms": "3000" } }];
      const seen: string[] = [];
      const work = (server: TestServer): void => {
        const consumer = server.client().topic("jobs").consumer("g", QUIET);
        void consumer.run((record) => {
          seen.push(`${record.text()} ${server.now() - START_MS}`);
          if (record.attempt === 1 && record.text() === "fails") throw new Error("no");
        });
      };
      await using first = await start({ replicas, dataDir, topics });
      await first.client().topic("jobs").produce({ value: "fails" });
      await first.client().topic("jobs").produce({ value: "delayed" }, { delayMs: 2_000 });
      work(first);
      await first.advance(400);
      await first.close();

      await using second = await start({ replicas, dataDir, topics, now: new Date(first.now()) });
      work(second);
      const texts = (): Promise<string[]> => textsIn(second, "jobs");
      await assertChangeAfter(second, 2_600, texts, [["fails", "delayed"], ["delayed"]]);
      assert.deepEqual(seen, ["fails 0", "fails 1000", "delayed 2000"]);
    });
  });
}

test("a follower forwards an append although the clock is past the client's deadline", async (t) => {
  await using server = await start({ replicas: 3 });
  await server.failover();
  // The first replica was the leader, and has rejoined as a follower.
  const [follower = ""] = server.address.split(",");
  const client = new Client(follower, credentials.createInsecure());
  t.after(() => client.close());
  const request = Buffer.from([0x0a, 3, 0x0a, 1, 0x61]);
  const same = (bytes: Buffer): Buffer => bytes;
  const options = { deadline: Date.now() + 60_000 };
  const error = await new Promise((resolve) => {
    client.makeUnaryRequest("/log.v1.Log/Produce", same, same, request, options, resolve);
  });
  assert.deepEqual([error, await textsIn(server, "default")], [null, ["a"]]);
});

test("Kafka clients get its time as the log append time, and from a fake Date", async () => {
  const settings = { "message.timestamp.type": "LogAppendTime" };
  const topics = ["created", { name: "appended", settings }];
  const options = { clock: "manual", now: new Date(START_MS), fakeDate: true, topics } as const;
  await using app = await startKafkaApplication({ ...options, replicas: 3 });
  const { server } = app;
  const seen: string[] = [];
  await app.consume("g", "created", (value) => seen.push(value));
  await server.client().topic("created").produce({ value: "delayed" }, { delayMs: 5 });
  await server.failover();
  await assertChangeAfter(server, 5, () => seen, [[], ["delayed"]]);
  for (const topic of ["created", "appended"]) {
    await app.send(topic, "a");
    assert.equal((await server.records(topic)).at(-1)?.timestampMs, START_MS + 5);
  }
});

test("a manual clock ends the retention of tombstones", async () => {
  const settings = {
    "cleanup.policy": "compact",
    "max.compaction.lag.ms": "10",
    "delete.retention.ms": "1000",
  };
  await using server = await start({ topics: [{ name: "jobs", settings }] });
  const jobs = server.client().topic("jobs");
  await jobs.produce({ key: "a", value: "a" });
  await jobs.produce({ key: "a", value: null });
  await jobs.produce({ key: "b", value: "b" });
  const count = async (): Promise<number> => (await server.records("jobs")).length;
  await assertChangeAfter(server, 10, count, [3, 2]);
  await assertChangeAfter(server, 1_000, count, [2, 1]);
});

test("an id that ends behind a large backlog is forgotten after 24 to 25 hours", async () => {
  await using server = await start();
  const jobs = server.client().topic("jobs");
  const ids = Array.from({ length: 3_500 }, (_, at) => `job-${at}`);
  await Promise.all(ids.map((jobId) => jobs.produce({ value: null }, { jobId })));
  const worker = jobs.consumer("g", { ratePerSecond: 1 });
  void worker.run(() => undefined);
  await server.idle();
  await worker.close();
  const job = { jobId: "job-3000" };
  await jobs.cancelJob("g", job);
  const state = async (): Promise<string> => (await jobs.jobState("g", job)).state;
  await server.advance(HOUR_MS / 2);
  await server.advance(DAY_MS - HOUR_MS / 2 - 1);
  assert.equal(await state(), "cancelled");
  await server.advance(HOUR_MS + 1);
  assert.equal(await state(), "unknown");
});

test("clear() does not make the server reject the retries of calls with a jobId", async () => {
  await using server = await start();
  await server.client().topic("jobs").produce({ value: "a" }, { jobId: "a" });
  await server.clear();
  const changes = [{ job_id: "b", call_token: "t", record: { value: "YQ==" } }];
  const body = JSON.stringify({ changes, retry_age_ms: 1 });
  const request = { method: "POST", headers: { "content-type": "application/json" }, body };
  const response = await fetch(`${server.httpUrl}/v1/schedule?topic=jobs`, request);
  assert.equal(response.status, 200, await response.text());
});

test("a manual clock stands still after reset(), and with fakeDate so does Date", async () => {
  await using server = await start({ fakeDate: true });
  await server.advance(5);
  assert.equal(Date.now(), START_MS + 5);
  await server.reset();
  await server.idle();
  assert.equal(Date.now(), START_MS);
});

test("rejects an unknown clock", async () => {
  const message = '"clock" must be "real" or "manual", not "fake"';
  await assert.rejects(start({ clock: "fake" as never }), { code: "INVALID_ARGUMENT", message });
});
