/** Servers in separate processes with broken output, paused terminals and unusual signals. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { cleanEnvironment, freePorts, makeFolder } from "../../test/support/program.ts";
import { commandExists, skipUnless } from "../../test/support/require.ts";
import { CLI } from "../../test/support/server.ts";
import { freePort } from "../../test/system/support/ports.ts";
import { connect } from "#clients/node";
import { startTestServer } from "#clients/test-server";

const READY = / ready: http (\S+), grpc (\S+), .* pid (\d+)/;
const hasTerminals = skipUnless(commandExists("script"), "the program script");

interface Server {
  readonly http: string;
  readonly grpc: string;
  readonly pid: number;
}

interface Started {
  readonly stdout: Readable;
  readonly stderr: Readable;
  /** The exit code, or the signal that ended the process. */
  readonly ended: Promise<number | NodeJS.Signals>;
}

/** Starts an agent that logs each call. `wrap` is a program that runs the command after it. */
function start(
  t: TestContext,
  wrap: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Started {
  // Before the folder is removed, which would fail while the server writes to it.
  t.after(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  const variables = {
    ...freePorts(join(makeFolder(t), "data")),
    PROGLOG_ACCESS_LOG: "all",
    ...env,
  };
  const command = [...wrap, process.execPath, ...CLI, "agent"];
  const child = spawn(command[0] ?? "", command.slice(1), { env: cleanEnvironment(variables) });
  const ended = once(child, "exit").then(([code, signal]) => (code ?? signal) as number);
  return { stdout: child.stdout, stderr: child.stderr, ended };
}

/** Starts an agent on a new terminal, whose output is `stdout`. */
function startOnTerminal(t: TestContext): Started {
  return start(t, ["sh", "-c", 'exec script -qefc "$(printf "%s " "$@")" /dev/null', "sh"]);
}

/** Reads `output` until it matches, then pauses it. */
function untilSays(output: Readable, pattern: RegExp): Promise<RegExpExecArray> {
  return new Promise((resolve, reject) => {
    let text = "";
    const read = (chunk: Buffer): void => {
      text += chunk.toString();
      const found = pattern.exec(text);
      if (found === null) return;
      output.off("data", read).pause();
      resolve(found);
    };
    output.on("data", read).resume();
    output.once("end", () =>
      reject(new Error(`it ended without saying ${pattern.source}: ${text}`)),
    );
  });
}

async function ready(output: Readable): Promise<Server> {
  const [, address = "", grpc = "", pid] = await untilSays(output, READY);
  return { http: `http://${address}`, grpc, pid: Number(pid) };
}

/** Makes the server log half a megabyte, which is more than the buffers of a pipe or a terminal and of Node hold. */
async function fillLog({ grpc }: Server): Promise<void> {
  await using client = connect(grpc);
  await Promise.all(Array.from({ length: 2_000 }, () => client.offsets()));
}

describe("a server continues if standard error", () => {
  const hasFullDevice = skipUnless(existsSync("/dev/full"), "the device /dev/full");
  test("is a file on a full disk", hasFullDevice, async (t) => {
    const address = `127.0.0.1:${await freePort()}`;
    const env = { PROGLOG_RPC_PORT: address.split(":")[1] ?? "" };
    const { ended } = start(t, ["sh", "-c", 'exec "$@" 2>/dev/full', "sh"], env);
    const retry = { attemptsMax: 600, delayMsMin: 50, delayMsMax: 50 };
    await using client = connect(address, { retry, timeoutMs: 30_000 });
    const offsets = client.offsets();
    await Promise.race([offsets, ended.then((how) => assert.fail(`it ended: ${how}`))]);
    assert.equal((await offsets).next, 0);
  });

  test("has no reader for some time, and then logs again", async (t) => {
    const pipe = join(makeFolder(t), "pipe");
    execFileSync("mkfifo", [pipe]);
    const { ended } = start(t, ["sh", "-c", `exec "$@" 2>'${pipe}'`, "sh"]);
    const first = spawn("cat", [pipe]);
    const server = await ready(first.stdout);
    first.kill();
    await once(first, "exit");
    await fillLog(server);
    const metrics = await (await fetch(`${server.http}/metrics`)).text();
    assert.match(metrics, /^proglog_log_lines_dropped_total [1-9]/m);
    const second = spawn("cat", [pipe]);
    t.after(() => second.kill());
    // The server can write as soon as `cat` has opened the pipe, which the test cannot see.
    const logged = untilSays(second.stdout, /"event":"http.call"/).then(() => true);
    let isLogged = false;
    for (let calls = 0; !isLogged && calls < 1_000; calls++) {
      await (await fetch(`${server.http}/healthz`)).text();
      isLogged = await Promise.race([logged, sleep(20, false)]);
    }
    assert.equal(isLogged, true);
    second.stdout.resume();
    process.kill(server.pid, "SIGTERM");
    assert.equal(await ended, 0);
  });

  test("is a pipe that is not read, and still ends on SIGTERM", async (t) => {
    const { stderr, ended } = start(t, []);
    const server = await ready(stderr);
    await fillLog(server);
    process.kill(server.pid, "SIGTERM");
    assert.equal(await ended, 0);
  });

  test("is a paused terminal", hasTerminals, async (t) => {
    const { stdout, ended } = startOnTerminal(t);
    const server = await ready(stdout);
    await fillLog(server);
    // The terminal's program ends after the server, whose folder can then be removed.
    process.kill(server.pid, "SIGKILL");
    stdout.resume();
    await ended;
  });
});

describe("SIGHUP", () => {
  test("does not end a server that was started with nohup", async (t) => {
    const { stderr, ended } = start(t, ["nohup"]);
    const { pid } = await ready(stderr);
    stderr.resume();
    process.kill(pid, "SIGHUP");
    process.kill(pid, "SIGTERM");
    assert.equal(await ended, 0);
  });

  test("shuts a server down in order if its terminal is closed", hasTerminals, async (t) => {
    const { stdout, ended } = startOnTerminal(t);
    const { pid } = await ready(stdout);
    process.kill(pid, "SIGHUP");
    await untilSays(stdout, /shutting down: /);
    stdout.resume();
    assert.equal(await ended, 0);
  });
});

test("SIGUSR1 does not open Node's debugger", async (t) => {
  const { stderr, ended } = start(t, []);
  const { http, pid } = await ready(stderr);
  process.kill(pid, "SIGUSR1");
  let said = "";
  stderr.on("data", (chunk: Buffer) => (said += chunk.toString()));
  for (let calls = 0; calls < 50; calls++) await (await fetch(`${http}/healthz`)).text();
  process.kill(pid, "SIGTERM");
  assert.equal(await ended, 0);
  assert.doesNotMatch(said, /Debugger/);
});

const onLinux = skipUnless(process.platform === "linux", "Linux");

test("`consume --follow | head -1` ends after the first record", onLinux, async (t) => {
  await using server = await startTestServer();
  await server.client().produce({ value: "one" });
  const command = '"$@" | head -1';
  const args = [process.execPath, ...CLI, "consume", "-f", "--address", server.address];
  const options = { env: cleanEnvironment(), detached: true };
  const child = spawn("sh", ["-c", command, "sh", ...args], options);
  t.after(() => {
    // The whole pipe, if it has not ended.
    if (child.exitCode === null && child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
  });
  let stdout = "";
  let stderr = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (stdout += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  const [code] = (await once(child, "close", {
    signal: AbortSignal.timeout(60_000),
  })) as [number];
  assert.deepEqual({ code, stdout, stderr }, { code: 0, stdout: "one\n", stderr: "" });
  assert.equal((await server.client().offsets()).next, 1, "no further record was needed");
});
