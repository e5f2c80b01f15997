import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { startTestServer, type TestServerOptions } from "./index.ts";
import { DAY_MS, QUIET } from "./testing/helpers.ts";

const BUG = new TypeError("the bug");
const fail = (): Promise<never> => Promise.reject(BUG);
const isBug = (error: unknown): boolean => error === BUG;

async function start(t: TestContext, options: TestServerOptions = { failOnError: true }) {
  const warnings: string[] = [];
  const server = await startTestServer({ ...options, topics: ["jobs"] });
  t.mock.method(process, "emitWarning", (text: string) => void warnings.push(text));
  t.after(() => server.close());
  const client = server.client();
  const jobs = client.topic("jobs");
  await jobs.produce({ value: "a" });
  return { server, client, jobs, warnings };
}

describe("failOnError with workers", () => {
  test("a handler's error rejects idle() or advance() once, and records() until then", async (t) => {
    const { server, jobs } = await start(t);
    void jobs.consumer("g", { attempts: 1 }).run(fail);
    for (const wait of [() => server.idle(), () => server.advance(DAY_MS)]) {
      await assert.rejects(wait(), isBug);
      await server.idle();
      await jobs.produce({ value: "a" });
    }
    await assert.rejects(server.records("jobs", { count: 9 }), isBug);
    await assert.rejects(server.records("jobs"), isBug);
    await server.clear();
    await server.records("jobs");
  });

  test("onError handles an error, unless it throws", async (t) => {
    const { server, jobs } = await start(t);
    void jobs.consumer("handled", { attempts: 1 }).run(fail, QUIET);
    await server.idle();
    void jobs.consumer("rethrown", { attempts: 1 }).runBatch(fail, { onError: fail });
    await assert.rejects(server.idle(), isBug);
  });

  test("an output to a missing topic rejects", async (t) => {
    const { server, jobs } = await start(t);
    void jobs.consumer("g").run((record) => record.produce("mials", { value: "a" }));
    await assert.rejects(server.idle(), { code: "UNKNOWN_LOG", message: /"g" of "jobs".*mials/ });
  });

  test("the error that ends a worker rejects, even if the application catches it", async (t) => {
    const { server, client } = await start(t);
    await assert.rejects(client.topic("josb").consumer("g", { follow: false }).run(fail));
    await assert.rejects(server.idle(), { code: "UNKNOWN_LOG" });
  });

  test("a missing topic rejects until it exists, except for a dead-letter topic", async (t) => {
    const { server, client } = await start(t);
    const missing = {
      code: "UNKNOWN_LOG",
      message: /"josb", which does not exist. The topics are "jobs"/,
    };
    void client.topic("jobs.g.dead").consumer("alerts").run(fail);
    void client.topic("josb").consumer("g").run(fail);
    await assert.rejects(server.idle(), missing);
    await assert.rejects(server.records("josb"), missing);
    await assert.rejects(server.records("jobs"), missing);
    await client.createTopic("josb");
    await server.idle();
    assert.deepEqual(await server.records("josb.g.dead"), []);
    await assert.rejects(server.records("josb.gg.dead"), { code: "UNKNOWN_LOG" });
  });

  test("a paused group rejects only while it has records", async (t) => {
    const { server, client, jobs } = await start(t);
    void jobs.consumer("g").run(() => undefined);
    await server.idle();
    await client.changeGroup("g", { paused: true });
    await server.idle();
    await jobs.produce({ value: "b" });
    await assert.rejects(server.idle(), /"g".*paused/);
    await server.clear();
    await server.idle();
  });

  for (const method of ["clear", "reset"] as const) {
    test(`${method}() reports an error unless its worker has rejected a wait`, async (t) => {
      const { server, jobs } = await start(t);
      const runToEnd = (group: string) =>
        jobs.consumer(group, { attempts: 1, follow: false }).run(fail);
      await runToEnd("seen");
      await assert.rejects(server.idle(), isBug);
      await jobs.produce({ value: "a" });
      await runToEnd("seen");
      await server[method]();
      await jobs.produce({ value: "b" });
      await runToEnd("seen");
      await assert.rejects(server.idle(), isBug);
      await runToEnd("unseen");
      await assert.rejects(server[method](), isBug);
      assert.deepEqual(await server.records("jobs"), []);
    });
  }

  test("strict alone rejects for a missing topic, and only logs a handler's error", async (t) => {
    const { server, client, jobs, warnings } = await start(t, { strict: true });
    void jobs.consumer("g", { attempts: 1 }).run(fail);
    await server.idle();
    assert.match(warnings.join("\n"), /the bug/);
    await assert.rejects(server.records("mials"), { code: "UNKNOWN_LOG", message: /"mials"/ });
    void client.topic("josb").consumer("g").run(fail);
    await assert.rejects(server.idle(), { code: "UNKNOWN_LOG", message: /"josb"/ });
  });
});
