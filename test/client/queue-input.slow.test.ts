/** Unusual names, ids and data, and the errors for those that exceed a limit. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import * as browser from "../../src/clients/browser/index.ts";
import { json } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const HOUR_MS = 3_600_000;
const TOO_DEEP = /nested deeper than the limit of 1000 levels/;
const NAMES = [
  ...[92, 93, 120, 249].flatMap((length) => ["a", "b"].map((end) => end.padStart(length, "x."))),
  ...["a.b", "a-b", "a_b", "-", "...", "__proto__", "constructor", "a.g.dead", "a.g.outcomes"],
];
const TEXTS = [
  ...["\ufeffa", "\ufeff", "a", " a ", "a\r\nb", "\0", "a\u2028b", "e\u0301", "é", "😀", "\ufffd"],
  ...["a+b%20&c=#?", "../a", "007", "1e3", "null", "__proto__", '"\\', "é".repeat(128)],
];

function clientOf(server: TestServer, kind: string) {
  return kind === "node" ? server.client() : browser.connect(server.httpUrl);
}

function nested(levels: number): unknown {
  let value: unknown = 1;
  for (let level = 0; level < levels; level++) value = level % 2 === 0 ? [value] : { a: value };
  return value;
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

for (const kind of ["node", "browser"]) {
  test(`${kind}: a queue can have any topic name, and keeps its jobs to itself`, async () => {
    await using server = await startTestServer();
    const client = clientOf(server, kind);
    const options = { outcomes: true, deadRetention: { ms: HOUR_MS } };
    const use = async (name: string): Promise<string> => {
      const queue = await client.queue(name, options);
      let isBroken = true;
      await using _worker = queue.work((job) => (isBroken ? job.reject() : job.data));
      const job = await queue.add(name, { delayMs: 1 });
      assert.equal((await queue.wait(job)).state, "dead");
      const dead = await collect(queue.list({ state: "dead" }));
      assert.deepEqual([dead.map(({ data }) => data), (await queue.counts()).dead], [[name], 1]);
      isBroken = false;
      assert.equal(await queue.retryAll(), 1);
      assert.equal((await queue.wait(job)).result, name);
      assert.equal((await collect(queue.outcomes())).length, 2);
      return queue.group;
    };
    const groups = await Promise.all(NAMES.map(use));
    assert.equal(new Set(groups.slice(0, 8)).size, 8);
  });

  test(`${kind}: ids, keys, tenants and errors come back unchanged`, async () => {
    await using server = await startTestServer({ clock: "manual" });
    const queue = await clientOf(server, kind).queue("imports", { outcomes: true });
    const expect = (
      jobs: readonly ({ id?: unknown; key?: unknown; tenant?: unknown } | undefined)[],
    ) =>
      assert.deepEqual(
        jobs.map((job) => JSON.stringify([job?.id, job?.key, job?.tenant])).sort(),
        TEXTS.map((text) => JSON.stringify([text, text, text])).sort(),
      );
    const expectIn = async (state: "delayed" | "waiting" | "dead" | "finished") => {
      expect(await collect(queue.list({ state })));
      expect(await Promise.all(TEXTS.map((id) => queue.get(id))));
    };
    for (const id of TEXTS) await queue.add(1, { id, key: id, tenant: id, delayMs: HOUR_MS });
    await expectIn("delayed");
    await server.advance(HOUR_MS);
    await expectIn("waiting");

    const failing = queue.work((job) => job.reject(job.id));
    expect(await Promise.all(TEXTS.map((id) => queue.wait(id))));
    await failing.close();
    await expectIn("dead");
    expect(await collect(queue.outcomes()));
    for await (const job of queue.list({ state: "dead" })) assert.equal(job.errorMessage, job.id);

    const handled: { id: string }[] = [];
    await queue.retryAll();
    const worker = queue.work((job) => void handled.push(job));
    await Promise.all(TEXTS.map((id) => queue.wait(id)));
    await worker.close();
    expect(handled);
    await expectIn("finished");

    for (const id of TEXTS) await queue.schedule(id, 1, { everyMs: HOUR_MS, key: id, tenant: id });
    expect(await collect(queue.schedules()));
    const scheduled: object[] = [];
    await using _scheduled = queue.work(
      ({ schedule, key, tenant }) => void scheduled.push({ id: schedule?.id, key, tenant }),
    );
    await server.advance(HOUR_MS);
    expect(scheduled);
  });

  test(`${kind}: an error for data, a result or a progress names the limit`, async () => {
    await using server = await startTestServer();
    const queue = await clientOf(server, kind).queue("trees", { outcomes: true });
    const large = "x".repeat(5 * 2 ** 20);
    const tooLarge = { code: "RECORD_TOO_LARGE", message: /^the job has \d+ bytes.* 983040 bytes/ };
    await assert.rejects(queue.add(large), tooLarge);
    await assert.rejects(queue.schedule("a", large, { cron: "@daily" }), /the schedule has/);
    for (const levels of [1_001, 100_000]) {
      await assert.rejects(queue.add(nested(levels)), {
        code: "INVALID_ARGUMENT",
        message: TOO_DEEP,
      });
    }
    await using _worker = queue.work(
      (job) => {
        assert.throws(() => job.add(queue, large), tooLarge);
        assert.throws(() => job.add(queue, nested(100_000)), TOO_DEEP);
        assert.throws(() => job.progress(nested(100_000)), TOO_DEEP);
        return job.id === "deeper" ? [job.data] : job.data;
      },
      { attempts: 1, onError: () => undefined },
    );
    const { result } = await queue.wait(await queue.add(nested(1_000)));
    assert.equal(JSON.stringify(result), JSON.stringify(nested(1_000)));
    const deeper = await queue.wait(await queue.add(nested(1_000), { id: "deeper" }));
    assert.match(deeper.errorMessage ?? "", TOO_DEEP);
  });
}

test("with a schema, data that is nested too deeply gets the same error", async () => {
  await using server = await startTestServer();
  for (const schema of [z.any(), z.json()]) {
    const queue = await server.client().queue("trees", { schema: json(schema) });
    for (const levels of [1_001, 100_000]) {
      const refused = { code: "INVALID_ARGUMENT", message: TOO_DEEP };
      await assert.rejects(queue.add(nested(levels)), refused);
    }
    await queue.add(nested(200));
  }
});

test("a wait that times out names the job", async () => {
  await using server = await startTestServer();
  const queue = await server.client().queue("mail");
  for (const delayMs of [0, HOUR_MS]) {
    const job = await queue.add(1, { delayMs });
    const message = new RegExp(`^the job "${job.id}" of "mail" was not reported as ended`);
    for (const given of [job, job.id]) {
      await assert.rejects(queue.wait(given, { timeoutMs: 1 }), { message });
    }
  }
});
