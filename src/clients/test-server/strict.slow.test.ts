import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Deferred } from "#base";
import { startTestServer } from "./index.ts";
import { DAY_MS, HOUR_MS, QUIET } from "./testing/helpers.ts";

const topics = ["jobs"];

describe("strict mode", () => {
  test("advance() does not overtake a running handler", async () => {
    await using server = await startTestServer({ strict: true, topics });
    const jobs = server.client().topic("jobs");
    const started = new Deferred<void>();
    const gate = new Deferred<void>();
    void jobs.consumer("g").run(() => (started.resolve(), gate.promise));
    await jobs.produce({ value: "slow" });
    await started.promise;
    const beforeMs = server.now();
    const moved = server.advance(DAY_MS, { timeoutMs: 200 }).finally(() => gate.resolve());
    await assert.rejects(moved, /a handler of the group "g" is processing/);
    assert.ok(server.now() < beforeMs + DAY_MS);
  });

  test("a failed assertion in a handler rejects idle() once, and other errors do not", async () => {
    await using server = await startTestServer({ strict: true, topics });
    const jobs = server.client().topic("jobs");
    const ofJest = Object.assign(new Error("expected 2"), { matcherResult: {} });
    let thrown = new Error("the database is down");
    void jobs.consumer("g", { attempts: 1 }).run(() => Promise.reject(thrown), QUIET);
    await jobs.produce({ value: null });
    await server.idle();
    for (const failed of [new assert.AssertionError({ message: "no" }), ofJest]) {
      thrown = failed;
      await jobs.produce({ value: null });
      await assert.rejects(server.idle(), (error) => error === failed);
      await server.idle();
    }
  });

  test("idle() names a table that is behind", async () => {
    await using server = await startTestServer({ strict: true, topics });
    const jobs = server.client().topic("jobs");
    const gate = new Deferred<string>();
    await using table = await jobs.table({ decode: () => gate.promise });
    await jobs.produce({ key: "k", value: "a" });
    const idle = server.idle({ timeoutMs: 50 }).finally(() => gate.resolve("decoded"));
    await assert.rejects(idle, /a table is still catching up with the topic "jobs"/);
    await server.idle();
    assert.equal(table.get("k"), "decoded");
  });
});

describe("the clock", () => {
  test("rejects wrong options", async () => {
    for (const options of [
      { now: 5 },
      { now: new Date(NaN) },
      { strict: 1 },
      { ignoreCrashesOf: "g" },
      { failOnError: 1 },
      { failOnError: true, strict: false },
      { fakeDate: "yes" },
    ]) {
      await assert.rejects(startTestServer(options as never), { code: "INVALID_ARGUMENT" });
    }
  });

  test("begins at `now`, also after a reset, and Date follows it until close()", async () => {
    const Real = Date;
    const now = new Date("2020-01-01T00:00:00Z");
    const dayOf = (ms: number): number => Math.floor((ms - now.getTime()) / DAY_MS);
    await using server = await startTestServer({ now, fakeDate: true, topics });
    await server.advance(3 * DAY_MS);
    const times = [server.now(), Date.now(), new Date().getTime(), Date.parse(Date())];
    assert.deepEqual(times.map(dayOf), [3, 3, 3, 3]);
    assert.deepEqual([now instanceof Date, new Date(5)], [true, new Real(5)]);
    await assert.rejects(startTestServer({ fakeDate: true }), { code: "CONFIGURATION" });
    await server.reset();
    assert.equal(dayOf(Date.now()), 0);
    await server.close();
    assert.equal(Date, Real);
  });

  for (const fakeDate of [true, false]) {
    test(`a job that schedules itself with at ${fakeDate ? "runs daily with" : "is named without"} fakeDate`, async () => {
      await using server = await startTestServer({ strict: true, fakeDate, topics });
      const jobs = server.client().topic("jobs");
      let runs = 0;
      void jobs.consumer("g").run((record) => {
        runs += 1;
        record.produce("jobs", { value: null }, { at: new Date(Date.now() + DAY_MS) });
      });
      await jobs.produce({ value: null });
      const moved = server.advance(7 * DAY_MS + HOUR_MS);
      if (fakeDate) assert.equal(await moved.then(() => runs), 8);
      else await assert.rejects(moved, /"jobs" with an "at".*fakeDate/);
    });
  }
});
