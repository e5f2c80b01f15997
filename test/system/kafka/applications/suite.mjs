/**
 * The test suite of a user, with the built package: an application starts once, and each test begins with `clear()`.
 * The tests then run again with a broken handler. `run.ts` passes the options, and reads the last line.
 */
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import * as applications from "./applications.mjs";
import { loaderIn } from "./load.mjs";

const { client, settings, folder, testing, tests, movesTime } = JSON.parse(process.argv[2]);
const DAY_MS = 86_400_000;
const PATIENT = { timeoutMs: 60_000 };
const load = loaderIn(folder);

let isBroken = false;
/** Free orders get no invoice. The broken handler has it the other way round. */
async function handle(order) {
  // Stands for a database call, during which the broker sees no request.
  await delay(5);
  return order.startsWith("free") === isBroken ? [`invoice for ${order}`] : [];
}

const { startTestServer } = await load(testing);
const topics = [{ name: "orders", partitions: 3 }, "invoices"];
const server = await startTestServer({ failOnError: true, fakeDate: movesTime, topics });
const orders = server.client({ partition: "all" }).topic("orders");
const service = { load, brokers: [server.kafka], address: server.address, topic: "orders" };
const stop = await applications[client]({ ...service, settings, handle });
await server.idle(PATIENT);

async function countPassed() {
  let passed = 0;
  for (let test = 0; test < tests; test++) {
    await server.clear();
    if (movesTime) await server.advance(10 * DAY_MS, PATIENT);
    const isFree = test % 4 === 3;
    const value = `${isFree ? "free" : "paid"} order ${test}`;
    await orders.produce({ value });
    await server.idle(PATIENT);
    const invoices = (await server.records("invoices")).map((record) => record.text());
    if (isDeepStrictEqual(invoices, isFree ? [] : [`invoice for ${value}`])) passed += 1;
  }
  return passed;
}

const startMs = performance.now();
const passed = await countPassed();
const testMs = (performance.now() - startMs) / tests;
isBroken = true;
const passedWhenBroken = await countPassed();
await stop();
await server.close();
process.stdout.write(`${JSON.stringify({ passed, passedWhenBroken, testMs })}\n`);
