/** Tenants, `replace` and the cancellation of running jobs, on both clients. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { Deferred, type ProglogError } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import type { ActiveJob, Client, NewJob } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const HOUR_MS = 3_600_000;
const INVALID = { code: "INVALID_ARGUMENT" };

/** Only jobs of high priority are leased in runs. */
function runOf(ids: readonly string[]): NewJob<string>[] {
  return ids.map((id) => ({ data: "", id, key: "ada", priority: "high" }));
}

for (const kind of ["node", "browser"] as const) {
  describe(kind, () => {
    let server: TestServer;
    let client: Client;
    let queues = 0;
    before(async () => {
      server = await startTestServer({ clock: "manual", failOnError: true });
      client = kind === "browser" ? (browser.connect(server.httpUrl) as never) : server.client();
    });
    after(() => server.close());

    const open = (outcomes = false) => client.queue<string>(`exports${++queues}`, { outcomes });

    test("add, addAll and job.add set the tenant, which counts, list and cancelAll select", async () => {
      const queue = await open();
      const first = await open();
      await using _worker = first.work((job) =>
        job.add(queue, "", { id: "c", tenant: job.tenant }),
      );
      await queue.add("", { id: "a", tenant: "acme" });
      await queue.addAll([
        { data: "", id: "b", tenant: "acme" },
        { data: "", tenant: "zeta" },
        { data: "" },
      ]);
      await first.wait(await first.add("", { tenant: "acme" }));
      const listed: unknown[] = [];
      for await (const { id, tenant } of queue.list({ state: "waiting", tenant: "acme" })) {
        listed.push(`${id} ${tenant}`);
      }
      assert.deepEqual(listed, ["a acme", "b acme", "c acme"]);
      assert.equal((await queue.counts({ tenant: "acme" })).waiting, 3);
      assert.equal(await queue.cancelAll({ state: "waiting", tenant: "acme" }), 3);
      assert.equal((await queue.counts()).waiting, 2);
    });

    test("perTenant limits the concurrency and the rate of each tenant", async () => {
      const queue = await open();
      const jobs = ["acme", "acme", "zeta"].map((tenant) => ({ data: "", tenant }));
      await queue.addAll(jobs);
      const started: unknown[] = [];
      const gate = new Deferred<void>();
      const isRunning = new Deferred<void>();
      const limited = queue.work(
        (job) => {
          if (started.push(job.tenant) === 2) isRunning.resolve();
          return gate.promise;
        },
        { perTenant: { concurrency: 1 } },
      );
      await isRunning.promise;
      const { active } = await queue.counts();
      gate.resolve();
      await server.idle();
      await limited.close();
      assert.deepEqual([active, started.at(-1)], [2, "acme"]);

      await queue.addAll(jobs);
      await using _worker = queue.work(() => undefined, { perTenant: { ratePerSecond: 0.1 } });
      await server.idle();
      assert.equal((await queue.counts()).waiting, 1);
      await server.advance(10_000);
      assert.equal((await queue.counts()).waiting, 0);
    });

    test("replace keeps the latest data, from add, addAll and job.add", async () => {
      const queue = await open();
      const first = await open();
      const options = { id: "index", replace: true, delayMs: HOUR_MS };
      await using _worker = first.work((job) => job.add(queue, job.data, options));
      const replaced = await queue.add("1", options);
      assert.equal((await queue.add("2", options)).duplicate, false);
      assert.equal((await queue.get(replaced))?.state, "cancelled");
      await queue.addAll([{ data: "3", ...options }]);
      assert.equal((await queue.get("index"))?.data, "3");
      await first.wait(await first.add("4"));
      assert.deepEqual(
        [(await queue.get("index"))?.data, (await queue.counts()).delayed],
        ["4", 1],
      );
    });

    test("invalid options for tenants, replace and outcomes are rejected", async () => {
      const queue = await open();
      await queue.add("");
      await assert.rejects(queue.add("", { replace: true }), /"replace" needs the option "id"/);
      await assert.rejects(queue.add("", { id: "a", replace: "yes" as never }), INVALID);
      await assert.rejects(client.queue("other", { outcomes: "yes" as never }), INVALID);
      await assert.rejects(queue.outcomes({ follow: "yes" as never }).next(), /follow must be/);
      for (const tenant of ["", 7, null, "x".repeat(257)] as string[]) {
        await assert.rejects(queue.add("", { tenant }), /tenant must be a string/);
        await assert.rejects(queue.counts({ tenant }), /tenant must be a string/);
        await assert.rejects(queue.cancelAll({ state: "waiting", tenant }), /tenant must be/);
      }
      const missing = { state: "waiting", tenant: undefined as never } as const;
      await assert.rejects(queue.cancelAll(missing), /"tenant" is undefined/);
      assert.equal((await queue.counts()).waiting, 1);
      for (const options of [
        ...[2, { concurrency: 0 }, { ratePerSecond: "1" }, { rate: 1 }].map((perTenant) => ({
          perTenant,
        })),
        { perTenant: {}, order: "partition" },
        { onFinished: true },
        { tenantConcurrency: 1 },
        { outcomes: true },
      ]) {
        assert.throws(() => queue.work(() => undefined, options as never), INVALID);
      }
    });

    const endings: Record<string, (job: ActiveJob<string>) => unknown> = {
      throws: (job) => job.signal.throwIfAborted(),
      returns: () => "too late",
      postpones: (job) => job.postpone(1),
      rejects: (job) => job.reject(new Error("aborted")),
    };
    for (const [name, end] of Object.entries(endings)) {
      test(`cancel aborts a running handler, and its job is cancelled when that ${name}`, async () => {
        const queue = await open(true);
        const started = new Deferred<AbortSignal>();
        const gate = new Deferred<void>();
        const seen: string[] = [];
        await using worker = queue.work(
          async (job) => {
            seen.push("run");
            job.add(queue, "", { id: "next" });
            started.resolve(job.signal);
            await gate.promise;
            return end(job);
          },
          {
            attempts: 1,
            leaseMs: HOUR_MS,
            onError: () => seen.push("error"),
            onDead: () => seen.push("dead"),
            onFinished: () => seen.push("finished"),
          },
        );
        const job = await queue.add("", { id: "export" });
        const signal = await started.promise;
        const aborted = once(signal, "abort");
        const closed = name === "returns" ? worker.close() : undefined;
        assert.equal(await queue.cancel(job), true);
        await aborted;
        const { state: meanwhile } = (await queue.get(job)) ?? {};
        gate.resolve();
        const { code, message } = signal.reason as ProglogError;
        assert.deepEqual([code, message], ["CANCELLED", 'the job "export" was cancelled']);
        const { state, result } = await queue.wait(job);
        await closed;
        await server.advance(HOUR_MS);
        assert.deepEqual([meanwhile, state, result], ["active", "cancelled", undefined]);
        assert.deepEqual([seen, await queue.get("next")], [["run"], undefined]);
      });
    }

    test("a job that is cancelled just before its handler returns gets no onFinished", async () => {
      const queue = await open();
      const seen: string[] = [];
      await using _worker = queue.work((job) => queue.cancel(job), {
        onFinished: () => seen.push("finished"),
      });
      assert.equal((await queue.wait(await queue.add(""))).state, "cancelled");
      await server.idle();
      assert.deepEqual(seen, []);
    });

    test("a run continues behind a cancelled job that has returned, and repeats nothing", async () => {
      const queue = await open();
      await queue.addAll(runOf(["a", "b", "c"]));
      const runs: string[] = [];
      await using _worker = queue.work((job) => runs.push(job.id) === 1 && queue.cancel("b"), {
        perKey: 3,
        onFinished: () => undefined,
      });
      await server.idle();
      const { finished, cancelled } = await queue.stats();
      assert.deepEqual([runs, finished, cancelled], [["a", "b", "c"], 2, 1]);
    });

    test("cancelling one job of a perKey run leaves the others alone", async () => {
      const queue = await open();
      const ids = ["a", "b", "c", "d", "e"];
      await queue.addAll(runOf(ids));
      const finished: string[] = [];
      let leased = 0;
      await using _worker = queue.work(
        async (job) => {
          if (job.id === "a") leased = (await queue.counts()).active;
          if (job.id === "a") await queue.cancel("d");
          if (job.id !== "b") return;
          await Promise.all([once(job.signal, "abort"), queue.cancel(job)]);
        },
        { perKey: 5, onFinished: (job) => finished.push(job.id) },
      );
      const states = await Promise.all(ids.map(async (id) => (await queue.wait(id)).state));
      await server.idle();
      assert.equal(leased, ids.length);
      assert.deepEqual(states, ["finished", "cancelled", "finished", "cancelled", "finished"]);
      assert.deepEqual(finished.sort(), ["a", "c", "e"]);
    });
  });
}

test("calls that a server would answer without their new fields fail, and cancel nothing", async () => {
  await using server = await startTestServer();
  const client = browser.connect(server.httpUrl, {
    async fetch(url, init) {
      const response = await fetch(url, init);
      const {
        stats: _stats,
        outcomes: _outcomes,
        ...older
      } = (await response.json()) as Record<string, unknown>;
      return Response.json(older, { status: response.status });
    },
  });
  const queue = await client.queue("exports");
  await queue.add("", { tenant: "acme" });
  const upgrade = { code: "UNKNOWN_METHOD", message: /upgrade all its servers/ };
  await assert.rejects(queue.cancelAll({ state: "waiting", tenant: "acme" }), upgrade);
  await assert.rejects(queue.counts({ tenant: "acme" }), upgrade);
  await assert.rejects(queue.list({ state: "waiting", tenant: "acme" }).next(), upgrade);
  await assert.rejects(queue.stats(), upgrade);
  await assert.rejects(client.queue("exports", { outcomes: true }), upgrade);
  assert.equal((await queue.counts()).waiting, 1);
});
