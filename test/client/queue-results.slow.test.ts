/** The outcomes of a queue's jobs: results, times, `outcomes()`, `stats()` and `onFinished`, on both clients. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Deferred, limits, outcomesTopicOf } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { type Client, json, type Queue } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const HOUR_MS = 3_600_000;
const QUIET = { onError: () => undefined };

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

function topicOf(queue: Queue<string>): string {
  return outcomesTopicOf({ topic: queue.name, name: queue.group });
}

for (const kind of ["node", "browser"] as const) {
  describe(kind, () => {
    let server: TestServer;
    let client: Client;
    let queues = 0;
    before(async () => {
      server = await startTestServer({ clock: "manual" });
      client = kind === "browser" ? (browser.connect(server.httpUrl) as never) : server.client();
    });
    after(() => server.close());

    const open = (outcomes = true) => client.queue<string>(`reports${++queues}`, { outcomes });
    async function finish(queue: Queue<string>, ...ids: string[]): Promise<void> {
      await using _worker = queue.work((job) => job.data, { concurrency: 1 });
      await queue.addAll(ids.map((id) => ({ data: id, id })));
      await server.idle();
    }

    test("get, wait and list return a result, even a falsy one", async () => {
      const queue = await open();
      const values = [{ url: "a.csv" }, null, 0, "", false, undefined];
      await using _worker = queue.work((job) => values[Number(job.id)], { concurrency: 1 });
      for (const [at, value] of values.entries()) {
        const job = await queue.wait(await queue.add("", { id: String(at) }));
        assert.deepEqual([job.state, job.result, job.attempts], ["finished", value, 1]);
        assert.equal("result" in job, value !== undefined);
        assert.ok(job.startedAt instanceof Date && job.endedAt instanceof Date);
        assert.deepEqual(await queue.get(String(at)), job);
      }
      const listed = await all(queue.list({ state: "finished" }));
      assert.deepEqual(listed.map(({ result }) => result).reverse(), values);
    });

    test("wait returns the result of its own job after the id is reused", async () => {
      const queue = await open();
      await using _worker = queue.work((job) => job.data);
      const first = await queue.add("first", { id: "sales" });
      await queue.wait(first);
      await queue.wait(await queue.add("second", { id: "sales" }));
      assert.equal((await queue.wait(first)).result, "first");
      assert.equal((await queue.wait("sales")).result, "second");
    });

    test("a worker stores results if only the producer has asked for outcomes", async () => {
      const plain = await open(false);
      await using _worker = plain.work((job) => job.data);
      assert.equal("result" in (await plain.wait(await plain.add("early"))), false);
      const queue = await client.queue<string>(plain.name, { outcomes: true });
      assert.equal((await queue.wait(await queue.add("late"))).result, "late");
    });

    test("a queue without outcomes ignores return values, and has no stream", async () => {
      const queue = await open(false);
      await using _worker = queue.work(() => new Map([[1, 2]]));
      const { state, endedAt } = await queue.wait(await queue.add(""));
      assert.deepEqual([state, endedAt instanceof Date], ["finished", true]);
      await assert.rejects(all(queue.outcomes()), {
        code: "UNKNOWN_LOG",
        message: /outcomes: true/,
      });
    });

    test("a value that cannot be stored kills its job, without a rerun or its added jobs", async () => {
      const queue = await open();
      const cycle: Record<string, unknown> = {};
      cycle["self"] = cycle;
      const large = "é".repeat(limits.delayedRecordBytesMax / 2);
      const values = { map: { tags: new Map() }, cycle, large };
      const reasons = { map: /the field tags is a Map/, cycle: /circular/, large: /983042 bytes/ };
      const seen: string[] = [];
      await using worker = queue.work(
        (job) => {
          seen.push(`run ${job.id}`);
          job.add(queue, "", { id: "next" });
          return values[job.id as "map"];
        },
        {
          onError: (_error, job) => seen.push(`error ${job?.id}`),
          onDead: (job) => seen.push(`dead ${job.id}`),
          onFinished: (job) => seen.push(`finished ${job.id}`),
        },
      );
      for (const [id, reason] of Object.entries(reasons)) {
        const { state, errorMessage = "" } = await queue.wait(await queue.add("", { id }));
        assert.equal(state, "dead");
        assert.match(errorMessage, /^the handler's return value cannot be stored/);
        assert.match(errorMessage, reason);
        await server.idle();
        assert.deepEqual(seen.splice(0), [`run ${id}`, `error ${id}`, `dead ${id}`]);
      }
      await worker.close();
      assert.equal(await queue.get("next"), undefined);
    });

    test("the largest results of concurrent jobs are stored, beside large added jobs", async () => {
      const queue = await open();
      const next = await open(false);
      const value = '",['.repeat(limits.delayedRecordBytesMax / 4 - 1) + "ab";
      assert.equal(JSON.stringify(value).length, limits.delayedRecordBytesMax);
      const jobs = await queue.addAll(Array.from({ length: 12 }, () => ({ data: "" })));
      await using _worker = queue.work(
        (job) => {
          job.add(next, "x".repeat(900_000));
          return value;
        },
        { concurrency: 12 },
      );
      for (const job of jobs) assert.ok((await queue.wait(job)).result === value);
      for (const stream of [queue.list({ state: "finished" }), queue.outcomes()]) {
        assert.equal(
          (await all<{ result?: unknown }>(stream)).filter(({ result }) => result === value).length,
          12,
        );
      }
    });

    test("errorMessage is the message alone, however the handler has failed", async () => {
      const queue = await open(false);
      const message = "no header (line 1)";
      const failures: Record<string, unknown> = {
        error: new TypeError(message, { cause: new Error("deeper") }),
        text: message,
        object: { message, status: 422 },
      };
      await using _worker = queue.work(
        (job) => {
          if (job.id === "rejected") job.reject(new RangeError(message));
          else throw failures[job.id];
        },
        { attempts: 1, ...QUIET },
      );
      for (const id of [...Object.keys(failures), "rejected"]) {
        assert.equal((await queue.wait(await queue.add("", { id }))).errorMessage, message);
        assert.equal((await queue.get(id))?.errorMessage, message);
      }
    });

    test("outcomes() lists each ending in order, and resumes after a cursor", async () => {
      const queue = await open();
      await queue.cancel(await queue.add("", { id: "later", delayMs: HOUR_MS }));
      await queue.addAll([{ data: "" }, { data: "" }]);
      await queue.cancelAll({ state: "waiting" });
      await using _worker = queue.work((job) => (job.id === "bad" ? job.reject("no") : job.data));
      await queue.wait(await queue.add("", { id: "bad" }));
      const good = await queue.wait(
        await queue.add("ok", { id: "good", key: "k", tenant: "acme" }),
      );
      const items = await all(queue.outcomes());
      assert.deepEqual(
        items.map(({ id, state, count, errorMessage }) => [id ?? count, state, errorMessage]),
        [
          ["later", "cancelled", undefined],
          [2, "cancelled", undefined],
          ["bad", "dead", "no"],
          ["good", "finished", undefined],
        ],
      );
      const { data: _data, priority: _priority, ...fields } = good;
      assert.deepEqual(items[3], { ...fields, cursor: items[3]?.cursor });
      for (const [at, { cursor }] of items.entries()) {
        assert.deepEqual(await all(queue.outcomes({ after: cursor })), items.slice(at + 1));
      }

      const stop = new AbortController();
      const following = queue.outcomes({
        after: items[3].cursor,
        follow: true,
        signal: stop.signal,
      });
      const next = following.next();
      await queue.add("again", { id: "good" });
      assert.equal((await next).value?.result, "again");
      stop.abort();
      await assert.rejects(following.next(), { code: "CANCELLED" });
    });

    test("a job without a jobId has one id in its handler, in get and in outcomes()", async () => {
      const queue = await open();
      const ids: string[] = [];
      await using _worker = queue.work(
        (job) => {
          if (ids.push(job.id) === 1) throw new Error("down");
          return "ok";
        },
        { attempts: 1, ...QUIET },
      );
      await client.topic(queue.name).produce({ value: '""' }, { priority: "high" });
      await server.idle();
      await queue.retryAll();
      await server.idle();
      assert.deepEqual(
        (await all(queue.outcomes())).map(({ id }) => id),
        ids,
      );
      assert.deepEqual([ids[1], (await queue.get(ids[0] ?? ""))?.result], [ids[0], "ok"]);
    });

    test("outcomes() passes over the records of a client's topic with that name", async () => {
      const queue = await open(false);
      const headers = { "proglog-topic": queue.name };
      const records = [
        { value: JSON.stringify({ state: "finished", endedAt: 1, id: "foreign" }) },
        ...["{", "null", '{"state":"gone","endedAt":1}'].map((value) => ({ value, headers })),
      ];
      const topic = client.topic(topicOf(queue), { create: true });
      for (const record of records) await topic.produce(record);
      assert.deepEqual(await all(queue.outcomes()), []);
    });

    test("outcomes() passes over erased jobs, even the one of its cursor", async () => {
      const queue = await open();
      await using _worker = queue.work((job) => job.data);
      await queue.wait(await queue.add("secret", { key: "ada" }));
      const [erased] = await all(queue.outcomes());
      assert.equal(erased?.result, "secret");
      await client.eraseKey(queue.name, "ada");
      await queue.wait(await queue.add("", { id: "kept" }));
      for (const cursor of [undefined, erased.cursor]) {
        assert.deepEqual(
          (await all(queue.outcomes({ after: cursor }))).map(({ id }) => id),
          ["kept"],
        );
      }
    });

    test("a cursor that cannot be resumed is rejected with the reason", async () => {
      const queue = await open();
      const other = await open();
      await finish(queue, "a", "b");
      const [a = "", b = ""] = (await all(queue.outcomes())).map(({ cursor }) => cursor);
      const resume = (cursor: string, of = queue) => all(of.outcomes({ after: cursor }));
      const foreign = { code: "INVALID_ARGUMENT", message: /another queue.*recreated/ };
      await assert.rejects(resume("7"), { code: "INVALID_ARGUMENT", message: /unchanged cursor/ });
      await assert.rejects(resume(a, other), foreign);
      // After a restore, the offset is unused, or has a record with another timestamp.
      for (const lost of [a.replace(":0:", ":2:"), a.replace(/\d+$/, "1")]) {
        await assert.rejects(resume(lost), { code: "DATA_LOSS", message: /restored/ });
      }
      await client.truncateTopic(topicOf(queue));
      await finish(queue, "c");
      await assert.rejects(resume(a), { code: "OFFSET_OUT_OF_RANGE", message: /retention/ });
      assert.deepEqual(
        (await resume(b)).map(({ id }) => id),
        ["c"],
      );

      await client.deleteTopic(queue.name);
      await finish(await client.queue<string>(queue.name, { outcomes: true }), "d", "e", "f");
      await assert.rejects(resume(b), foreign);
    });

    test("stats() reports the pause, the workers, the oldest waiting job and the totals", async () => {
      const queue = await open(false);
      const none = {
        paused: false,
        workers: 0,
        oldestWaitingAt: undefined,
        finished: 0,
        dead: 0,
        cancelled: 0,
      };
      assert.deepEqual(await queue.stats(), none);
      await queue.cancel(await queue.add(""));
      await using _worker = queue.work((job) => job.data === "bad" && job.reject(), QUIET);
      await queue.addAll(["bad", "good", "good"].map((data) => ({ data })));
      await server.idle();
      await queue.pause();
      const oldestWaitingAt = (await queue.get(await queue.add("")))?.addedAt;
      const totals = { finished: 2, dead: 1, cancelled: 1 };
      assert.deepEqual(await queue.stats(), {
        paused: true,
        workers: 1,
        oldestWaitingAt,
        ...totals,
      });
    });

    test("onFinished gets the return value after the commit, and close() waits for it", async () => {
      const queue = await open(false);
      const called = new Deferred<void>();
      const gate = new Deferred<void>();
      const seen: unknown[] = [];
      const worker = queue.work(() => new Set([1]), {
        async onFinished(job, result) {
          seen.push((await queue.get(job))?.state, result);
          called.resolve();
          await gate.promise;
          seen.push("returned");
        },
      });
      await queue.add("");
      await called.promise;
      const closed = worker.close().then(() => seen.push("closed"));
      await queue.counts();
      gate.resolve();
      await closed;
      assert.deepEqual(seen, ["finished", new Set([1]), "returned", "closed"]);
    });

    test("onFinished is not called if the server rejects the jobs that the handler has added", async () => {
      const queue = await open();
      const gone = await open(false);
      await client.deleteTopic(gone.name);
      const seen: string[] = [];
      await using _worker = queue.work((job) => job.add(gone, ""), {
        attempts: 2,
        onDead: () => seen.push("dead"),
        onFinished: () => seen.push("finished"),
        ...QUIET,
      });
      await queue.add("");
      await server.advance(10_000);
      assert.deepEqual(seen, ["dead"]);
    });

    test("attemptsMax is the job's own limit, or else the worker's", async () => {
      const queue = await open();
      await using _worker = queue.work((job) => String(job.attemptsMax), { attempts: 3 });
      for (const attempts of [undefined, 7, Infinity]) {
        const { result } = await queue.wait(await queue.add("", { attempts }));
        assert.equal(result, String(attempts ?? 3));
      }
    });
  });
}

test("a queue whose codec is asynchronous stores results too", async () => {
  await using server = await startTestServer();
  const codec = json<string>();
  const schema = { ...codec, decode: async (bytes: Uint8Array) => codec.decode(bytes) };
  const queue = await server.client().queue("reports", { schema, outcomes: true });
  queue.work((job) => job.data);
  assert.equal((await queue.wait(await queue.add("march"))).result, "march");
});
