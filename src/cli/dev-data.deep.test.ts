/** `proglog dev` in a user's project. Each server is a process, because the default directory depends on its cwd. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { makeFolder, type Program, startProgram } from "../../test/support/program.ts";
import { CLI, FREE_PORTS, runCli } from "../../test/support/server.ts";
import { connect } from "#clients/node";

const DAY_MS = 86_400_000;
const ALTERNATIVES = "To use another directory, add --temporary or --data-dir";

function startDev(t: TestContext, cwd: string, ...flags: readonly string[]): Promise<Program> {
  return startProgram(t, process.execPath, [...CLI, "dev", ...flags], { cwd, env: FREE_PORTS });
}

for (const replicas of ["1", "3"]) {
  test(`--replicas ${replicas} keeps a job across a restart on other ports, and out of git`, async (t) => {
    const project = makeFolder(t);
    const first = await startDev(t, project, "--replicas", replicas);
    {
      await using client = connect(first.grpc);
      const mail = await client.queue("mail");
      await mail.add({ text: "your trial ends" }, { id: "reminder", delayMs: DAY_MS });
    }
    assert.equal(await first.end("SIGINT"), 0);

    const second = await startDev(t, project, "--replicas", replicas);
    {
      await using client = connect(second.grpc);
      const mail = await client.queue("mail");
      assert.equal((await mail.get("reminder"))?.state, "delayed");
      await mail.add({ text: "welcome back" });
    }
    assert.equal(await second.end("SIGINT"), 0);

    assert.deepEqual(readdirSync(project), ["proglog-data"]);
    const git = (...args: string[]): string =>
      execFileSync("git", args, { cwd: project, encoding: "utf8" });
    git("init", "--quiet");
    assert.equal(git("status", "--porcelain"), "");
  });
}

test("a second server in the same folder needs another directory", async (t) => {
  const project = makeFolder(t);
  const first = await startDev(t, project);
  await assert.rejects(startDev(t, project), {
    message: new RegExp(`proglog-data is in use by process ${first.pid}\\. ${ALTERNATIVES}`),
  });
  const second = await startDev(t, project, "--temporary");
  assert.deepEqual([await second.end("SIGINT"), await first.end("SIGINT")], [0, 0]);
  assert.ok(existsSync(join(project, "proglog-data", "meta.json")));
});

test("a file named proglog-data is an error that names the alternatives", async (t) => {
  const project = makeFolder(t);
  writeFileSync(join(project, "proglog-data"), "");
  await assert.rejects(startDev(t, project), { message: new RegExp(ALTERNATIVES) });
});

const ignoresModes = process.platform === "win32" || process.geteuid?.() === 0;

test("a read-only folder needs another directory", { skip: ignoresModes }, async (t) => {
  const project = makeFolder(t);
  chmodSync(project, 0o500);
  await assert.rejects(startDev(t, project), {
    message: new RegExp(`proglog-data cannot be used: .*${ALTERNATIVES}`),
  });
  assert.equal(await (await startDev(t, project, "--temporary")).end("SIGINT"), 0);
});

test("--temporary leaves nothing in the folder, and conflicts with --data-dir", async (t) => {
  const project = makeFolder(t);
  assert.equal(await (await startDev(t, project, "--temporary")).end("SIGINT"), 0);
  assert.deepEqual(readdirSync(project), []);
  const { stderr } = await runCli(["dev", "--temporary", "--data-dir", project]);
  assert.match(stderr, /--temporary.*--data-dir/);
});

test("--replicas is rejected if it is no majority of the stored cluster", async (t) => {
  const dataDir = makeFolder(t);
  for (const name of ["dev-1", "dev-2", "dev-3", "dev-4"]) {
    mkdirSync(join(dataDir, name));
    writeFileSync(join(dataDir, name, "meta.json"), "");
  }
  const args = ["dev", "--replicas", "2", "--data-dir", dataDir];
  const { code, stderr } = await runCli(args, { env: FREE_PORTS });
  assert.equal(code, 78);
  assert.match(stderr, /2 cannot elect a leader: set --replicas 4/);
});
