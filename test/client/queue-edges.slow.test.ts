/** How queues are opened, and how they treat mistakes, permissions, schemas and failing workers. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import { Deferred } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { connect, type FailedJob, json, type Queue } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { issueCertificate } from "../../src/server/auth/index.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import { root } from "../support/root.ts";

const HOUR_MS = 3_600_000;
const NONE = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };
const DENIED = { code: "PERMISSION_DENIED" };
const ENTRY = pathToFileURL(join(root, "src/clients/node/index.ts")).href;
const LOADER = pathToFileURL(join(root, "scripts/typescript.mjs")).href;
const EVALUATE = ["--import", LOADER, "--input-type=module", "-e"];

/** Collects the warnings of both clients. */
function warningsIn(t: TestContext): string[] {
  const warnings: string[] = [];
  t.mock.method(process, "emitWarning", (warning: string) => void warnings.push(warning));
  t.mock.method(console, "warn", (warning: string) => void warnings.push(warning));
  return warnings;
}

test("two processes that open new queues at the same moment both succeed, without a warning", async (t) => {
  await using server = await startTestServer({ replicas: 3 });
  const program = `
    const client = (await import(${JSON.stringify(ENTRY)})).connect(process.argv[1]);
    await client.servers();
    process.send("ready");
    await new Promise((resolve) => process.once("message", resolve));
    await Promise.all([..."abcdefgh"].map(async (name) => (await client.queue(name)).add(1)));
    await client.close();
    process.disconnect();`;
  const args = [...EVALUATE, program, server.address];
  const children = [0, 1].map(() => {
    const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "pipe", "ipc"] });
    t.after(() => child.kill());
    return { child, ended: Promise.all([once(child, "exit"), child.stderr && text(child.stderr)]) };
  });
  await Promise.all(
    children.map(({ child, ended }) => Promise.race([once(child, "message"), ended])),
  );
  for (const { child } of children) child.send("go");
  for (const { ended } of children) assert.deepEqual(await ended, [[0, null], ""]);
  for (const name of "abcdefgh") {
    assert.equal((await (await server.client().queue(name)).counts()).waiting, 2);
  }
});

test("an existing topic is never changed, and options that it contradicts are rejected", async (t) => {
  await using server = await startTestServer({ topics: ["plain"], failOnError: true });
  const warnings = warningsIn(t);
  const client = server.client();
  const retention = { ms: HOUR_MS, keepUnfinished: false };
  await client.queue("kept", { retention });
  await client.queue("kept", { retention });
  const { settings } = await client.describeTopic("kept");
  assert.notEqual(settings["retention.unfinished"], "keep");
  await assert.rejects(client.queue("kept", { retention: { ...retention, ms: 2 * HOUR_MS } }), {
    code: "INVALID_ARGUMENT",
    message: /"kept" already exists .*retention\.ms is 3600000/,
  });
  assert.deepEqual((await client.describeTopic("kept")).settings, settings);

  const plain = await client.queue("plain");
  assert.equal(warnings.join(), "");
  await server.idle();
  await assert.rejects(plain.add(1, { priority: "high" }), /has no priorities/);
  const { id } = await plain.add(1, { priority: "normal" });
  plain.work(() => undefined);
  assert.equal((await plain.wait(id)).state, "finished");
});

test("a client with only produce adds jobs, and one with only consume handles them", async (t) => {
  const lines = [
    "root, *, administer",
    "web, mail, produce",
    "web, new, produce",
    "mailer, mail, consume",
  ];
  const policy = lines.map((line) => `p, ${line}\n`).join("");
  const { cluster, authority } = await startGuarded(t, policy);
  const { rpcAddress } = await cluster.untilLed();
  const as = async (name: string) => {
    const pair = await issueCertificate({ authority, kind: "client", name });
    const client = connect(rpcAddress, { tls: { ca: authority.cert, ...pair } });
    t.after(() => client.close());
    return client;
  };
  const [admin, web, mailer] = await Promise.all([as("root"), as("web"), as("mailer")]);
  await assert.rejects(web.queue("new"), {
    message: /"new" does not exist.*administer/,
    ...DENIED,
  });
  await admin.queue("mail");
  await assert.rejects(admin.describeGroup("mail-workers"), { code: "UNKNOWN_GROUP" });

  const producing = await web.queue<string>("mail");
  await producing.addAll(["a", "b", "c"].map((id) => ({ data: id, id, delayMs: HOUR_MS })));
  await producing.schedule("daily", "", { cron: "@daily" });
  assert.deepEqual([await producing.retry("a"), await producing.cancel("b")], [true, true]);
  await assert.rejects(producing.get("a"), DENIED);
  await assert.rejects(producing.work(() => undefined).done, DENIED);

  // This does not create the group, so pausing must.
  const consuming = await mailer.queue<string>("mail", { create: false });
  await consuming.pause();
  await consuming.resume();
  await assert.rejects(consuming.add(""), DENIED);
  await assert.rejects(consuming.retry("c"), DENIED);
  const deaths: string[] = [];
  const onDead = ({ id }: { id: string }) => deaths.push(id);
  await (await mailer.queue("mail")).work((job) => job.reject(), { follow: false, onDead }).done;
  assert.deepEqual(deaths, ["a"]);
  assert.deepEqual(
    [(await consuming.get("a"))?.state, await consuming.retry("b")],
    ["dead", false],
  );
});

