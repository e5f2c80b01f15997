import { spawnSync } from "node:child_process";
import { chownSync, existsSync, mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { findProgram, PeerAbsent, type Program, startProgram } from "./programs.ts";

export const POSTGRES_USER = "bench";

const DEBIAN_FOLDER = "/usr/lib/postgresql";
/** PostgreSQL refuses to run as root. */
const UNPRIVILEGED_ID = 65_534;
const READY_CHECKS_MAX = 100;

/** The newest installed PostgreSQL with its defaults, in which each commit is fsynced. */
export async function startPostgres(folder: string): Promise<Program> {
  const versions = existsSync(DEBIAN_FOLDER) ? readdirSync(DEBIAN_FOLDER) : [];
  const folders = versions
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => join(DEBIAN_FOLDER, version, "bin"));
  const data = join(folder, "data");
  mkdirSync(data);
  const id = process.getuid?.() === 0 ? UNPRIVILEGED_ID : undefined;
  if (id !== undefined) chownSync(data, id, id);
  const spawn = { uid: id, gid: id, cwd: "/", env: { LC_ALL: "C" } };
  const options = { folders, debianPackage: "postgresql", spawn };

  const flags = ["-D", data, "-U", POSTGRES_USER, "-A", "trust", "-E", "UTF8", "--no-sync"];
  const made = spawnSync(findProgram("initdb", options), flags, spawn);
  if (made.status !== 0) {
    throw new PeerAbsent(`initdb has failed: ${made.error?.message ?? String(made.stderr).trim()}`);
  }
  const isReady = findProgram("pg_isready", options);
  const address = (port: number): string[] => ["-h", "127.0.0.1", "-p", String(port)];
  const server = await startProgram(
    "postgres",
    (port) => ["-D", data, "-k", "", ...address(port)],
    options,
  );
  // It accepts connections before it can serve them.
  for (let checks = 0; checks < READY_CHECKS_MAX; checks++) {
    if (spawnSync(isReady, address(server.port)).status === 0) return server;
    await sleep(100);
  }
  await server[Symbol.asyncDispose]();
  throw new PeerAbsent("postgres does not become ready");
}
