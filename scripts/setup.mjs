/**
 * Makes a checkout ready to run. Prints nothing when there is nothing to do.
 *
 *     node scripts/setup.mjs             installs the packages of package-lock.json if they are missing
 *     node scripts/setup.mjs --build     also compiles src/ into dist/ if src/ has changed
 *     node scripts/setup.mjs --prepare   only compiles, and only if the compiler is installed; in npm's
 *                                        clone of a git dependency, also shortens the manual
 *
 * A lock directory serializes concurrent runs. This file uses only Node's own modules, because it
 * runs before any package is installed.
 */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { hostname } from "node:os";
import * as path from "node:path";
import { fileURLToPath } from "node:url";

const NODE_FLOOR = [20, 19];
const HEARTBEAT_MS = 1_000;
const LOCK_SILENT_MS = 30_000;
const LOCK_POLL_MS = 100;
/** Exit code of a POSIX shell that does not find the command. */
const SHELL_NOT_FOUND = 127;
/** The temporary folder in which npm builds and packs a git dependency. */
const NPM_CLONE = /[\\/]_cacache[\\/]tmp[\\/]git-clone[^\\/]+$/;

const root = path.dirname(path.dirname(fileURLToPath(import.meta.url)));
const lockfile = path.join(root, "package-lock.json");
const modules = path.join(root, "node_modules");
const installStamp = path.join(modules, ".setup-stamp");
const dist = path.join(root, "dist");
const main = path.join(dist, "cli", "main.js");
const compiler = path.join(modules, "typescript", "bin", "tsc");
const scripts = path.join(root, "scripts");
const buildStamp = ".build-stamp";
const lockDirectory = path.join(root, ".setup-lock");

/**
 * A failure that the user can fix. It is printed as one line, without a stack; the exit code is 1.
 */
class SetupError extends Error {}

function say(text) {
  process.stderr.write(`proglog: ${text}\n`);
}

function checkNode() {
  const [major, minor] = process.versions.node.split(".").map(Number);
  if (major > NODE_FLOOR[0] || (major === NODE_FLOOR[0] && minor >= NODE_FLOOR[1])) return;
  throw new SetupError(
    `needs Node.js ${NODE_FLOOR.join(".")} or newer, but this is ${process.version}: ` +
      "install a current version from https://nodejs.org and try again",
  );
}

function readOrEmpty(file) {
  try {
    return fs.readFileSync(file, "utf8");
  } catch {
    return "";
  }
}

function hash(parts) {
  const sum = createHash("sha256");
  for (const part of parts) sum.update(part).update("\0");
  return sum.digest("hex");
}

// Installing

function installWanted() {
  return hash([fs.readFileSync(lockfile)]);
}

function isInstalled(wanted) {
  if (readOrEmpty(installStamp) === wanted) return true;
  if (!matchesHiddenLockfile()) return false;
  // The old stamp may be a hard link that another checkout shares.
  fs.rmSync(installStamp, { force: true });
  fs.writeFileSync(installStamp, wanted);
  return true;
}

/**
 * Detects packages that the user installed with npm: npm lists them in
 * node_modules/.package-lock.json.
 */
function matchesHiddenLockfile() {
  const listed = readOrEmpty(path.join(modules, ".package-lock.json"));
  if (listed === "") return false;
  try {
    const installed = JSON.parse(listed).packages;
    const wanted = JSON.parse(fs.readFileSync(lockfile, "utf8")).packages;
    return Object.entries(wanted).every(
      ([name, entry]) =>
        name === "" || entry.optional === true || installed[name]?.version === entry.version,
    );
  } catch {
    return false;
  }
}