for (const kind of ["node", "browser"] as const) {
  test(`${kind}: BullMQ's habits throw with the equivalent`, async () => {
    await using server = await startTestServer({ failOnError: true });
    const client = kind === "node" ? server.client() : browser.connect(server.httpUrl);
    const queue = await client.queue("mail");
    const loose = queue as unknown as Record<keyof Queue, (...given: unknown[]) => unknown>;
    const mail = { to: "ada" };
    const cases: [keyof Queue, unknown[], RegExp][] = [
      ["add", ["welcome", mail], /\(data, options\), not \(name, data\)/],
      ["add", ["welcome", {}, { attempts: 3 }], /not \(name, data\)/],
      ["add", ["welcome", { id: 7 }], /not \(name, data\), and its option id is a string/],
      ["add", ["welcome", 7], /not \(name, data\)/],
      ["add", [mail, { jobId: "a" }], /use id/],
      ["add", ["text", { delay: 1 }], /use delayMs/],
      ["add", [mail, { priority: 1 }], /"high", "normal" or "low"/],
      ["add", [mail, { repeat: {} }], /use schedule\(/],
      ["add", [mail, { backoff: { type: "fixed" } }], /set both to the same/],
      ["add", [mail, { backoff: 1_000 }], /set both to the same/],
      ["work", [() => undefined, { backoff: { delay: 1_000 } }], /set both to the same/],
      ["add", [mail, { attempts: 0 }], /attempts must be/],
      ["add", [mail, { dealyMs: 1 }], /Did you mean "delayMs"/],
      ["add", [mail, { id: "proglog:0:1" }], /reserved/],
      ["add", [mail, { id: "" }], /id must be a string of 1 to 256 bytes/],
      ["add", [mail, { removeOnComplete: true }], /"removeOnComplete".*retention/],
      ["work", [() => undefined, { from: "end" }], /call cancelAll/],
      ["add", [undefined], /JSON cannot represent/],
      ["addAll", [[{ data: mail }, { name: "welcome", data: mail }]], /jobs have no name/],
      ["addAll", [[mail]], /takes \[\{ data, \.\.\.options \}\]/],
      ["work", [() => undefined, { limiter: {} }], /use ratePerSecond/],
      ["work", [() => undefined, { concurrency: 1_001 }], /concurrency must be/],
      ["schedule", ["a", { pattern: "@daily" }, { data: mail }], /\(id, data, \{ cron \}\)/],
      ["schedule", ["a", mail, { every: 1_000 }], /use everyMs/],
      ["get", [undefined], /id must be a string/],
    ];
    for (const [method, given, message] of cases) {
      const call = async () => await loose[method](...given);
      await assert.rejects(call, { code: "INVALID_ARGUMENT", message });
    }
    await assert.rejects(client.queue("mail", { attempts: 3 } as never), /to work\(\)/);
    assert.deepEqual(await queue.counts(), NONE);
  });

  test(`${kind}: a queue and its worker outlast clear()`, async () => {
    await using server = await startTestServer({ clock: "manual", failOnError: true });
    const client = kind === "node" ? server.client() : browser.connect(server.httpUrl);
    const queue = await client.queue("mail");
    const runs: string[] = [];
    await using _worker = queue.work(
      (job) => runs.push(job.id) && job.id === "dead" && job.reject(),
    );
    for (let round = 0; round < 2; round++) {
      const jobs = [{ id: "dead" }, { id: "soon", delayMs: 10 }, { id: "late", delayMs: 11 }];
      await queue.addAll(jobs.map((job) => ({ data: round, ...job })));
      await server.advance(10);
      assert.deepEqual(runs.splice(0), ["dead", "soon"]);
      assert.deepEqual(await queue.counts(), { ...NONE, dead: 1, delayed: 1 });
      await server.clear();
      assert.deepEqual(await queue.counts(), NONE);
      for (const { id } of jobs) assert.equal(await queue.get(id), undefined, id);
    }
  });
}

test("a schema validates added jobs, and an invalid stored one dies without hiding its state", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const slow = z.object({ n: z.string().transform((n) => Promise.resolve(Number(n))) });
  const queue = await client.queue("numbers", { schema: json(slow) });
  await assert.rejects(queue.add({ n: 1 } as never), { code: "INVALID_ARGUMENT" });
  await (await client.queue("numbers")).add({ n: 1 }, { id: "invalid" });
  await queue.add({ n: "1" }, { id: "first" });
  const seen: number[] = [];
  const errors: unknown[] = [];
  await queue.work(
    (job) => {
      if (seen.push(job.data.n) === 1) job.add(queue, { n: "2" });
    },
    { follow: false, onError: (_error, job) => errors.push([job?.id, job?.data]) },
  ).done;
  assert.deepEqual(errors, [["invalid", undefined]]);
  assert.deepEqual(seen, [1, 2]);
  assert.deepEqual((await queue.get("first"))?.data, { n: 1 });
  const { state, data, error } = await queue.wait("invalid");
  assert.deepEqual([state, data], ["dead", undefined]);
  assert.match(String(error), /invalid value/);
  const page = browser.connect(server.httpUrl);
  await assert.rejects(page.queue("numbers", { schema: json() } as never), /no "schema" option/);
});

