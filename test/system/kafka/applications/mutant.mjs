/**
 * A user's test that nothing is produced, against an application with one bug. `mutations.ts` passes the options, and
 * reads the outcome from the last line. With `addresses`, this program is the application's child process.
 */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import * as applications from "./applications.mjs";
import { loaderIn } from "./load.mjs";

const options = JSON.parse(process.argv[2]);
const { client, settings, folder, testing, mutation, timeoutMs } = options;
const load = loaderIn(folder);

const HANDLERS = {
  throws: (order) => order.customer.name,
  "parses bad JSON": (order) => JSON.parse(order),
  rejects: () => delay(5).then(() => Promise.reject(new Error("the database is down"))),
  "fails an assertion": (order) => assert.equal(order, "paid", "the order is not paid"),
  hangs: () => new Promise(() => {}),
  pauses: (_, pause) => pause(),
  "crashes on its second record": (order) => order === "free 1" && order.customer.name,
  "dies in a child process": () => process.kill(process.pid, "SIGKILL"),
};
const TOPICS = { "misspells its topic": "ordres", "subscribes to another topic": "refunds" };

let calls = 0;
async function handle(order, pause) {
  calls += 1;
  await HANDLERS[mutation]?.(order, pause);
  return [];
}

function start(addresses) {
  const topic = TOPICS[mutation] ?? "orders";
  return applications[client]({ load, ...addresses, settings, topic, handle });
}

async function testNothingIsProduced(server) {
  const addresses = { brokers: [server.kafka], address: server.address };
  if (mutation === "dies in a child process") {
    const child = fork(import.meta.filename, [JSON.stringify({ ...options, addresses })]);
    process.on("exit", () => child.kill("SIGKILL"));
  } else {
    await start(addresses);
  }
  // NestJS appends a suffix to the group id.
  const groups = [client === "nest" ? "billing-server" : "billing"];
  await server.idle({ groups: mutation in TOPICS ? [] : groups, timeoutMs: 60_000 });
  await server.clear();
  const orders = server.client().topic("orders");
  for (const value of ["free 0", "free 1"]) await orders.produce({ key: "ada", value });
  await server.idle({ timeoutMs });
  assert.deepEqual(await server.records("invoices"), []);
}

// Like an application that only logs the failure of its loop, so that the test server has to notice it.
process.on("unhandledRejection", (error) => process.stderr.write(`${String(error)}\n`));

if (options.addresses === undefined) {
  const { startTestServer } = await load(testing);
  const topics = ["orders", "invoices", "refunds"];
  const server = await startTestServer({ failOnError: true, topics });
  const failure = await testNothingIsProduced(server).catch((error) => error.stack);
  await server.close();
  // A broken application cannot be stopped gracefully.
  process.stdout.write(`\n${JSON.stringify({ failure, calls })}\n`, () => process.exit());
} else {
  await start(options.addresses);
}
