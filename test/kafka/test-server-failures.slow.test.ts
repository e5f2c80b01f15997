/** `failOnError` under broken Kafka consumers. `npm run prove -- broken-applications` has all clients and bugs. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { describe, test, type TestContext } from "node:test";
import { Deferred } from "../../src/base/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { root } from "../support/root.ts";
import { PATIENT, start } from "./test-application.ts";

const FAILING = { failOnError: true };
const FAST_RETRIES = { retry: { initialRetryTime: 10, maxRetryTime: 10, retries: 10_000 } };
const NO_COMMITS = { autoCommit: false };
const ignore = (): void => undefined;
const parse = (value: string): unknown => JSON.parse(value);

/** Matches an error that blames only the group "billing". */
function failure(cause: string, offset: number) {
  const text = `^a consumer of the Kafka group "billing" ${cause}[^;]* offset ${offset} of partition 0 of "orders"[^;]*$`;
  return { code: "UNAVAILABLE", message: new RegExp(text) };
}

/** Starts a consumer whose process dies at its first record. */
async function startChild(t: TestContext, server: TestServer) {
  const program = `
    import { Kafka } from "kafkajs";
    const kafka = new Kafka({ brokers: [process.argv[1]], connectionTimeout: 30_000 });
    const consumer = kafka.consumer({ groupId: "billing" });
    await consumer.subscribe({ topic: "orders" });
    await consumer.run({ eachMessage: () => process.kill(process.pid, "SIGKILL") });`;
  const args = ["--input-type=module", "--eval", program, server.kafka];
  const child = spawn(process.execPath, args, { cwd: root, stdio: "ignore" });
  t.after(() => child.kill("SIGKILL"));
  await server.idle({ groups: ["billing"], ...PATIENT });
  return child;
}