test("a fatal error ends the process unless done is handled, even with onError", async (t) => {
  await using server = await startTestServer();
  const program = `
    const client = (await import(${JSON.stringify(ENTRY)})).connect(process.argv[1]);
    // Like an application's HTTP server, this keeps the process alive.
    setTimeout(() => process.exit(0), 60_000);
    for (const name of ["handled", "ignored"]) {
      const queue = await client.queue(name);
      const { done } = queue.work(() => undefined, { onError() {} });
      const ended = name === "handled" && done.catch(() => undefined);
      await queue.wait((await queue.add(1)).id);
      await client.deleteTopic(name);
      await ended;
    }`;
  const child = spawn(process.execPath, [...EVALUATE, program, server.address]);
  t.after(() => child.kill());
  const [exit, errors] = await Promise.all([once(child, "exit"), text(child.stderr)]);
  assert.deepEqual(exit, [1, null]);
  assert.match(errors, /"ignored" was deleted/);
  assert.doesNotMatch(errors, /"handled" was deleted/);
});

test("failOnError reports a fatal error that the application only logs, but not a paused queue", async () => {
  await using server = await startTestServer({ failOnError: true });
  const client = server.client();
  const queue = await client.queue("mail");
  const logged = queue.work(() => undefined).done.catch(() => undefined);
  await queue.pause();
  const { id } = await queue.add(1);
  await server.idle();
  await queue.resume();
  assert.equal((await queue.wait(id)).state, "finished");
  await client.deleteTopic("mail");
  await logged;
  await assert.rejects(server.idle(), /"mail" was deleted/);
});

test("the warning of a paused queue names queue.resume()", async () => {
  await using server = await startTestServer();
  const queue = await server.client().queue("mail");
  await queue.pause();
  const error = await new Promise((onError) => queue.work(() => undefined, { onError }));
  assert.match(String(error), /the queue "mail" is paused: resume it with queue\.resume\(\)$/);
});

