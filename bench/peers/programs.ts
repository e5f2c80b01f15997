import { execFile, spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { accessSync, constants } from "node:fs";
import { createRequire } from "node:module";
import { connect, createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { delimiter, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

const START_MS_MAX = 10_000;
const INSTALL_MS_MAX = 120_000;
const STOP_MS_MAX = 10_000;

/** The reason why a peer cannot be measured on this machine. */
export class PeerAbsent extends Error {}

export function findProgram(name: string): string {
  // Debian installs servers in a folder that is not on every user's PATH.
  const folders = [...(process.env.PATH ?? "").split(delimiter), "/usr/sbin"];
  for (const folder of folders) {
    try {
      accessSync(join(folder, name), constants.X_OK);
      return join(folder, name);
    } catch {
      // Try the next folder.
    }
  }
  throw new PeerAbsent(`${name} is not installed (on Debian: apt-get install ${name})`);
}

/**
 * A peer's Node client is not a dependency of this project. It is installed for the row, and
 * removed afterwards.
 */
export async function installClient(
  folder: string,
  name: string,
  version: string,
): Promise<unknown> {
  const args = ["install", "--no-save", "--no-audit", "--no-fund", "--prefix", folder];
  try {
    await promisify(execFile)("npm", [...args, `${name}@${version}`], { timeout: INSTALL_MS_MAX });
  } catch (error) {
    const reason = error instanceof Error ? error.message.split("\n", 2).join(": ") : String(error);
    throw new PeerAbsent(`the npm package ${name} could not be installed: ${reason}`);
  }
  const require = createRequire(join(folder, "node_modules", "from-here.js"));
  return require(name) as unknown;
}

/** A process that is asked to end, and killed if it does not, when it is disposed of. */
export interface Launched extends AsyncDisposable {
  readonly pid: number;
  readonly hasEnded: boolean;
}

export async function launch(path: string, args: readonly string[]): Promise<Launched> {
  const child = spawn(path, [...args], { stdio: "ignore" });
  await once(child, "spawn");
  return {
    pid: child.pid ?? 0,
    get hasEnded() {
      return child.exitCode !== null || child.signalCode !== null;
    },
    [Symbol.asyncDispose]: () => stop(child),
  };
}

export interface Program extends AsyncDisposable {
  readonly port: number;
}

/** Starts a server on a free loopback port, and waits until it accepts connections. */
export async function startProgram(
  name: string,
  argsFor: (port: number) => readonly string[],
): Promise<Program> {
  const path = findProgram(name);
  const port = await freePort();
  const program = await launch(path, argsFor(port));
  const endMs = performance.now() + START_MS_MAX;
  while (!(await accepts(port))) {
    if (program.hasEnded || performance.now() > endMs) {
      await program[Symbol.asyncDispose]();
      throw new PeerAbsent(`${name} does not start`);
    }
    await sleep(50);
  }
  return { port, [Symbol.asyncDispose]: () => program[Symbol.asyncDispose]() };
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, "exit");
  const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS_MAX);
  child.kill("SIGTERM");
  await exited;
  clearTimeout(timer);
}

export async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, "close");
  return port;
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}