async function install(wanted) {
  say("installing dependencies (npm ci), once…");
  fs.rmSync(installStamp, { force: true });
  // Without scripts: `prepare` would wait for the lock that this process holds.
  const args = ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
  const npm = process.env.npm_execpath ?? "";
  const { code, output } = /npm-cli\.[cm]?js$/.test(npm)
    ? await run(process.execPath, [npm, ...args], { env: npmEnvironment() })
    : // On Windows npm is a batch file, which Node starts only through a shell.
      await run(["npm", ...args].join(" "), [], { env: npmEnvironment(), shell: true });
  if (code === SHELL_NOT_FOUND) {
    throw new SetupError(
      "npm is not on the PATH: install it (it comes with Node.js) and try again",
    );
  }
  if (code !== 0) {
    const reason = /^npm (?:error|ERR!)\s+(?!code\b)(\S.*)$/m.exec(output)?.[1] ?? `exit ${code}`;
    throw new SetupError(
      `npm ci failed (${reason.trim()}): check the network and "npm config get registry", ` +
        `then run "npm ci --include=dev" in ${root} to see its full output`,
    );
  }
  fs.mkdirSync(modules, { recursive: true });
  fs.writeFileSync(installStamp, wanted);
}

/**
 * npm passes its options to the scripts it runs. These must not apply to `npm ci`: `--global`,
 * `--omit=dev`, …
 */
const FOREIGN_OPTIONS = /^npm_config_(global|location|omit|production|only|dry_run)$/;

function npmEnvironment() {
  return Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !FOREIGN_OPTIONS.test(name)),
  );
}

// Compiling

function buildWanted() {
  const source = path.join(root, "src");
  const names = fs
    .readdirSync(source, { recursive: true })
    .filter((name) => /\.(tsx?|css|html|svg)$/.test(name) && !/\.(test|system)\.ts$/.test(name))
    .sort();
  const parts = names.flatMap((name) => [name, fs.readFileSync(path.join(source, name))]);
  for (const name of ["package.json", "package-lock.json", "tsconfig.json"]) {
    parts.push(fs.readFileSync(path.join(root, name)));
  }
  for (const name of fs.readdirSync(scripts).sort()) {
    if (name.endsWith(".mjs")) parts.push(fs.readFileSync(path.join(scripts, name)));
  }
  return hash(parts);
}

function isBuilt(wanted) {
  return readOrEmpty(path.join(dist, buildStamp)) === wanted && fs.existsSync(main);
}

/**
 * Compiles and bundles into dist.next/ and then renames it to dist/. This removes the output of deleted
 * sources, and dist/ is never incomplete. Types are not checked; `npm run types` does that.
 */
async function build(wanted) {
  say("compiling src/ into dist/…");
  const next = path.join(root, "dist.next");
  const old = path.join(root, "dist.old");
  for (const directory of [next, old]) fs.rmSync(directory, { recursive: true, force: true });
  const steps = await Promise.all(
    ["bundle.mjs", "declarations.mjs"].map((name) =>
      run(process.execPath, [path.join(scripts, name), next]),
    ),
  );
  const failed = steps.find(({ code }) => code !== 0);
  if (failed !== undefined) {
    fs.rmSync(next, { recursive: true, force: true });
    process.stderr.write(failed.output);
    throw new SetupError(
      'src/ does not compile: fix the errors above, then check with "npm run types"',
    );
  }
  fs.chmodSync(path.join(next, "cli", "main.js"), 0o755);
  fs.writeFileSync(path.join(next, buildStamp), wanted);
  if (fs.existsSync(dist)) fs.renameSync(dist, old);
  fs.renameSync(next, dist);
  fs.rmSync(old, { recursive: true, force: true });
}

/**
 * Runs a program without input. Resolves with its exit code, its signal, or the error code of
 * spawn.
 */
function run(command, args, options = {}) {
  return new Promise((resolve) => {
    const stdio = ["ignore", "pipe", "pipe"];
    const child = spawn(command, args, { ...options, cwd: root, stdio });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text) => (output += text));
    }
    child.on("error", (error) => resolve({ code: error.code, output }));
    child.on("close", (code, signal) => resolve({ code: code ?? signal, output }));
  });
}

// The lock is a directory. Its file `owner` names the host and the process; the owner updates the
// directory's time while it works.

async function withLock(work) {
  const token = `${hostname()} ${process.pid}`;
  await acquireLock(token);
  const heartbeat = setInterval(() => {
    const now = new Date();
    fs.utimes(lockDirectory, now, now, () => undefined);
  }, HEARTBEAT_MS);
  try {
    await work();
  } finally {
    clearInterval(heartbeat);
    if (readOrEmpty(path.join(lockDirectory, "owner")) === token) removeLock();
  }
}

