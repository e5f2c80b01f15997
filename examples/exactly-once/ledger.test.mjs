import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { startTestServer } from "proglog/testing";
import { book, SCHEMA } from "./ledger.mjs";
import { startPostgres } from "./postgres.mjs";

const WORKER = fileURLToPath(new URL("worker.mjs", import.meta.url));
const ACCOUNTS = 100;
const PAYMENTS = 1_000;

async function start(t, clock = "manual") {
  const postgres = await startPostgres();
  const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: database } = postgres.env;
  const pool = new pg.Pool({ host, port, user, database });
  // The pool does not wait until its connections are closed, so PostgreSQL may end one first.
  pool.on("error", () => {});
  t.after(() => pool.end().finally(postgres.close));
  const server = await startTestServer({
    clock,
    failOnError: true,
    topics: [{ name: "payments", partitions: 3 }],
  });
  t.after(() => server.close());
  return {
    pool,
    payments: server.client().topic("payments", { partition: "all" }),
    env: { ...postgres.env, PROGLOG_ADDRESS: server.address },
  };
}

async function balancesOf(pool) {
  const { rows } = await pool.query("select account, cents::integer from balances");
  return Object.fromEntries(rows.map(({ account, cents }) => [account, cents]));
}

test("books a payment once, also if two workers have it at the same time", async (t) => {
  const { pool, payments } = await start(t);
  await pool.query(SCHEMA);
  await payments.produce({ key: "ada", value: '{"id":"a","cents":5}' });
  for await (const payment of payments.records()) {
    const booked = await Promise.all([book(pool, payment), book(pool, payment)]);
    assert.deepEqual(booked.sort(), [false, true]);
  }
  assert.deepEqual(await balancesOf(pool), { ada: 5 });
});

test("the id identifies a payment, even if a restored log reuses offsets", async (t) => {
  const { pool, payments } = await start(t);
  await pool.query(SCHEMA);
  const restored = await startTestServer({
    clock: "manual",
    failOnError: true,
    topics: [{ name: "payments", partitions: 3 }],
  });
  t.after(() => restored.close());
  async function pay(topic, ids) {
    for (const id of ids) {
      await topic.produce({ key: "ada", value: JSON.stringify({ id, cents: 5 }) });
    }
    const booked = [];
    for await (const payment of topic.records()) booked.push(await book(pool, payment));
    return booked;
  }
  assert.deepEqual(await pay(payments, ["kept", "lost"]), [true, true]);
  const again = restored.client().topic("payments", { partition: "all" });
  assert.deepEqual(await pay(again, ["kept", "new", "lost"]), [false, true, false]);
  await assert.rejects(pay(again, [undefined]), /needs a unique string/);
  assert.deepEqual(await balancesOf(pool), { ada: 15 });
});

test("balances are exact although workers are killed", async (t) => {
  // A payment whose lease keeps expiring is retried after a delay, so the clock has to run.
  const { pool, payments, env } = await start(t, "real");
  const expected = {};
  const producer = payments.producer();
  for (let cents = 1; cents <= PAYMENTS; cents++) {
    const key = `account-${cents % ACCOUNTS}`;
    expected[key] = (expected[key] ?? 0) + cents;
    await producer.send({ key, value: JSON.stringify({ id: crypto.randomUUID(), cents }) });
  }
  await producer.close();

  const lines = [];
  async function runWorker(until, signal) {
    const stdio = ["ignore", "pipe", "inherit"];
    const worker = spawn(process.execPath, [WORKER], { env, stdio, signal: t.signal });
    const ended = once(worker, "close");
    for await (const line of createInterface(worker.stdout)) {
      lines.push(line);
      if (!worker.killed && (await until())) worker.kill(signal);
    }
    return ended;
  }

  // A worker prints a line after the transaction, and before the log has the result.
  for (const count of [100, 300, 500]) await runWorker(() => lines.length >= count, "SIGKILL");
  const total = (balances) => Object.values(balances).reduce((sum, cents) => sum + cents, 0);
  const isComplete = async () => total(await balancesOf(pool)) >= total(expected);
  assert.deepEqual(await runWorker(isComplete, "SIGTERM"), [0, null]);

  assert.deepEqual(await balancesOf(pool), expected);
  t.diagnostic(`repeated: ${lines.filter((line) => line.startsWith("skipped")).length}`);
});