describe("failOnError with Kafka consumers", () => {
  test("a crash names its record, and fails later tests until the consumer is restarted", async () => {
    await using app = await start(FAILING);
    await app.consume("audit", "orders", ignore, {}, NO_COMMITS);
    await app.consume("billing", "orders", parse);
    for (const value of ["1", "{"]) await app.send("orders", value);
    await assert.rejects(app.server.idle(PATIENT), failure("left the group", 1));
    await app.server.idle(PATIENT);
    await app.server.clear();
    await app.send("orders", "2");
    await assert.rejects(app.server.idle(PATIENT), /"billing" crashed earlier.* offset 2 /);
    const restarted = await app.consume("billing", "orders", parse);
    await restarted.disconnect();
    await app.send("orders", "3");
    await app.server.idle(PATIENT);
  });

  test("ignoreCrashesOf exempts only its groups", async () => {
    await using app = await start({ ...FAILING, ignoreCrashesOf: ["probe"] });
    await app.consume("probe", "orders", parse);
    await app.send("orders", "{");
    await app.server.idle(PATIENT);
    await app.consume("billing", "orders", parse);
    await app.send("orders", "{");
    await assert.rejects(app.server.idle(PATIENT), failure("left the group", 1));
  });

  test("clear() reports a retry that it cuts short", async () => {
    await using app = await start(FAILING);
    const failed = new Deferred<void>();
    const handle = (value: string): void => {
      if (value === "bad") failed.resolve();
      assert.equal(value, "good");
    };
    await app.consume("billing", "orders", handle, FAST_RETRIES);
    await app.send("orders", "good", "bad");
    await failed.promise;
    await assert.rejects(app.server.clear(), failure("keeps refetching", 1));
  });

  test("clear() reports a crash that no wait has seen", async () => {
    await using app = await start(FAILING);
    const consumer = await app.consume("billing", "orders", parse);
    const crashed = new Promise((resolve) => consumer.on(consumer.events.CRASH, resolve));
    await app.send("orders", "{");
    await crashed;
    await assert.rejects(app.server.clear(), failure("left the group", 0));
    assert.deepEqual(await app.server.records("orders"), []);
  });

  test("strict alone rejects after a crash", async () => {
    await using app = await start();
    await app.consume("billing", "orders", parse);
    await app.send("orders", "{");
    await assert.rejects(app.server.idle(PATIENT), failure("left the group", 0));
  });

  test("a handler may fail twice for a record, but not keep failing", async () => {
    await using app = await start(FAILING);
    let failuresLeft = 2;
    await app.consume("billing", "orders", () => assert.ok(failuresLeft-- <= 0), FAST_RETRIES);
    await app.send("orders", "a");
    await app.server.idle(PATIENT);
    assert.equal(failuresLeft, -1);
    failuresLeft = Infinity;
    await app.send("orders", "b");
    await assert.rejects(app.server.idle(PATIENT), failure("keeps refetching", 1));
    await app.server.clear();
    await app.server.idle(PATIENT);
  });

  test("replaying a record is no failure", async () => {
    await using app = await start(FAILING);
    let calls = 0;
    const consumer = await app.consume("billing", "orders", () => calls++);
    await app.send("orders", "a");
    await app.server.idle(PATIENT);
    for (let replay = 0; replay < 4; replay++) {
      consumer.seek({ topic: "orders", partition: 0, offset: "0" });
      await app.server.idle(PATIENT);
    }
    assert.equal(calls, 5);
  });

  test("a graceful disconnect without commits is no failure, even beside a running handler", async () => {
    await using app = await start(FAILING);
    const handled = new Deferred<void>();
    const started = new Deferred<void>();
    const probe = await app.consume("probe", "orders", () => handled.resolve(), {}, NO_COMMITS);
    await app.consume("slow", "orders", () => (started.resolve(), app.gate.promise));
    await app.send("orders", "a");
    await Promise.all([handled.promise, started.promise]);
    await new Promise((resolve) => probe.on(probe.events.FETCH, resolve));
    await probe.disconnect();
    await assert.rejects(app.server.idle({ timeoutMs: 700 }), /workers: [^;]*"slow"[^;]*$/);
    app.gate.resolve();
    await app.server.idle(PATIENT);
  });

  for (const when of ["in its handler", "while idle"]) {
    test(`a consumer that is killed ${when} gets no healthy group blamed`, async (t) => {
      await using app = await start(FAILING);
      await app.consume("audit", "orders", ignore, {}, NO_COMMITS);
      const child = await startChild(t, app.server);
      if (when === "while idle") {
        child.kill("SIGKILL");
        await once(child, "exit");
        await app.server.idle();
      }
      await app.send("orders", "a");
      await assert.rejects(app.server.idle(PATIENT), failure("died", 0));
      await app.server.idle();
    });
  }

  test("a hung handler does not pass when its session expires", async () => {
    await using app = await start(FAILING);
    const config = { sessionTimeout: 1_500, heartbeatInterval: 50 };
    await app.consume("billing", "orders", () => app.gate.promise, config);
    await app.send("orders", "a");
    await assert.rejects(app.server.idle(PATIENT), failure("exceeded its session timeout", 0));
  });

  test("an output to a misspelt topic rejects until it is cleared", async () => {
    await using app = await start(FAILING);
    await app.send("undeclared", "a");
    await app.server.idle();
    await app.send("invoces", "a");
    await assert.rejects(app.server.idle(), /written to "invoces".*mean "invoices"/);
    await app.server.clear();
    await app.server.idle();
  });

  test("a misspelt subscription rejects, but an unused topic does not", async () => {
    await using app = await start(FAILING);
    await app.consume("refunds", "refunds", ignore);
    await app.consume("sibling", "orders2", ignore);
    const misspelt = await app.consume("billing", "ordres", ignore);
    await app.send("orders", "a");
    await assert.rejects(app.server.idle(), /"billing" subscribes to "ordres".*mean "orders"/);
    await misspelt.disconnect();
    await app.server.idle();
  });
});
