/** A handler's outputs at their limits, on both clients, in a cluster. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { limits } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import type { ActiveJob, Client, Queue } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const COUNT = limits.workOutputsMax;
const HOUR_MS = 3_600_000;
const NONE = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };

for (const kind of ["node", "browser"] as const) {
  describe(kind, () => {
    let server: TestServer;
    let client: Client;
    let queues = 0;
    before(async () => {
      server = await startTestServer({ clock: "manual", replicas: 3 });
      client = kind === "browser" ? (browser.connect(server.httpUrl) as never) : server.client();
    });
    after(() => server.close());

    /** Runs one job, whose handler calls `add` the given number of times. */
    async function split(
      count: number,
      add: (job: ActiveJob<unknown>, pages: Queue, at: number) => unknown,
    ) {
      const documents = await client.queue(`documents${++queues}`);
      const pages = await client.queue(`pages${queues}`);
      const { id } = await documents.add("report");
      const handler = (job: ActiveJob<unknown>): void => {
        for (let at = 0; at < count; at++) add(job, pages, at);
      };
      await documents.work(handler, { attempts: 1, follow: false, onError: () => undefined }).done;
      const { state, error = "" } = await documents.wait(id);
      return { state, error, pages };
    }

    test("the most jobs, with nearly the most data, are added with the result", async () => {
      const data = "x".repeat(Math.floor(limits.workOutputsBytesMax / COUNT) - 2);
      const { state, error, pages } = await split(COUNT, (job, to) => job.add(to, data));
      assert.equal(state, "finished", error);
      assert.deepEqual(await pages.counts(), { ...NONE, waiting: COUNT });
    });

    test("they can have the longest ids and all options, and survive a failover", async () => {
      const idAt = (at: number): string => `${at}`.padEnd(limits.scheduleTextBytesMax, "-");
      const options = { delayMs: HOUR_MS, attempts: 2, backoff: { delayMsMin: 5 } };
      const { state, error, pages } = await split(COUNT, (job, to, at) =>
        job.add(to, at, { id: idAt(at), key: `${at}`, priority: "low", ...options }),
      );
      assert.equal(state, "finished", error);
      await server.failover();
      assert.deepEqual(await pages.counts(), { ...NONE, delayed: COUNT });
      await server.advance(HOUR_MS);
      assert.deepEqual(await pages.counts(), { ...NONE, waiting: COUNT });
      assert.equal((await pages.get(idAt(COUNT - 1)))?.data, COUNT - 1);
    });

    test("beyond a limit, nothing is added, and the error names that limit", async () => {
      for (const [count, data, message] of [
        [COUNT + 1, "", /at most 10000 records or jobs, but this one has reached 10001/],
        [1_025, "x".repeat(1_022), /at most 1048576 bytes of keys, values and headers.* 1049600/],
      ] as const) {
        const { state, error, pages } = await split(count, (job, to) => job.add(to, data));
        assert.equal(state, "dead");
        assert.match(error, message);
        assert.deepEqual(await pages.counts(), NONE);
      }
    });

    test("too many headers fail in the handler, before the server rejects the call", async () => {
      const topic = `headers${++queues}`;
      await client.createTopic(topic);
      await client.createTopic(`${topic}-out`, { priorities: true });
      await client.topic(topic).produce({ value: "" });
      const headers = Array.from({ length: 2 }, () => ({ key: "", value: "" }));
      const many = Array.from({ length: 900 }, () => ({ key: "", value: "" }));
      const output = { key: "k", value: "v", timestampMs: server.now(), headers };
      const message = kind === "node" ? /bytes including ids and framing/ : /at most 20000 headers/;
      const errors: unknown[] = [];
      const options = { follow: false, attempts: 2, backoff: { delayMsMin: 0, delayMsMax: 0 } };
      await client
        .topic(topic)
        .consumer("g", options)
        .run(
          (record) => {
            for (let at = 0; at < COUNT; at++) {
              if (record.attempt === 1) {
                record.produce(`${topic}-out`, { value: "", headers: many });
              } else {
                record.produce(`${topic}-out`, output, { jobId: at, delayMs: 1, priority: "low" });
              }
            }
          },
          { onError: (error) => errors.push(error) },
        );
      assert.equal(errors.length, 1);
      assert.match(String(errors[0]), message);
      assert.equal((await client.topic(`${topic}-out`).jobCounts("g")).delayed, COUNT);
    });
  });
}
