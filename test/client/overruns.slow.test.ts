/** Handlers that continue after their `timeoutMs`, or after `close()` has given up on them. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Deferred } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import type { ActiveJob, Queue } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { HOUR_MS, QUIET } from "../../src/clients/test-server/testing/helpers.ts";
import { until } from "../support/until.ts";

/** So long that real time ends no lease. */
const leaseMs = HOUR_MS / 2;
/** A wait gives a handler that has timed out half of this time to return. */
const SHORT = { timeoutMs: 4_000 };

/** A handler whose first call ignores its signal, and returns only when the test lets it. */
class Stubborn {
  readonly started: string[] = [];
  readonly aborted = new Deferred<void>();
  readonly gate = new Deferred<void>();

  readonly handle = async (job: ActiveJob<string>): Promise<void> => {
    if (this.started.push(`${job.data} ${job.attempt}`) > 1) return;
    job.signal.addEventListener("abort", () => this.aborted.resolve());
    await this.gate.promise;
  };
}

/** Checks that no other job can take the id or the key of the first one. */
async function assertHeld(syncs: Queue<string>, { started }: Stubborn): Promise<void> {
  assert.equal((await syncs.get("old"))?.state, "active");
  assert.equal((await syncs.add("duplicate", { id: "old" })).duplicate, true);
  assert.deepEqual(started, ["old 1"]);
}

for (const kind of ["node", "browser"] as const) {
  describe(`a handler in the ${kind} client`, () => {
    async function open(server: TestServer): Promise<Queue<string>> {
      const client = kind === "node" ? server.client() : browser.connect(server.httpUrl);
      const syncs = await client.queue<string>("syncs");
      await syncs.addAll(["old", "new"].map((data) => ({ data, id: data, key: "customer" })));
      return syncs;
    }

    async function abandon(syncs: Queue<string>, job: Stubborn): Promise<void> {
      const worker = syncs.work(job.handle, { ...QUIET, leaseMs });
      await until(() => job.started.length === 1);
      await worker.close({ timeoutMs: 0 });
    }

    test("keeps its key and id after its timeout, until it returns", async () => {
      await using server = await startTestServer();
      const syncs = await open(server);
      const job = new Stubborn();
      const backoff = (): number => 0;
      await using _ = syncs.work(job.handle, { ...QUIET, leaseMs, backoff, timeoutMs: 50 });
      await job.aborted.promise;
      await assertHeld(syncs, job).finally(() => job.gate.resolve());
      await syncs.wait("new");
      assert.deepEqual(job.started, ["old 1", "old 2", "new 1"]);
    });

    test("keeps its key and id after close(), until it returns", async () => {
      await using server = await startTestServer();
      const syncs = await open(server);
      const job = new Stubborn();
      await abandon(syncs, job);
      await using _ = syncs.work(job.handle);
      await server.idle();
      await assertHeld(syncs, job);
      job.gate.resolve();
      await syncs.wait("new", { timeoutMs: 60_000 });
      assert.deepEqual(job.started, ["old 1", "old 1", "new 1"]);
    });

    test("keeps its key and id after close() and a cancellation, until it returns", async () => {
      await using server = await startTestServer();
      const syncs = await open(server);
      const job = new Stubborn();
      await abandon(syncs, job);
      assert.equal(await syncs.cancel("old"), true);
      await using _ = syncs.work(job.handle);
      await server.idle();
      await assertHeld(syncs, job);
      job.gate.resolve();
      await syncs.wait("new", { timeoutMs: 60_000 });
      assert.deepEqual(job.started, ["old 1", "new 1"]);
      assert.equal((await syncs.get("old"))?.state, "cancelled");
    });

    test("that hangs after its timeout loses its job when the manual clock has passed a lease", async () => {
      await using server = await startTestServer({ clock: "manual", strict: true });
      const syncs = await open(server);
      const job = new Stubborn();
      const backoff = (): number => 0;
      const options = { ...QUIET, leaseMs, backoff, timeoutMs: 50, concurrency: 1 };
      await using _ = syncs.work(job.handle, options);
      await server.advance(leaseMs - 1, SHORT);
      await assertHeld(syncs, job);
      await server.advance(1);
      assert.deepEqual(job.started, ["old 1", "old 2", "new 1"]);
    });

    test("that hangs after close() loses its job when the manual clock has passed a lease", async () => {
      await using server = await startTestServer({ clock: "manual", strict: true });
      const syncs = await open(server);
      const job = new Stubborn();
      await abandon(syncs, job);
      await syncs.add("other");
      await server.idle();
      await syncs.cancelAll({ state: "waiting" });
      await using _ = syncs.work(job.handle);
      await server.advance(leaseMs - 1);
      await assertHeld(syncs, job);
      await server.advance(1);
      assert.deepEqual(job.started, ["old 1", "old 1"]);
    });

    test("that returns after reset() releases no job of the next test", async (t) => {
      await using server = await startTestServer({ clock: "manual" });
      const earlier = new Stubborn();
      await abandon(await open(server), earlier);
      await server.reset();
      const syncs = await open(server);
      const job = new Stubborn();
      await abandon(syncs, job);
      t.after(() => job.gate.resolve());
      earlier.gate.resolve();
      await server.idle();
      await assertHeld(syncs, job);
    });
  });
}

test("advance() waits for a handler that has timed out before it skips the lease", async () => {
  await using server = await startTestServer({ clock: "manual", strict: true });
  const syncs = await server.client().queue<string>("syncs");
  await syncs.add("old", { id: "old" });
  const job = new Stubborn();
  syncs.work(job.handle, { ...QUIET, leaseMs, timeoutMs: 50 });
  const startMs = server.now();
  const advanced = server.advance(HOUR_MS, { timeoutMs: 120_000 });
  await job.aborted.promise;
  await assertHeld(syncs, job);
  assert.equal(server.now(), startMs);
  job.gate.resolve();
  await advanced;
  assert.deepEqual(job.started, ["old 1", "old 2"]);
});
