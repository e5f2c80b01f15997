import { execFile, spawn } from "node:child_process";
import type { ChildProcess, SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { accessSync, constants, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { connect, createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { delimiter, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

const START_MS_MAX = 10_000;
const INSTALL_MS_MAX = 120_000;
const STOP_MS_MAX = 10_000;

/** The reason why a peer cannot be measured on this machine. */
export class PeerAbsent extends Error {}

/** Where a program is, and how it runs, if that differs from Debian's package of the same name. */
export interface ProgramOptions {
  readonly folders?: readonly string[];
  readonly debianPackage?: string;
  /** A command that runs the program, and leaves it the process id. */
  readonly wrapper?: readonly string[];
  readonly spawn?: Pick<SpawnOptions, "uid" | "gid" | "cwd" | "env">;
}

export function findProgram(name: string, options: ProgramOptions = {}): string {
  // Debian installs servers in a folder that is not on every user's PATH.
  const folders = [
    ...(options.folders ?? []),
    ...(process.env.PATH ?? "").split(delimiter),
    "/usr/sbin",
  ];
  for (const folder of folders) {
    try {
      accessSync(join(folder, name), constants.X_OK);
      return join(folder, name);
    } catch {
      // Try the next folder.
    }
  }
  const { debianPackage = name } = options;
  throw new PeerAbsent(`${name} is not installed (on Debian: apt-get install ${debianPackage})`);
}

/**
 * A peer's Node client is not a dependency of this project. It is installed for the row, and
 * removed afterwards.
 */
export async function installPackages(folder: string, packages: readonly string[]): Promise<void> {
  const args = ["install", "--no-save", "--no-audit", "--no-fund", "--prefix", folder];
  try {
    await promisify(execFile)("npm", [...args, ...packages], { timeout: INSTALL_MS_MAX });
  } catch (error) {
    const reason = error instanceof Error ? error.message.split("\n", 2).join(": ") : String(error);
    throw new PeerAbsent(`npm could not install ${packages.join(", ")}: ${reason}`);
  }
}

export async function installClient(
  folder: string,
  name: string,
  version: string,
): Promise<unknown> {
  await installPackages(folder, [`${name}@${version}`]);
  const require = createRequire(join(folder, "node_modules", "from-here.js"));
  return require(name) as unknown;
}

/** Loads a package of `installPackages`, also one that `require` cannot resolve. */
export async function importInstalled(folder: string, name: string): Promise<unknown> {
  const file = join(folder, `import-${name}.mjs`);
  writeFileSync(file, `export * as exported from ${JSON.stringify(name)};\n`);
  return ((await import(pathToFileURL(file).href)) as { exported: unknown }).exported;
}

/** A process that is asked to end, and killed if it does not, when it is disposed of. */
export interface Launched extends AsyncDisposable {
  readonly pid: number;
  readonly hasEnded: boolean;
}

export async function launch(
  path: string,
  args: readonly string[],
  options: ProgramOptions["spawn"] = {},
): Promise<Launched> {
  const child = spawn(path, [...args], { stdio: "ignore", ...options });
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
  readonly pid: number;
  readonly port: number;
}

/** Starts a server on a free loopback port, and waits until it accepts connections. */
export async function startProgram(
  name: string,
  argsFor: (port: number) => readonly string[],
  options: ProgramOptions = {},
): Promise<Program> {
  const [path, ...args] = [...(options.wrapper ?? []), findProgram(name, options)];
  const port = await freePort();
  const program = await launch(path, [...args, ...argsFor(port)], options.spawn);
  const endMs = performance.now() + START_MS_MAX;
  while (!(await accepts(port))) {
    if (program.hasEnded || performance.now() > endMs) {
      await program[Symbol.asyncDispose]();
      throw new PeerAbsent(`${name} does not start`);
    }
    await sleep(50);
  }
  return { pid: program.pid, port, [Symbol.asyncDispose]: () => program[Symbol.asyncDispose]() };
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
