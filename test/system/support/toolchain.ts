/** Installs the packages that a system test needs from other registries, once for each checkout. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { cleanEnvironment } from "../../support/program.ts";
import { root } from "../../support/root.ts";

const run = promisify(execFile);

/** Packages of another registry, with our programs that use them. */
export interface Toolchain {
  /** The programs that must be on the PATH. */
  readonly programs: readonly string[];
  /** The folder of our programs. */
  readonly source: string;
  /** The files in `source` that decide what is installed. */
  readonly files: readonly string[];
  /** Anything else that decides it. */
  readonly variant?: string;
  install(folder: string): Promise<void>;
}

/** Enough for the first build on a busy machine. */
const PATIENCE_MS = 600_000;

const running = new Map<Toolchain, Promise<string>>();

/** Installs the packages if necessary, and returns their folder. */
export function installed(toolchain: Toolchain): Promise<string> {
  const folder = running.get(toolchain) ?? install(toolchain);
  running.set(toolchain, folder);
  return folder;
}

/** The folder of an installation. It appears when it is complete, so several processes can install. */
async function install(toolchain: Toolchain): Promise<string> {
  const digest = createHash("sha256").update(toolchain.variant ?? "");
  for (const file of toolchain.files) {
    digest.update(readFileSync(join(toolchain.source, file))).update("\0");
  }
  const name = `kafka-${toolchain.programs[0] ?? ""}-${digest.digest("hex").slice(0, 16)}`;
  const folder = join(root, "node_modules", ".cache", "proglog", name);
  if (existsSync(folder)) return folder;
  const temporary = `${folder}.${process.pid}`;
  mkdirSync(temporary, { recursive: true });
  try {
    await toolchain.install(temporary);
    if (!existsSync(folder)) renameSync(temporary, folder);
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
  return folder;
}

/** Runs a program that installs or builds something. */
export async function runIn(
  folder: string,
  program: string,
  args: readonly string[],
): Promise<void> {
  await run(program, args, { cwd: folder, env: cleanEnvironment(), timeout: PATIENCE_MS });
}
