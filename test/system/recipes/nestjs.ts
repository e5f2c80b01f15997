/** The code of docs/recipes/nestjs.md: its test in Vitest, and its application as a process. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";

import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { cleanEnvironment, runProgram } from "../../support/program.ts";
import { root } from "../../support/root.ts";
import { until } from "../../support/until.ts";
import { makeProject } from "./project.ts";

const TSCONFIG = {
  compilerOptions: {
    target: "ES2023",
    module: "NodeNext",
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    isolatedModules: true,
    strict: true,
    skipLibCheck: true,
    rootDir: "src",
    outDir: "dist",
    types: ["node"],
    typeRoots: [join(root, "node_modules", "@types")],
  },
  include: ["src"],
};

/**
 * Keeps the handler of "a book" running until a while after SIGTERM. `Invoices` closes as a pool of connections would,
 * so the order is billed only if the module waits for its worker before that.
 */
const SLOW_MAIN = `
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Invoices } from "./dist/billing.module.js";

let isClosed = false;
Invoices.prototype.onApplicationShutdown = () => void (isClosed = true);
const { create } = Invoices.prototype;
Invoices.prototype.create = async (order) => {
  if (order !== "a book") return create(order);
  const signalled = once(process, "SIGTERM");
  console.log("handling");
  await signalled;
  await sleep(200);
  if (!isClosed) await create(order);
};
await import("./dist/main.js");
console.log("started");
`;

export async function checkNestjs(t: TestContext): Promise<void> {
  const cwd = await makeProject(t, "nestjs.md");
  writeFileSync(join(cwd, "tsconfig.json"), JSON.stringify(TSCONFIG));
  writeFileSync(join(cwd, "slow-main.js"), SLOW_MAIN);
  const tsc = join(root, "node_modules", "typescript-native", "bin", "tsc");
  runProgram(process.execPath, [tsc, "-p", "."], { cwd });

  await t.test("the test of the page passes", () => {
    const vitest = ["node_modules/vitest/vitest.mjs", "run", "--dir=src", "--testTimeout=60000"];
    const output = runProgram(process.execPath, vitest, { cwd, env: { NO_COLOR: "1" } });
    assert.match(output, /Tests +1 passed/);
  });

  await using server = await startTestServer();
  const client = server.client();
  const orders = await client.queue<string>("orders");

  function startApplication() {
    const env = cleanEnvironment({ PROGLOG_ADDRESS: server.address });
    const child = spawn(process.execPath, ["slow-main.js"], { cwd, env, timeout: 120_000 });
    t.after(() => child.kill("SIGKILL"));
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (output += text));
    }
    const says = (text: string): Promise<void> =>
      until(
        () => output.includes(text),
        () => `no "${text}" in: ${output}`,
      );
    return { child, says, ended: once(child, "close"), output: () => output };
  }

  await t.test("SIGTERM waits for the running handler, and stores its result", async () => {
    const { child, says, ended, output } = startApplication();
    await says("started");
    const { id } = await orders.add("a book");
    await says("handling");
    child.kill("SIGTERM");
    // NestJS sends itself the signal again after its hooks.
    assert.deepEqual(await ended, [null, "SIGTERM"]);
    assert.match(output(), /billed a book/);
    assert.equal((await orders.get(id))?.state, "finished");
  });

  await t.test("an error that waiting cannot solve ends the process", async () => {
    const { says, ended, output } = startApplication();
    await orders.add("a pen");
    await says("billed a pen");
    await client.deleteTopic("orders");
    assert.deepEqual(await ended, [1, null]);
    assert.match(output(), /was deleted/);
  });
}
