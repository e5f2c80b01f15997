import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import type { TestContext } from "node:test";

import {
  type Agent,
  type AgentConfig,
  type AgentOptions,
  startAgent,
} from "../../src/agent/index.ts";
import type { EndSignal } from "../../src/cli/host.ts";
import { main } from "../../src/cli/program.ts";
import { PROMPT_GOSSIP } from "./gossip-profile.ts";
import { type Program, startProgram } from "./program.ts";
import { root } from "./root.ts";

/**
 * Starts a server in this process on free ports. Its data folder is deleted at the end of the test.
 */
export async function startServer(
  t: TestContext,
  settings: Partial<AgentConfig> = {},
  options: AgentOptions = {},
): Promise<Agent> {
  const folder = mkdtempSync(join(tmpdir(), "proglog-server-"));
  const listen = { rpcPort: 0, httpPort: "auto", bindAddr: "127.0.0.1:0" } as const;
  const defaults = { ...listen, dataDir: join(folder, "data") };
  const running: { agent?: Agent } = {};
  t.after(async () => {
    await running.agent?.close();
    rmSync(folder, { recursive: true });
  });
  const prompt = { gossipProfile: PROMPT_GOSSIP, ...options };
  running.agent = await startAgent({ ...defaults, ...settings }, prompt);
  return running.agent;
}

/** Node's arguments to run the command line as it ships. Only for deep and system tests, before which the runner builds it. */
export const CLI: readonly string[] = [join(root, "dist", "cli", "main.js")];

/** Variables for a server on free ports, which it prints in its ready line. */
export const FREE_PORTS: Readonly<Record<string, string>> = {
  PROGLOG_RPC_PORT: "0",
  PROGLOG_BIND_ADDR: "127.0.0.1:0",
  PROGLOG_HTTP_PORT: "auto",
  // Off, as for `agent`. The default of `dev` is 9092.
  PROGLOG_KAFKA_PORT: "0",
};

/** Starts a server in its own process; `args` are for example `["agent", "--data-dir", folder]`. */
export function startCli(
  t: TestContext,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Program> {
  return startProgram(t, process.execPath, [...CLI, ...args], { env: { ...FREE_PORTS, ...env } });
}

/** The result of a command line. */
export interface CliResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A running command line in this process. */
export interface CliRun {
  readonly stdin: PassThrough;
  readonly stdout: PassThrough;
  readonly ended: Promise<CliResult>;
  readonly signal: (signal: EndSignal) => void;
  /** Resolves when stdout or stderr matches the pattern. */
  readonly says: (pattern: RegExp) => Promise<RegExpExecArray>;
}

/** The environment variables that `dev --secure` prints, without their shell quotes. */
export async function rootEnvironmentOf(run: CliRun): Promise<Record<string, string>> {
  const [, words = ""] = await run.says(/to connect as root: export (.+)$/m);
  const variables = [...words.matchAll(/(\w+)=(?:'([^']*)'|(\S+))/g)].map(
    ([, name = "", quoted, plain = ""]): [string, string] => [name, quoted ?? plain],
  );
  return Object.fromEntries(variables);
}

/** Ends of the command lines that still run in this process. */
const running = new Set<() => void>();

/** Ends what a failed test left running, so that the file of tests ends too. For `after`. */
export function endRuns(): void {
  for (const end of running) end();
}

/** Starts a command line in this process, with its own streams and signals. */
export function beginCli(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): CliRun {
  const stdin = new PassThrough();
  const stdout = new PassThrough();
  const stderr = new PassThrough();
  const said = { stdout: "", stderr: "" };
  stdout.setEncoding("utf8").on("data", (text: string) => (said.stdout += text));
  stderr.setEncoding("utf8").on("data", (text: string) => (said.stderr += text));
  // Signals that were sent before the command had a handler are delivered later.
  const early: EndSignal[] = [];
  const listeners = new Set<(signal: EndSignal) => void>();
  const onEndSignal = (listener: (signal: EndSignal) => void) => {
    listeners.add(listener);
    for (const name of early.splice(0)) listener(name);
    return () => void listeners.delete(listener);
  };
  const ended = new Promise<CliResult>((resolve, reject) => {
    const exit = (code: number): void => resolve({ code, ...said });
    const host = { stdin, stdout, stderr, env, pid: process.pid, onEndSignal, exit };
    main(args, host).then((code) => setImmediate(exit, code), reject);
  });
  const says = async (pattern: RegExp): Promise<RegExpExecArray> => {
    for (;;) {
      const found = pattern.exec(said.stdout) ?? pattern.exec(said.stderr);
      if (found !== null) return found;
      const more = new Promise<void>((resolve) => {
        const heard = (): void => {
          for (const stream of [stdout, stderr]) stream.off("data", heard);
          resolve();
        };
        for (const stream of [stdout, stderr]) stream.on("data", heard);
      });
      const end = ended.then(({ code }) => {
        throw new Error(`it ended (${code}) without the output ${pattern.source}: ${said.stderr}`);
      });
      await Promise.race([more, end]);
    }
  };
  const signal = (name: EndSignal): void => {
    if (listeners.size === 0) early.push(name);
    for (const listener of listeners) listener(name);
  };
  const end = (): void => signal("SIGTERM");
  running.add(end);
  ended.finally(() => running.delete(end)).catch(() => undefined);
  return { stdin, stdout, ended, signal, says };
}

/** Runs a command line in this process to its end. */
export function runCli(
  args: readonly string[],
  options: {
    readonly input?: string | Uint8Array;
    readonly env?: Readonly<Record<string, string>>;
  } = {},
): Promise<CliResult> {
  const run = beginCli(args, options.env);
  run.stdin.end(options.input);
  return run.ended;
}

/** Runs a command line that must end with 0, and returns its standard output. */
export async function succeeds(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, { env });
  if (code !== 0) throw new Error(`proglog ${args.join(" ")} ended with ${code}: ${stderr}`);
  return stdout;
}
