/** The code of docs/recipes/outbox.md, with PostgreSQL and a test server. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { pathToFileURL } from "node:url";

import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { root } from "../../support/root.ts";
import { until } from "../../support/until.ts";
import { makeProject } from "./project.ts";

interface Connection {
  connect(): Promise<void>;
  query(text: string): Promise<{ readonly rowCount: number }>;
  end(): Promise<void>;
}

/** What the test uses of modules without types. */
interface Untyped {
  readonly Client: new (options: object) => Connection;
  readonly addJob: (connection: Connection, key: string, job: unknown) => Promise<void>;
  readonly startPostgres: () => Promise<{ env: Record<string, string>; close(): Promise<void> }>;
}

const WINDOW_MS = 600_000;
const WAITING_FOR_LOCKS = "from pg_stat_activity where wait_event_type = 'Lock'";

async function load(...path: string[]): Promise<Untyped> {
  return (await import(pathToFileURL(join(...path)).href)) as Untyped;
}

export async function checkOutbox(t: TestContext): Promise<void> {
  const cwd = await makeProject(t, "outbox.md");
  const { addJob } = await load(cwd, "add-job.mjs");
  const { Client } = await load(cwd, "node_modules", "pg", "esm", "index.mjs");
  const { startPostgres } = await load(root, "examples", "exactly-once", "postgres.mjs");
  await using server = await startTestServer();
  const postgres = await startPostgres();
  const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: database } = postgres.env;
  const options = { host, port, user, database };
  const first = new Client(options);
  const second = new Client(options);
  t.after(() => Promise.all([first.end(), second.end()]).finally(() => postgres.close()));
  await Promise.all([first.connect(), second.connect()]);
  await first.query(readFileSync(join(cwd, "outbox.sql"), "utf8"));

  const count = async (from: string): Promise<number> =>
    (await second.query(`select ${from}`)).rowCount;
  const untilEmpty = (): Promise<void> => until(async () => (await count("from outbox")) === 0);

  function startRelay(file = "relay.mjs"): AsyncDisposable {
    const env = cleanEnvironment({ ...postgres.env, PROGLOG_ADDRESS: server.address });
    const relay = spawn(process.execPath, [file], { cwd, env, stdio: ["ignore", "ignore", 2] });
    const ended = once(relay, "exit");
    return {
      async [Symbol.asyncDispose]() {
        relay.kill("SIGKILL");
        assert.deepEqual(await ended, [null, "SIGKILL"]);
        // PostgreSQL would still run a statement that waits for a lock.
        await count(`pg_terminate_backend(pid, 60000) ${WAITING_FOR_LOCKS}`);
      },
    };
  }

  async function jobsOf(key: string): Promise<unknown[]> {
    const found: unknown[] = [];
    for await (const record of server.client().topic("jobs", { partition: "all" }).records()) {
      if (record.keyText() === key) found.push(record.json());
    }
    return found;
  }

  /** Adds three jobs. A lock on the second row holds the relay between its append and its delete. */
  async function killAndRestart(key: string, file: string, downMs: number): Promise<unknown[]> {
    for (const job of [1, 2, 3]) await addJob(first, key, job);
    await first.query("begin; select from outbox where value = '2' for update");
    {
      await using _killed = startRelay(file);
      await until(async () => (await count(WAITING_FOR_LOCKS)) === 1);
    }
    await first.query("rollback");
    assert.deepEqual([await jobsOf(key), await count("from outbox")], [[1, 2], 2]);
    await server.advance(downMs);
    await using _restarted = startRelay(file);
    await untilEmpty();
    return await jobsOf(key);
  }

  await t.test("a job arrives once after a kill between its append and its delete", async () => {
    assert.deepEqual(await killAndRestart("kill", "relay.mjs", WINDOW_MS - 120_000), [1, 2, 3]);
  });

  await t.test("control: without dedupeId, it arrives twice", async () => {
    const text = readFileSync(join(cwd, "relay.mjs"), "utf8");
    writeFileSync(join(cwd, "control.mjs"), text.replace(/, \{ dedupeId: .*\}/, ""));
    assert.deepEqual(await killAndRestart("control", "control.mjs", 0), [1, 2, 2, 3]);
  });

  await t.test("it arrives twice if the relay is down for longer than dedupeMs", async () => {
    assert.deepEqual(await killAndRestart("late", "relay.mjs", WINDOW_MS + 1), [1, 2, 2, 3]);
    const ids = new Set<string | undefined>();
    for await (const record of server.client().topic("jobs", { partition: "all" }).records()) {
      if (record.keyText() === "late") ids.add(record.headerText("id"));
    }
    assert.equal(ids.size, 3, "a consumer can recognise the copy");
  });

  await t.test("a late commit is not missed, and a rollback creates no job", async () => {
    await using _relay = startRelay();
    await first.query("begin");
    await addJob(first, "order", "rolled back");
    await first.query("rollback; begin");
    await addJob(first, "order", "inserted first");
    await addJob(second, "order", "committed first");
    await untilEmpty();
    await first.query("commit");
    await untilEmpty();
    assert.deepEqual(await jobsOf("order"), ["committed first", "inserted first"]);
  });

  await t.test("two relays append each job once, and in order", async () => {
    const jobs = Array.from({ length: 20 }, (_, at) => at);
    for (const job of jobs) await addJob(first, "two", job);
    // The lock lets both relays read the same rows.
    await first.query("begin; select from outbox for update");
    await using _one = startRelay();
    await using _other = startRelay();
    await until(async () => (await count(WAITING_FOR_LOCKS)) === 2);
    await first.query("rollback");
    await untilEmpty();
    assert.deepEqual(await jobsOf("two"), jobs);
  });
}
