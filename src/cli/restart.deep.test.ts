/** Real servers, which restart in place unless they would lose something. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import type { ChildProcess, StdioOptions } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { keepsFreedMemory } from "#memory";
import { cleanEnvironment, freePorts, makeFolder } from "../../test/support/program.ts";
import { CLI } from "../../test/support/server.ts";

const LIMIT = "--memory-limit=256MiB";
const canRestart = "execve" in process && keepsFreedMemory();

interface Server {
  readonly child: ChildProcess;
  readonly stderr: string;
  readonly isRestarted: boolean;
}

/** Starts a command, and resolves when its server is ready. */
async function start(
  t: TestContext,
  [program = "", ...args]: readonly string[],
  stdio: StdioOptions = "pipe",
): Promise<Server> {
  // Before the folder is removed, which would fail while the server writes to it.
  t.after(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  const env = cleanEnvironment(freePorts(join(makeFolder(t), "data")));
  const child = spawn(program, args, { env, stdio });
  const ended = once(child, "exit");
  let stderr = "";
  await new Promise<void>((resolve, reject) => {
    child.stderr?.on("data", (chunk: Buffer) => {
      stderr += chunk.toString();
      if (/ ready: [^]*then: /.test(stderr)) resolve();
    });
    child.on("close", () => reject(new Error(stderr)));
  });
  assert.match(stderr, new RegExp(`pid ${child.pid}\n`));
  assert.doesNotMatch(stderr, /Warning|memory.misconfigured/);
  const isRestarted = !keepsFreedMemory(readFileSync(`/proc/${child.pid}/environ`, "utf8"));
  return { child, stderr, isRestarted };
}

function agent(...flags: readonly string[]): string[] {
  return [process.execPath, ...CLI, "agent", ...flags];
}

describe(
  "a restart for glibc's allocator",
  { skip: !canRestart && "needs glibc and execve" },
  () => {
    test("keeps the pid, Node's flags and the signals", async (t) => {
      const command = agent(LIMIT).toSpliced(1, 0, "--max-old-space-size=150");
      const { child, isRestarted } = await start(t, command);
      assert.ok(isRestarted);
      assert.equal(readFileSync(`/proc/${child.pid}/cmdline`, "utf8"), `${command.join("\0")}\0`);
      child.kill("SIGHUP");
      child.kill("SIGTERM");
      assert.deepEqual(await once(child, "exit"), [0, null]);
    });

    for (const input of ["/dev/stdin < <(echo console: true)", "<(echo console: true)"]) {
      test(`keeps the settings in ${input}`, async (t) => {
        const script = `exec "$@" --config-file ${input}`;
        const { stderr, isRestarted } = await start(t, [
          "bash",
          "-c",
          script,
          "-",
          ...agent(LIMIT),
        ]);
        assert.ok(isRestarted);
        assert.match(stderr, /console: http/);
      });
    }

    test("happens once, even if its variable is removed and a preloaded module prints", async (t) => {
      const preload = join(makeFolder(t), "preload.cjs");
      writeFileSync(
        preload,
        `if (require("node:worker_threads").isMainThread) console.error("preloaded");
        const { execve } = process;
        process.execve = (file, args, { MALLOC_MMAP_THRESHOLD_, ...env }) => execve(file, args, env);`,
      );
      const { stderr } = await start(t, agent(LIMIT).toSpliced(1, 0, "--require", preload));
      assert.equal(stderr.match(/^preloaded$/gm)?.length, 2);
    });

    test("is left out if Node's permission model forbids it", () => {
      const command = agent(LIMIT, "--help").toSpliced(0, 1, "--permission", "--allow-fs-read=*");
      assert.match(execFileSync(process.execPath, command, { encoding: "utf8" }), /memory-limit/);
    });

    test("is left out with 512 MiB", async (t) => {
      assert.ok(!(await start(t, agent("--memory-limit=512MiB"))).isRestarted);
    });

    test("is left out if it would close an inherited file", async (t) => {
      const file = join(makeFolder(t), "proglog.yaml");
      writeFileSync(file, "memory-limit: 256MiB");
      const descriptor = openSync(file, "r");
      t.after(() => closeSync(descriptor));
      const stdio = ["pipe", "pipe", "pipe", descriptor] as const;
      assert.ok(!(await start(t, agent("--config-file=/dev/fd/3"), [...stdio])).isRestarted);
    });

    test("is left out if it would close an IPC channel", async (t) => {
      const echo = "--import=data:text/javascript,process.on('message', (m) => process.send(m))";
      const command = agent(LIMIT).toSpliced(1, 0, echo);
      const { child, isRestarted } = await start(t, command, ["pipe", "pipe", "pipe", "ipc"]);
      assert.ok(!isRestarted);
      child.send("hello");
      assert.equal((await once(child, "message"))[0], "hello");
    });

    test("is left out in an application that imports the command line", async (t) => {
      const application = join(makeFolder(t), "application.mjs");
      writeFileSync(application, `await import(${JSON.stringify(CLI[0])});`);
      assert.ok(!(await start(t, [process.execPath, application, "agent", LIMIT])).isRestarted);
    });
  },
);