test("onError, warnings and stored errors name the job, also after a redrive", async (t) => {
  await using server = await startTestServer();
  const warnings = warningsIn(t);
  const queue = await server.client().queue("mail");
  const fail = () => {
    throw new Error("mailbox full");
  };
  await queue.add("hello", { id: "ada", key: "k", priority: "low", attempts: 1 });
  await queue.work(fail, { follow: false }).done;
  assert.match(
    warnings.join(),
    /^a worker of the queue "mail": the job "ada" failed on attempt 1 \(it will be dead after 1 /,
  );
  assert.match(String((await queue.get("ada"))?.error), /^Error: mailbox full \(at fail [^,]*$/);

  await queue.retry("ada");
  const failed: FailedJob<unknown>[] = [];
  await queue.work(fail, { follow: false, onError: (_error, job) => job && failed.push(job) }).done;
  assert.deepEqual(
    failed.map((job) => ({ ...job })),
    [{ id: "ada", data: "hello", key: "k", tenant: undefined, priority: "low", attempt: 1 }],
  );
});

test("a job that keeps losing its lease dies, even with unlimited attempts", async () => {
  await using server = await startTestServer();
  // Like a crashed worker, this one never extends a lease.
  const page = browser.connect(server.httpUrl, {
    fetch: (url, init) =>
      (init?.body as string | undefined)?.includes('"extend"')
        ? Promise.reject(new Error("crashed"))
        : fetch(url, init),
  });
  const queue = await page.queue("mail");
  const { id } = await queue.add(1, { attempts: Infinity });
  const options = { attempts: Infinity, leaseMs: 1_000, onError: () => undefined };
  const end = new Deferred<void>();
  const worker = queue.work(() => end.promise, { concurrency: 100, ...options });
  const { state, error } = await queue.wait(id, { timeoutMs: 60_000 });
  end.resolve();
  await worker.close({ timeoutMs: 0 });
  assert.equal(state, "dead");
  assert.match(String(error), /the lease expired/);
});

test("errors in backoff and onDead are reported, and onDead can close its worker", async () => {
  await using server = await startTestServer({ clock: "manual" });
  const queue = await server.client().queue("mail");
  const errors: string[] = [];
  const worker = queue.work(
    () => {
      throw new Error("handler");
    },
    {
      attempts: 2,
      backoff: () => NaN,
      onError: (error) => errors.push((error as Error).message),
      onDead: async () => {
        await worker.close({ timeoutMs: HOUR_MS });
        throw new Error("onDead");
      },
    },
  );
  await queue.add(1);
  await server.advance(1_000);
  await worker.done;
  assert.match(errors.join(), /^the result of backoff\(\) must be .*NaN,handler,.*handler,onDead$/);
});

test("the first worker chooses the order of a new queue", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const queue = await client.queue("mail");
  await queue.addAll([{ data: 1 }, { data: 2 }]);
  await queue.work(() => undefined, { order: "none", follow: false }).done;
  assert.equal((await client.describeGroup(queue.group)).topics[0]?.order, "none");
  assert.deepEqual(await queue.counts(), NONE);
  await assert.rejects(queue.work(() => undefined, { order: "partition" }).done, /ordering mode/);
});

test("deadRetention sets the retention of a new dead-letter queue, and never changes an existing one", async () => {
  await using server = await startTestServer();
  const client = server.client();
  const deadRetention = { ms: HOUR_MS, bytes: 1_000_000 };
  const retentionOf = async (queue: string): Promise<unknown> =>
    (await client.describeTopic(`${queue}.${queue}-workers.dead`)).settings["retention.ms"];

  await Promise.all([1, 2, 3].map(() => server.client().queue("mail", { deadRetention })));
  await client.queue("mail", { deadRetention, create: false });
  await client.queue("mail");
  await assert.rejects(client.queue("mail", { deadRetention: { ms: 1_000 } }), {
    code: "INVALID_ARGUMENT",
    message: /"mail\.mail-workers\.dead" already exists.*retention\.ms is 3600000 instead of 1000/,
  });
  assert.equal(await retentionOf("mail"), "3600000");

  // An earlier call has created the topic, and crashed before it could set the retention.
  await client.queue("half");
  await assert.rejects(client.queue("half", { deadRetention, create: false }), {
    code: "UNKNOWN_LOG",
    message: /deadRetention/,
  });
  await client.changeTopic("half.half-workers.dead", {});
  await client.queue("half", { deadRetention });
  assert.equal(await retentionOf("half"), "3600000");

  await client.queue("used");
  await client.changeTopic("used.used-workers.dead", {});
  await client.topic("used.used-workers.dead").produce({ value: "letter" });
  await assert.rejects(client.queue("used", { deadRetention }), /was not changed/);

  await assert.rejects(client.queue("zero", { deadRetention: { ms: 0 } }), /deadRetention/);
  await assert.rejects(client.describeTopic("zero"), { code: "UNKNOWN_LOG" });
});
