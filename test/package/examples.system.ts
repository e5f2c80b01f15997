/** The projects in examples/, with proglog installed from its packed file. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { test, type TestContext } from "node:test";

import { findFiles } from "../repository/snippets.ts";
import { pack } from "../support/package.ts";
import { NEEDS_POSTGRES } from "../support/postgres.ts";
import {
  cleanEnvironment,
  freePorts,
  makeFolder,
  runProgram,
  startProgram,
} from "../support/program.ts";
import { root } from "../support/root.ts";

function install(t: TestContext, example: string): string {
  const folder = makeFolder(t);
  const cwd = join(folder, example);
  const filter = (path: string): boolean => basename(path) !== "node_modules";
  cpSync(join(root, "examples", example), cwd, { recursive: true, filter });
  runProgram("npm", ["install", pack(folder), "--no-audit", "--no-fund"], { cwd });
  return cwd;
}

function startScript(t: TestContext, file: string, cwd: string, env: Record<string, string>) {
  const child = spawn(process.execPath, [file], { cwd, env: cleanEnvironment(env) });
  t.after(() => child.kill("SIGKILL"));
  child.stderr.resume();
  return { child, ended: once(child, "exit") };
}

test("the tutorial shows the files of examples/orders", () => {
  const files = findFiles(readFileSync(join(root, "docs", "tutorial.md"), "utf8"));
  assert.ok(files.size >= 6);
  for (const [name, text] of files) {
    assert.equal(text.trim(), readFileSync(join(root, "examples", "orders", name), "utf8").trim());
  }
});

test("examples/orders passes its tests, and behaves as the tutorial says", async (t) => {
  const cwd = install(t, "orders");
  runProgram("npm", ["test"], { cwd });

  const ports = freePorts(join(cwd, "data"));
  const server = await startProgram(t, "npx", ["proglog", "dev"], { cwd, env: ports });
  const env = { PROGLOG_ADDRESS: server.grpc, PORT: "0" };
  const shop = startScript(t, "shop.mjs", cwd, env);
  const [url] = (await once(createInterface(shop.child.stdout), "line")) as [string];
  const workers = [1, 2].map(() => startScript(t, "worker.mjs", cwd, env));
  assert.match(await (await fetch(url)).text(), /EventSource/);

  for (const [id, customer, cents] of [
    ["o2", "ada", "twelve"],
    ["o3", "ada", 300],
    ["o4", "grace", 450],
  ]) {
    const body = JSON.stringify({ id, customer, cents });
    assert.equal((await fetch(`${url}/orders`, { method: "POST", body })).status, 202);
  }
  const { body } = await fetch(`${url}/invoices`);
  assert.ok(body !== null);
  let events = "";
  for await (const text of body.pipeThrough(new TextDecoderStream())) {
    events += text;
    if (events.includes("ada")) break;
  }
  assert.deepEqual(events.match(/(?<=^data: ).*/gm), [
    '{"customer":"grace","cents":450}',
    '{"customer":"ada","cents":300}',
  ]);

  const proglog = (...args: string[]): string =>
    runProgram("npx", ["proglog", ...args], { cwd, env });
  assert.equal(proglog("consume", "--topic", "orders.billing.dead"), '{"cents":"twelve"}\n');
  assert.match(proglog("group", "describe", "billing"), /orders\.billing\.dead/);
  assert.equal(await (await fetch(`${url}/orders?id=o2`)).text(), "dead\n");
  proglog("job", "retry", "billing", "--topic", "orders", "--job-id", "o2");
  assert.notEqual(await (await fetch(`${url}/orders?id=o2`)).text(), "dead\n");
  for (const { child, ended } of workers) {
    child.kill("SIGINT");
    assert.deepEqual(await ended, [0, null]);
  }
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
});

test("examples/webhooks passes its tests", (t) => {
  runProgram("npm", ["test"], { cwd: install(t, "webhooks") });
});

test("examples/exports passes its tests, and finishes an export despite a repeated SIGTERM", async (t) => {
  const cwd = install(t, "exports");
  runProgram("npm", ["test"], { cwd });

  const ports = freePorts(join(cwd, "data"));
  const server = await startProgram(t, "npx", ["proglog", "dev"], { cwd, env: ports });
  const env = { PROGLOG_ADDRESS: server.grpc, PORT: "0" };
  const { child, ended } = startScript(t, "main.mjs", cwd, env);
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  async function lineWith(prefix: string): Promise<string> {
    for (let line = await lines.next(); line.done !== true; line = await lines.next()) {
      if (line.value.startsWith(prefix)) return line.value;
    }
    assert.fail(`the program has exited without printing "${prefix}"`);
  }

  const url = await lineWith("http:");
  assert.match(await (await fetch(url)).text(), /Cancel/);
  // An open event stream must not keep the program alive.
  const events = await fetch(`${url}events`);
  assert.equal((await fetch(`${url}exports/orders`, { method: "POST" })).status, 202);
  await lineWith("exporting");
  for (let count = 0; count < 2; count++) {
    child.kill("SIGTERM");
    await lineWith("finishing");
  }
  assert.deepEqual(await ended, [0, null]);
  assert.equal(events.status, 200);
  const outcomes = ["proglog", "consume", "--topic", "exports.exports-workers.outcomes"];
  assert.match(runProgram("npx", outcomes, { cwd, env }), /acme\/orders\.csv/);
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
});

test("examples/job-queue passes its tests", (t) => {
  runProgram("npm", ["test"], { cwd: install(t, "job-queue") });
});

test("examples/exactly-once passes its tests", NEEDS_POSTGRES, (t) => {
  runProgram("npm", ["test"], { cwd: install(t, "exactly-once") });
});
