import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Deferred } from "#base";
import { startTestServer } from "./index.ts";
import { DAY_MS, HOUR_MS, QUIET, textsIn, textsOf } from "./testing/helpers.ts";

const topics = ["jobs"];

describe("clear", () => {
  for (const replicas of [1, 3] as const) {
    test(`drops records, delays, retries, dead letters and dedupeIds, and keeps schedules (replicas: ${replicas})`, async () => {
      const now = new Date("2020-01-01T00:00:00Z");
      await using server = await startTestServer({ strict: true, topics, replicas, now });
      const client = server.client();
      const jobs = client.topic("jobs");
      const seen: string[] = [];
      const backoff = { delayMsMin: HOUR_MS, delayMsMax: HOUR_MS };
      void jobs.consumer("g", { backoff }).run((record) => {
        seen.push(record.text());
        if (record.text() === "fails") throw new Error("no");
        if (record.text() === "dead") record.reject("no");
      }, QUIET);
      const once = { dedupeId: "a", dedupeMs: HOUR_MS };
      await client.produce({ value: "default" });
      await jobs.produce({ key: "k", value: "fails" }, once);
      await jobs.produce({ value: "dead" });
      await jobs.produce({ value: "daily" }, { id: "daily", cron: "0 6 * * *" });
      await Promise.all(
        Array.from({ length: 600 }, () => jobs.produce({ value: "late" }, { delayMs: HOUR_MS })),
      );
      await server.advance(60_000);
      assert.deepEqual(await textsIn(server, "jobs.g.dead"), ["dead"]);

      const beforeMs = server.now();
      await server.clear();
      assert.ok(server.now() >= beforeMs);
      for (const name of ["default", "jobs", "jobs.g.dead"]) {
        assert.deepEqual(await textsOf(client.topic(name)), []);
      }
      if (replicas === 3) await server.failover();
      seen.length = 0;
      await jobs.produce({ key: "k", value: "next" }, once);
      await server.advance(DAY_MS);
      assert.deepEqual(seen, ["next", "daily"]);
      assert.equal((await server.records("jobs"))[0]?.offset, 2);
    });
  }

  test("empties a compacted topic and its table, which idle() fills again", async () => {
    const settings = { "cleanup.policy": "compact" };
    await using server = await startTestServer({
      strict: true,
      topics: [{ name: "prices", partitions: 2, settings }],
    });
    const prices = server.client({ partition: "all" }).topic("prices");
    await using table = await prices.table({ decode: (record) => record.text() });
    for (const keys of ["aab", "ccd"]) {
      for (const key of keys) await prices.produce({ key, value: key });
      await server.idle();
      assert.equal([...table.keys()].sort().join(""), keys.slice(1));
      await server.advance(30 * DAY_MS);
      await server.clear();
      assert.deepEqual([table.size, await server.records("prices")], [0, []]);
    }
  });
});

for (const call of ["clear", "reset"] as const) {
  test(`hung handlers block neither the test after ${call}(), nor close()`, async () => {
    await using server = await startTestServer({ strict: true, topics });
    const jobs = server.client().topic("jobs");
    const seen: string[] = [];
    const signals: AbortSignal[] = [];
    let started = new Deferred<void>();
    const handle = (record: { text(): string; signal: AbortSignal }): unknown => {
      if (record.text() !== "hangs") return seen.push(record.text());
      if (signals.push(record.signal) % 2 === 0) started.resolve();
      return new Deferred().promise;
    };
    void jobs.consumer("single").run(handle, { concurrency: 1 });
    void jobs.consumer("batch").runBatch((records) => Promise.all(records.map(handle)));
    await jobs.produce({ value: "hangs" });
    await started.promise;
    await server[call]();
    await jobs.produce({ value: "next" });
    await server.idle();
    assert.deepEqual(seen, ["next", "next"]);

    started = new Deferred();
    await jobs.produce({ value: "hangs" });
    await started.promise;
    await server.close();
    // A client that had waited for its own time limit would give another reason.
    for (const { reason } of signals) assert.match(String(reason), /the test server was/);
  });

  test(`a worker from the end gets the first record after ${call}()`, async () => {
    await using server = await startTestServer();
    const events = server.client().topic("events", { create: true });
    let count = 0;
    void events.consumer("live", { from: "end" }).run(() => count++, QUIET);
    for (let round = 0; round < 5; round++) {
      await server[call]();
      await events.produce({ value: "clicked" });
      await server.idle();
    }
    assert.equal(count, 5);
  });
}
