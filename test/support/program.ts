import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { setPriority, tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";

import { root } from "./root.ts";

/** Long enough for a first start on a busy machine, including installation and compilation. */
const READY_MS_MAX = 240_000;
const END_MS_MAX = 30_000;

/**
 * On Windows, `process.kill` ends a process at once, whatever the signal. So a server gets this
 * module, which raises the signal that its standard input names.
 */
const SIGNALS_FROM_INPUT = `--import=data:text/javascript,${encodeURIComponent(
  `process.stdin.setEncoding("utf8").on("data", (name) => process.emit(name, name)).unref?.()`,
)}`;

/** The contents of the ready line. */
export interface Ready {
  readonly http: string | undefined;
  readonly grpc: string;
  readonly pid: number;
}

/** A server in its own process, possibly started by npm or a shell. */
export interface Program extends Ready {
  /** The exit code of the started process, which may be the server's parent. */
  readonly ended: Promise<number | NodeJS.Signals>;
  /** Signals the server itself, and waits for the started process. */
  readonly end: (signal: NodeJS.Signals) => Promise<number | NodeJS.Signals>;
  readonly stderr: () => string;
}

export interface StartOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Creates a folder that is deleted at the end of the test. */
export function makeFolder(t: TestContext): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-test-")));
  t.after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  return folder;
}

/**
 * This process's environment without variables of proglog and npm, and without the one that makes
 * `node:test` report to a parent.
 */
export function cleanEnvironment(more: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(
    ([name]) =>
      !/^(PROGLOG_(?!DEBUG_TELEMETRY)|npm_lifecycle_|npm_package_|NODE_TEST_CONTEXT$)/.test(name),
  );
  return { ...Object.fromEntries(kept), ...more };
}

export const FREE_PORT_VARIABLES: Readonly<Record<string, string>> = {
  PROGLOG_HTTP_PORT: "auto",
  PROGLOG_RPC_PORT: "0",
  PROGLOG_KAFKA_PORT: "auto",
  PROGLOG_BIND_ADDR: "127.0.0.1:0",
};

/** Variables with free ports and a data folder for a server. */
export function freePorts(dataDir: string): Record<string, string> {
  return { ...FREE_PORT_VARIABLES, PROGLOG_DATA_DIR: dataDir };
}

/** Starts a server, and resolves with the contents of its ready line. */
export async function startProgram(
  t: TestContext,
  command: string,
  args: readonly string[],
  options: StartOptions = {},
): Promise<Program> {
  const place = { cwd: options.cwd ?? root, env: cleanEnvironment(options.env) };
  const child =
    process.platform === "win32" && command === process.execPath
      ? spawn(command, [SIGNALS_FROM_INPUT, ...args], {
          ...place,
          stdio: ["pipe", "ignore", "pipe"],
        })
      : spawn(command, args, { ...place, stdio: ["ignore", "ignore", "pipe"] });
  const said = { text: "" };
  child.stderr.setEncoding("utf8").on("data", (text: string) => (said.text += text));
  const ended = new Promise<number | NodeJS.Signals>((resolve, reject) => {
    child.on("error", reject);
    child.on("close", (code, signal) => resolve(code ?? signal ?? "SIGKILL"));
  });
  const ready = await waitForReady(child, said, ended);
  t.after(() => {
    kill(ready.pid, "SIGKILL");
    child.kill("SIGKILL");
  });
  const end = async (signal: NodeJS.Signals): Promise<number | NodeJS.Signals> => {
    if (child.stdin === null || signal === "SIGKILL") kill(ready.pid, signal);
    else child.stdin.write(signal);
    return await within(END_MS_MAX, ended, () => `no end after ${signal}: ${said.text}`);
  };
  return { ...ready, ended, end, stderr: () => said.text };
}

/** Of several servers, it takes the first. */
const READY = /ready: (?:\d+ servers, )?(?:http ([^ ,]+)[^,]*, )?grpc ([^ ,]+).*pid (\d+)\n/;

async function waitForReady(
  child: ChildProcess,
  said: { readonly text: string },
  ended: Promise<unknown>,
): Promise<Ready> {
  const ready = new Promise<Ready>((resolve) => {
    child.stderr?.on("data", () => {
      const [, http, grpc = "", pid] = READY.exec(said.text) ?? [];
      if (pid !== undefined) resolve({ http, grpc, pid: Number(pid) });
    });
  });
  const early = ended.then((how) => {
    throw new Error(`ended (${String(how)}) before it was ready: ${said.text}`);
  });
  return await within(READY_MS_MAX, Promise.race([ready, early]), () => {
    child.kill("SIGKILL");
    return `not ready: ${said.text}`;
  });
}

async function within<T>(ms: number, work: Promise<T>, why: () => string): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(why())), ms);
  });
  try {
    return await Promise.race([work, late]);
  } finally {
    clearTimeout(timer);
  }
}

function kill(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has already ended.
  }
}

/**
 * Runs a program to its end, and returns its output. Throws with all output unless it exits with 0.
 */
export function runProgram(
  command: string,
  args: readonly string[],
  options: StartOptions & { readonly input?: string } = {},
): string {
  // On Windows, npm is a batch file, which Node starts only through a shell.
  const npm = process.env["npm_execpath"];
  if (process.platform === "win32" && command === "npm" && npm !== undefined) {
    return runProgram(process.execPath, [npm, ...args], options);
  }
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd: options.cwd ?? root,
    env: cleanEnvironment(options.env),
    encoding: "utf8",
    input: options.input ?? "",
  });
  if (status === 0) return stdout;
  const how = error?.message ?? `exit ${status ?? "by a signal"}`;
  throw new Error(`${command} ${args.join(" ")}: ${how}\n${stdout}${stderr}`);
}

/** Lets this process, and those that it starts from now on, run before the other tests. */
export function raisePriority(): void {
  try {
    setPriority(-10);
  } catch {
    // Only root may raise its priority. Other users need a machine that is not busy.
  }
}
