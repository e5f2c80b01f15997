/** The packed file with the Node of this process, without a shell or any other program of Linux. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";

import {
  FREE_PORT_VARIABLES,
  freePorts,
  makeFolder,
  runProgram,
  startProgram,
} from "../support/program.ts";
import { until } from "../support/until.ts";
import { makeProject, PROJECT_VARIABLE, run, runPrograms, useCommandLine } from "./project.ts";
import { useLibraries } from "./use-libraries.ts";

const NODE = process.execPath;
const MAIN = "node_modules/proglog/dist/cli/main.js";

const TEST_SERVERS = `
import assert from "node:assert/strict";
import { startTestServer } from "proglog/testing";

for (const replicas of [1, 3]) {
  const server = await startTestServer({ replicas, topics: ["jobs"] });
  await server.client().produce({ value: "before the reset" });
  await server.reset();
  assert.equal((await server.client().produce({ value: "first" })).offset, 0);
  const jobs = server.client().topic("jobs");
  await jobs.produce({ value: "later" }, { delayMs: 3_600_000 });
  if (replicas > 1) await server.failover();
  await server.advance(3_600_000);
  assert.equal((await jobs.read(0)).text(), "later");
  await server.close();
}`;

/** Segments are large enough for threads to rewrite and upload them. */
const SMALL_DISK = "--segment-bytes 400000 --local-bytes 4000000 --archive-interval 100ms".split(
  " ",
);
const SECRET = "s3cr3t";
const LINES = Array.from({ length: 600 }, (_, n) => `${n}`.padEnd(10_000, ".") + "\n");

/** The files below a folder that have a text. They can be deleted meanwhile. */
function hasText(folder: string, text: string): boolean {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).some((name) => {
    try {
      return readFileSync(join(folder, name)).includes(text);
    } catch {
      return false;
    }
  });
}

async function useStorage(t: TestContext, project: string): Promise<void> {
  // Names as users of Windows and macOS have them.
  const cwd = makeFolder(t);
  const data = join(cwd, "José's data");
  const archive = join(cwd, "An Archive");
  const segments = join(data, "logs", "default");
  const main = join(project, MAIN);
  const start = (dataDir: string, ...flags: string[]) =>
    startProgram(t, NODE, [main, "agent", ...flags], { cwd, env: freePorts(dataDir) });
  let server = await start(data, "--archive", archive, ...SMALL_DISK);
  const proglog = (args: string[], input = ""): string =>
    runProgram(NODE, [main, ...args], { cwd, input, env: { PROGLOG_ADDRESS: server.grpc } });
  const consumed = (): Promise<string> =>
    run(cwd, [NODE, main, "consume", "--from", "1", "--timeout", "60"], {
      PROGLOG_ADDRESS: server.grpc,
    });

  await assert.rejects(start(data), new RegExp(`is in use by process ${server.pid}`));

  proglog(["produce"], [`${SECRET}\n`, ...LINES.slice(0, 100)].join(""));
  assert.ok(hasText(segments, SECRET));
  proglog(["cluster", "erase", "0"]);
  await until(() => !hasText(segments, SECRET), server.stderr);

  proglog(["produce"], LINES.slice(100).join(""));
  await until(() => !existsSync(join(segments, `${"1".padStart(20, "0")}.log`)), server.stderr);
  assert.doesNotMatch(server.stderr(), /failed/);
  await server.end("SIGKILL");
  server = await start(data, "--archive", archive, ...SMALL_DISK);
  assert.ok((await consumed()) === LINES.join(""), "cold and local records survive a kill");

  proglog(["backup", "backup.tar"]);
  assert.equal(await server.end("SIGINT"), 0, server.stderr());
  proglog(["restore", "backup.tar", "--data-dir", "restored"]);
  server = await start("restored");
  assert.ok((await consumed()) === LINES.join(""), "the backup has all records");
  const signal = process.platform === "win32" ? "SIGBREAK" : "SIGTERM";
  assert.equal(await server.end(signal), 0, server.stderr());
}

test("the packed file", async (t) => {
  const cwd = process.env[PROJECT_VARIABLE] ?? (await makeProject(t));

  await t.test("runs the programs of the manual, each import, and the command line", async (t) => {
    const dataDir = await runPrograms(t, cwd, (file) => [NODE, file]);
    await useCommandLine(t, cwd, [NODE], dataDir);
  });

  await t.test("has test servers that reset, skip time and fail over", async () => {
    writeFileSync(join(cwd, "test-servers.mjs"), TEST_SERVERS);
    await run(cwd, [NODE, "test-servers.mjs"]);
  });

  await t.test(
    "runs dev --temporary with three servers, and deletes their data at the end",
    async (t) => {
      const env = FREE_PORT_VARIABLES;
      const dev = await startProgram(t, NODE, [MAIN, "dev", "--temporary", "--replicas", "3"], {
        cwd,
        env,
      });
      runProgram(NODE, [MAIN, "smoke", "--address", dev.grpc], { cwd });
      const [, data = "none"] = /the data in (.+) will be deleted/.exec(dev.stderr()) ?? [];
      assert.ok(existsSync(data), dev.stderr());
      assert.equal(await dev.end("SIGINT"), 0, dev.stderr());
      assert.ok(!existsSync(data));
    },
  );

  await t.test("has TLS, permissions, metrics and traces", (t) =>
    useLibraries(t, cwd, { launcher: [NODE] }),
  );

  await t.test(
    "locks its directory, erases, archives, survives a kill, and restores a backup",
    (t) => useStorage(t, cwd),
  );
});