async function acquireLock(token) {
  const mine = `${lockDirectory}.${process.pid}`;
  fs.rmSync(mine, { recursive: true, force: true });
  fs.mkdirSync(mine);
  fs.writeFileSync(path.join(mine, "owner"), token);
  let told = false;
  try {
    for (;;) {
      // rename() fails if the target is a directory with files, so only one process gets the lock,
      // and the lock never exists without its owner file.
      try {
        fs.renameSync(mine, lockDirectory);
        return;
      } catch (error) {
        if (!["ENOTEMPTY", "EEXIST", "EPERM"].includes(error.code)) throw error;
      }
      if (lockIsStale()) breakLock();
      else if (!told) say("waiting for another setup of this checkout…");
      told = true;
      await new Promise((resolve) => setTimeout(resolve, LOCK_POLL_MS));
    }
  } finally {
    fs.rmSync(mine, { recursive: true, force: true });
  }
}

function lockIsStale() {
  const [host, pid] = readOrEmpty(path.join(lockDirectory, "owner")).split(" ");
  if (host === hostname() && !isAlive(Number(pid))) return true;
  return isSilent(lockDirectory);
}

function isSilent(directory) {
  const { mtimeMs } = fs.statSync(directory, { throwIfNoEntry: false }) ?? { mtimeMs: Date.now() };
  return Date.now() - mtimeMs > LOCK_SILENT_MS;
}

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === "EPERM";
  }
}

/**
 * Several processes may find the same stale lock. The one that creates the `.break` directory
 * removes the lock, after a second check: another process may have replaced it with a new one.
 */
function breakLock() {
  const breaker = `${lockDirectory}.break`;
  try {
    fs.mkdirSync(breaker);
  } catch {
    if (isSilent(breaker)) fs.rmSync(breaker, { recursive: true, force: true });
    return;
  }
  try {
    if (lockIsStale()) removeLock();
  } finally {
    fs.rmSync(breaker, { recursive: true, force: true });
  }
}

/**
 * Renames the lock before deleting it: a half-deleted lock without files could be taken by a
 * rename.
 */
function removeLock() {
  const gone = `${lockDirectory}.gone.${process.pid}`;
  try {
    fs.renameSync(lockDirectory, gone);
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
  }
  fs.rmSync(gone, { recursive: true, force: true });
}

/**
 * npm scripts that run a program start with the shell's `exec`. Without it, a signal to npm ends
 * only the shell between npm and the program, and `npm start` exits while the server still runs.
 * cmd.exe has no `exec`, so this adds a command of that name, which runs its arguments, to the PATH
 * of npm scripts.
 */
function provideExec() {
  const commands = path.join(modules, ".bin");
  fs.mkdirSync(commands, { recursive: true });
  fs.writeFileSync(path.join(commands, "exec.cmd"), "@%*\r\n");
}

async function setUp(mode) {
  checkNode();
  if (mode === "--prepare") {
    // npm has just installed what the user asked for, which may exclude the compiler (--omit=dev).
    if (!fs.existsSync(compiler)) {
      if (!fs.existsSync(main)) {
        say("dist/ is missing: compiling it needs the development packages");
      }
    } else if (!isBuilt(buildWanted())) {
      await withLock(buildIfChanged);
    }
    // npm runs no `postpack` for a git dependency.
    if (NPM_CLONE.test(root)) (await import("./packed-manual.mjs")).shortenManual(root);
    return;
  }
  const wantsBuild = mode === "--build";
  const isReady = () => isInstalled(installWanted()) && (!wantsBuild || isBuilt(buildWanted()));
  if (isReady()) return;
  await withLock(async () => {
    const wanted = installWanted();
    if (!isInstalled(wanted)) await install(wanted);
    if (wantsBuild) await buildIfChanged();
  });
}

async function buildIfChanged() {
  const wanted = buildWanted();
  if (!isBuilt(wanted)) await build(wanted);
}

try {
  await setUp(process.argv.at(-1));
  if (process.platform === "win32") provideExec();
} catch (error) {
  if (!(error instanceof SetupError)) throw error;
  say(error.message);
  process.exitCode = 1;
}
