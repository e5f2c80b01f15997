/** The code of docs/recipes/job-history.md, with PostgreSQL and a test server. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { pathToFileURL } from "node:url";

import type { ActiveJob, Queue } from "../../../src/clients/node/index.ts";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { root } from "../../support/root.ts";
import { makeProject } from "./project.ts";

interface Pool {
  query(text: string, values?: unknown[]): Promise<unknown>;
  end(): Promise<void>;
}

interface History {
  record(options: object): unknown;
  work(
    queue: Queue<string>,
    handler: (job: ActiveJob<string>) => unknown,
    options: object,
  ): unknown;
  find(queue: Queue<string>, jobId: string): Promise<Record<string, unknown>[]>;
}

/** What the test uses of modules without types. */
interface Untyped {
  readonly Pool: new (options: object) => Pool;
  readonly openHistory: (client: object, pool: Pick<Pool, "query">) => Promise<History>;
  readonly startPostgres: () => Promise<{ env: Record<string, string>; close(): Promise<void> }>;
}

async function load(...path: string[]): Promise<Untyped> {
  return (await import(pathToFileURL(join(...path)).href)) as Untyped;
}

export async function checkHistory(t: TestContext): Promise<void> {
  const cwd = await makeProject(t, "job-history.md");
  const { openHistory } = await load(cwd, "history.mjs");
  const { Pool } = await load(cwd, "node_modules", "pg", "esm", "index.mjs");
  const { startPostgres } = await load(root, "examples", "exactly-once", "postgres.mjs");
  const postgres = await startPostgres();
  const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: database } = postgres.env;
  const pool = new Pool({ host, port, user, database });
  t.after(() => pool.end().finally(() => postgres.close()));
  await pool.query(readFileSync(join(cwd, "history.sql"), "utf8"));

  await using server = await startTestServer({ clock: "manual" });
  await using client = server.client();
  let responsesToLose = 0;
  const history = await openHistory(client, {
    async query(text, values) {
      const result = await pool.query(text, values);
      if (responsesToLose === 0) return result;
      responsesToLose -= 1;
      throw new Error("the connection was lost");
    },
  });
  const reports = await client.queue<string>("reports");
  const ran: string[] = [];
  const onError = (): void => undefined;
  history.record({ onError });
  history.work(
    reports,
    ({ data, postpone }) => {
      ran.push(data);
      if (data === "broken") throw new Error("no \0 template");
      if (data === "early") postpone(3_600_000);
      return `${data}.pdf`;
    },
    { attempts: 2, onError },
  );

  async function run(id: string, data: string): Promise<unknown[]> {
    await reports.add(data, { id });
    await server.advance(10_000);
    const rows = await history.find(reports, id);
    return rows.map(({ state, attempts, details }) => [state, attempts, details]);
  }

  await t.test("each run of an id has a row with its result, latest first", async () => {
    await run("sales", "march");
    assert.deepEqual(await run("sales", "april"), [
      ["finished", 1, { data: "april", result: "april.pdf" }],
      ["finished", 1, { data: "march", result: "march.pdf" }],
    ]);
  });

  await t.test("a dead job has one row with its error, and a postponed one has none", async () => {
    const details = { data: "broken", error: "no \0 template" };
    assert.deepEqual(await run("costs", "broken"), [["dead", 2, details]]);
    assert.deepEqual(await run("taxes", "early"), []);
    assert.ok(ran.includes("early"));
  });

  await t.test("a failure of the database repeats neither the job nor its row", async () => {
    responsesToLose = 2;
    assert.equal((await run("wages", "may")).length, 1);
    assert.equal(responsesToLose, 0);
    assert.equal(ran.filter((data) => data === "may").length, 1);
  });
}
