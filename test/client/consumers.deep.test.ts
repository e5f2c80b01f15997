/** Consumers in real time: a handler that blocks, a restart, and the life of the process. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { connect } from "../../src/clients/node/index.ts";
import { makeFolder } from "../support/program.ts";
import { root } from "../support/root.ts";
import { startServer } from "../support/server.ts";

/** Handles three records, each of which blocks the event loop for longer than its lease. */
const BLOCKING = `
import { connect } from "./src/clients/node/index.ts";
const consumer = connect(process.argv[1]).topic("orders").consumer("g", { leaseMs: 1000, onError() {} });
let count = 0;
consumer.run((record) => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);
  console.log(record.text());
  if (++count === 3) return consumer.close();
});
`;

test("handlers that block are not repeated, and the process ends with its consumer", async (t) => {
  const { rpcAddress } = await startServer(t);
  await using client = connect(rpcAddress);
  const orders = client.topic("orders", { create: true });
  for (const value of ["1", "2", "3"]) await orders.produce({ key: "a", value });
  const args = ["--import", "tsx", "--input-type=module", "-e", BLOCKING, rpcAddress];
  const options = { cwd: root, signal: t.signal };
  const { stdout } = await promisify(execFile)(process.execPath, args, options);
  assert.equal(stdout, "1\n2\n3\n");
  await orders.consumer("g", { follow: false }).run((record) => record.reject("repeated"));
  await assert.rejects(client.describeTopic("orders.g.dead"), { code: "UNKNOWN_LOG" });
});

test("a result that a restart of the server has delayed still counts", async (t) => {
  const dataDir = makeFolder(t);
  const first = await startServer(t, { dataDir });
  const rpcPort = Number(first.rpcAddress.split(":").at(-1));
  await using client = connect(first.rpcAddress);
  const orders = client.topic("orders", { create: true });
  for (const value of ["1", "2"]) await orders.produce({ key: "a", value });
  const seen: string[] = [];
  let restarted: ReturnType<typeof startServer> | undefined;
  await orders.consumer("g", { follow: false, onError: () => undefined }).run(async (record) => {
    if (seen.push(record.text()) > 1) return;
    await first.close();
    restarted = startServer(t, { dataDir, rpcPort });
  });
  await (await restarted)?.close();
  assert.deepEqual(seen, ["1", "2"]);
});
