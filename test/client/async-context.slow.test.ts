/** Each callback starts in its own copy of the `AsyncLocalStorage` context in which it was registered. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { Deferred, seededRandom } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { tokenSourceOf } from "../../src/clients/core/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { FaultDisk } from "../../sim/disk/index.ts";
import { until } from "../support/until.ts";

const tenant = new AsyncLocalStorage<string>();

/** Records the context in which each callback starts, and then changes it, as a careless callback does. */
class Witness {
  readonly #seen = new Set<string>();
  count = 0;

  see(callback: string): void {
    this.#seen.add(`${callback} in ${tenant.getStore()}`);
    this.count += 1;
    tenant.enterWith(callback);
  }

  get seen(): string[] {
    return [...this.#seen].sort();
  }
}

for (const kind of ["node", "browser"] as const) {
  describe(`the ${kind} client`, () => {
    let server: TestServer;
    before(async () => {
      server = await startTestServer();
    });
    after(() => server.close());
    const open = (): Client =>
      kind === "node" ? server.client() : (browser.connect(server.httpUrl) as unknown as Client);

    test("a queue's callbacks see neither another job nor the request that resumed the worker", async () => {
      const queue = await open().queue<number>(`${kind}-mail`);
      await queue.addAll(Array.from({ length: 20 }, (_, data) => ({ data })));
      const witness = new Witness();
      const worker = tenant.run("startup", () =>
        queue.work(
          async (job) => {
            witness.see("handler");
            await job.progress(1);
            assert.equal(tenant.getStore(), "handler");
            throw new Error("the mailbox is full");
          },
          {
            concurrency: 0,
            attempts: 2,
            backoff: () => (witness.see("backoff"), 0),
            onError: (error) => witness.see(`onError (${(error as Error).message})`),
            onDead: () => witness.see("onDead"),
          },
        ),
      );
      tenant.run("request", () => (worker.concurrency = 3));
      await until(async () => (await queue.counts()).dead === 20);
      await worker.close();
      assert.deepEqual(witness.seen, [
        "backoff in startup",
        "handler in startup",
        "onDead in startup",
        "onError (the mailbox is full) in startup",
      ]);
    });

    for (const method of ["run", "runBatch"] as const) {
      test(`${method}() isolates its handlers, and the listeners of their signals`, async () => {
        const name = `${kind}-${method}`;
        await server.client().createTopic(name);
        const topic = open().topic(name);
        for (const value of "abc") await topic.produce({ key: "k", value });
        const witness = new Witness();
        const last = new Deferred<void>();
        const consumer = topic.consumer("billing", { onError: () => witness.see("onError") });
        const handle = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
          witness.see("handler");
          if (witness.count < 3) return;
          signal.addEventListener("abort", () => witness.see("listener"));
          last.resolve();
          await once(signal, "abort");
        };
        const running = tenant.run("startup", () =>
          method === "run"
            ? consumer.run(handle, { perKey: 3 })
            : consumer.runBatch(([first]) => first && handle(first), { size: 1 }),
        );
        await last.promise;
        await tenant.run("request", () => consumer.close({ timeoutMs: 0 }));
        await running;
        assert.deepEqual(witness.seen, [
          "handler in startup",
          "listener in startup",
          "onError in startup",
        ]);
      });
    }

    test("a table's callbacks keep the contexts of table() and onChange()", async () => {
      const name = `${kind}-prices`;
      await server.client().createTopic(name);
      const topic = open().topic(name);
      const witness = new Witness();
      await using table = await tenant.run("startup", () =>
        topic.table({
          decode: (record) => (witness.see("decode"), record.json()),
          onError: () => witness.see("onError"),
        }),
      );
      tenant.run("first", () => table.onChange(() => witness.see("one listener")));
      tenant.run("second", () => table.onChange(() => witness.see("another listener")));
      for (const value of ["1", "no JSON", "2"]) await topic.produce({ key: "tea", value });
      await tenant.run("request", () => table.sync());
      assert.deepEqual(witness.seen, [
        "another listener in second",
        "decode in startup",
        "onError in startup",
        "one listener in first",
      ]);
    });
  });
}

test("the browser client's worker calls fetch in the worker's context", async (t) => {
  await using server = await startTestServer();
  const queue = await browser.connect(server.httpUrl).queue<number>("fetches");
  await queue.addAll([{ data: 1 }, { data: 2 }]);
  const seen = new Set<string | undefined>();
  const { fetch } = globalThis;
  t.mock.method(globalThis, "fetch", (...args: Parameters<typeof fetch>) => {
    seen.add(tenant.getStore());
    return fetch(...args);
  });
  const worker = tenant.run("startup", () =>
    queue.work(() => tenant.enterWith("job"), { follow: false, concurrency: 1 }),
  );
  await worker.done;
  assert.deepEqual([...seen], ["startup"]);
});

test("a token function does not see the request that needs the token", async () => {
  const token = (): string => String(tenant.getStore());
  const ports = { warnings: { once: (text: string) => assert.fail(text) } };
  const source = tenant.run("startup", () => tokenSourceOf({ token }, ports));
  assert.equal(await tenant.run("request", () => source?.forCall().get()), "startup");
});

test("an embedded log's onFailure does not see the request whose append failed", async (t) => {
  // This is the last test. Before Node 24, an enabled storage slows down every promise of the later files.
  t.after(() => tenant.disable());
  const disk = new FaultDisk({ random: seededRandom(1) });
  const witness = new Witness();
  const onFailure = (): void => witness.see("onFailure");
  await using log = await tenant.run("startup", () =>
    openLog("/data", { disk, freeBytesMin: 0, onFailure }),
  );
  disk.inject({ kind: "sync", path: ".log" }, { error: "EIO" });
  await assert.rejects(tenant.run("request", () => log.append([{ value: "lost" }])));
  assert.deepEqual(witness.seen, ["onFailure in startup"]);
});
