import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const DEBIAN = "/usr/lib/postgresql";
const UNPRIVILEGED_ID = 65_534;
const SHUTDOWN_MS = 10_000;

/** Debian keeps the server's programs out of the PATH. */
function pathOf(program) {
  const [version] = existsSync(DEBIAN) ? readdirSync(DEBIAN) : [];
  return version === undefined ? program : join(DEBIAN, version, "bin", program);
}

/** Starts an empty PostgreSQL for a test. It listens only on a socket in its own folder. */
export async function startPostgres() {
  const folder = mkdtempSync(join(tmpdir(), "postgres-"));
  // PostgreSQL refuses to run as root.
  const user = process.getuid() === 0 ? { uid: UNPRIVILEGED_ID, gid: UNPRIVILEGED_ID } : {};
  if (user.uid !== undefined) chownSync(folder, user.uid, user.gid);
  const options = { ...user, cwd: folder, env: { PATH: process.env.PATH, LC_ALL: "C" } };
  execFileSync(pathOf("initdb"), ["-D", "data", "-U", "test", "-A", "trust", "--no-sync"], options);

  const server = spawn(pathOf("postgres"), ["-D", "data", "-h", "", "-k", folder], options);
  const ended = once(server, "exit");
  const lines = [];
  await new Promise((resolve, reject) => {
    ended.then(() => reject(new Error(`PostgreSQL has ended:\n${lines.join("\n")}`)), reject);
    createInterface(server.stderr).on("line", (line) => {
      if (line.includes("ready to accept connections")) resolve();
      else lines.push(line);
    });
  });
  return {
    env: { PGHOST: folder, PGPORT: "5432", PGUSER: "test", PGDATABASE: "postgres" },
    async close() {
      // `pool.end()` resolves before its connections have closed. SIGTERM waits for them, while SIGINT would make the
      // pool emit an error.
      server.kill("SIGTERM");
      const timer = setTimeout(() => server.kill("SIGINT"), SHUTDOWN_MS);
      await ended;
      clearTimeout(timer);
      rmSync(folder, { recursive: true });
    },
  };
}
