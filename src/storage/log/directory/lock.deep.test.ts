import assert from "node:assert/strict";
import { fork, spawnSync } from "node:child_process";
import type { ChildProcess, ForkOptions } from "node:child_process";
import { once } from "node:events";
import promises, {
  mkdir,
  mkdtemp,
  readdir,
  rename,
  rm,
  symlink,
  utimes,
  writeFile,
} from "node:fs/promises";
import { createServer, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { needsSymlinks } from "../../../../test/support/capabilities.ts";
import { failCalls, systemError } from "../../../../test/support/file-errors.ts";
import { skipUnless } from "../../../../test/support/require.ts";
import { ProglogError } from "#base";
import { lockByName, lockDirectory, rejectIfLocked } from "./lock.ts";

const HOLDER = fileURLToPath(new URL("../testing/lock-holder.ts", import.meta.url));

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-lock-"));
  try {
    await work(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

type Outcome = { readonly held: true } | { readonly held: false; readonly message: string };

const NODE = ["--import", "tsx"];
/** Hides `/proc` from a program, so that it behaves as on macOS. */
const WITHOUT_PROC = ["-rm", "sh", "-c", 'mount -t tmpfs tmpfs /proc && exec "$@"', "sh"];
const canHideProc =
  spawnSync("unshare", [...WITHOUT_PROC, "true"], { stdio: "ignore" }).status === 0;

/** Starts a process that tries to take the lock, reports the result, and keeps the lock. */
async function startHolder(
  directory: string,
  how: Pick<ForkOptions, "execPath" | "execArgv" | "env"> = {},
): Promise<{ child: ChildProcess; outcome: Outcome }> {
  const child = fork(HOLDER, [directory], { execArgv: NODE, ...how });
  const [outcome] = (await once(child, "message")) as [Outcome];
  return { child, outcome };
}

/** The same without `/proc`. Temporary files are created in `temporary`. */
function startWithoutProc(directory: string, temporary: string): ReturnType<typeof startHolder> {
  const execArgv = [...WITHOUT_PROC, process.execPath, ...NODE];
  const env = { ...process.env, TMPDIR: temporary };
  return startHolder(directory, { execPath: "unshare", execArgv, env });
}

async function end(child: ChildProcess, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, "exit");
  child.kill(signal);
  await exited;
}

const claims = async (directory: string): Promise<string[]> =>
  (await readdir(directory)).filter((name) => name.startsWith("LOCK."));

const isLockedBy =
  (pid: number | undefined) =>
  (error: unknown): boolean => {
    assert.ok(error instanceof ProglogError, String(error));
    assert.equal(error.code, "LOCKED");
    assert.equal(error.details["pid"], String(pid));
    assert.match(error.message, new RegExp(`in use by process ${pid}\\b`));
    return true;
  };

test("a directory has one holder, even within one process", () =>
  withDirectory(async (directory) => {
    const lock = await lockDirectory(directory);
    await assert.rejects(lockDirectory(directory), isLockedBy(process.pid));
    assert.equal((await claims(directory)).length, 1, "a refused candidate leaves no claim");
    await lock.release();
    await lock.release();
    assert.deepEqual(await claims(directory), []);
    await (await lockDirectory(directory)).release();
  }));

test("another path to the same directory is also locked", () =>
  withDirectory(async (directory) => {
    await mkdir(join(directory, "data"));
    await symlink(join(directory, "data"), join(directory, "alias"), "junction");
    const lock = await lockDirectory(join(directory, "data"));
    await assert.rejects(lockDirectory(join(directory, "alias")), isLockedBy(process.pid));
    await lock.release();
  }));

test("another process is named in the error, and its lock ends with it", () =>
  withDirectory(async (directory) => {
    const { child, outcome } = await startHolder(directory);
    try {
      assert.deepEqual(outcome, { held: true });
      await assert.rejects(lockDirectory(directory), isLockedBy(child.pid));
      await end(child, "SIGKILL");
      assert.equal((await claims(directory)).length, 1, "a killed process leaves its claim");
      const lock = await lockDirectory(directory);
      assert.equal((await claims(directory)).length, 1, "the dead claim was removed");
      await lock.release();
    } finally {
      await end(child);
    }
  }));

test("a reader without write permission is refused while another process has the lock", () =>
  withDirectory(async (directory) => {
    await rejectIfLocked(directory);
    const { child } = await startHolder(directory);
    try {
      await assert.rejects(rejectIfLocked(directory), isLockedBy(child.pid));
      assert.equal((await claims(directory)).length, 1);
    } finally {
      await end(child);
    }
    await rejectIfLocked(directory);
    if (process.platform !== "linux") return;
    await using lock = await lockByName(directory);
    await assert.rejects(rejectIfLocked(directory), isLockedBy(process.pid));
    await lock.release();
  }));

test(
  "a reader without free file descriptors does not assume that the lock is free",
  skipUnless(process.platform === "linux", "Linux"),
  (t) =>
    withDirectory(async (directory) => {
      await using _lock = await lockByName(directory);
      t.mock.method(Socket.prototype, "connect", function (this: Socket): Socket {
        return this.destroy(systemError("EMFILE", "connect"));
      });
      await assert.rejects(rejectIfLocked(directory), {
        code: "STORAGE_FAILED",
        message: /EMFILE/,
      });
    }),
);

test("a stopped process keeps its lock and is named in the error", () =>
  withDirectory(async (directory) => {
    const { child } = await startHolder(directory);
    try {
      child.kill("SIGSTOP");
      await assert.rejects(lockDirectory(directory), isLockedBy(child.pid));
    } finally {
      await end(child);
    }
  }));

test("the lock does not keep its process alive, and is released when it exits", () =>
  withDirectory(async (directory) => {
    const { child } = await startHolder(directory);
    try {
      const exited = once(child, "exit", { signal: AbortSignal.timeout(20_000) });
      child.disconnect();
      assert.deepEqual(await exited, [0, null]);
      await (await lockDirectory(directory)).release();
    } finally {
      await end(child);
    }
  }));

test("of many simultaneous candidates, exactly one gets the lock", () =>
  withDirectory(async (directory) => {
    for (let round = 0; round < 10; round++) {
      const attempts = Array.from({ length: 12 }, () => lockDirectory(directory));
      const results = await Promise.allSettled(attempts);
      const winners = results.filter((result) => result.status === "fulfilled");
      assert.equal(winners.length, 1);
      for (const result of results) {
        if (result.status === "rejected") isLockedBy(process.pid)(result.reason);
      }
      await winners[0]?.value.release();
    }
  }));

test("a candidate that misses one response is not mistaken for the holder", () =>
  withDirectory(async (directory) => {
    let connections = 0;
    const server = createServer((socket) => {
      socket.on("error", () => undefined).resume();
      if (++connections === 1) return;
      socket.end("proglog 77 asks elsewhere\n");
      server.close();
    }).unref();
    server.listen(join(directory, "LOCK.99999999999.0000000000000000.sock"));
    await once(server, "listening");
    await using _lock = await lockDirectory(directory);
    assert.equal(connections, 2);
  }));

test("of many processes that find a dead claim, exactly one gets the lock", () =>
  withDirectory(async (directory) => {
    const dead = await startHolder(directory);
    await end(dead.child, "SIGKILL");
    const others = await Promise.all(Array.from({ length: 4 }, () => startHolder(directory)));
    try {
      assert.equal(others.filter(({ outcome }) => outcome.held).length, 1);
      for (const { outcome } of others) {
        if (!outcome.held) assert.match(outcome.message, /in use by process \d+/);
      }
    } finally {
      await Promise.all(others.map(({ child }) => end(child)));
    }
  }));

test("a symbolic link with the name of a claim is ignored", needsSymlinks, () =>
  withDirectory(async (directory) => {
    const server = createServer((socket) => socket.end("proglog 1 holds\n"));
    const elsewhere = join(directory, "other.sock");
    await new Promise<void>((resolve) => server.listen(elsewhere, resolve));
    await symlink(elsewhere, join(directory, "LOCK.1.0000000000000000.sock"));
    await (await lockDirectory(directory)).release();
    await new Promise((resolve) => server.close(resolve));
  }),
);

test("a directory whose path is too long for a socket is locked", () =>
  withDirectory(async (directory) => {
    const deep = join(directory, "d".repeat(120), "e".repeat(120));
    await mkdir(deep, { recursive: true });
    const { child } = await startHolder(deep);
    try {
      await assert.rejects(lockDirectory(deep), isLockedBy(child.pid));
      await end(child, "SIGKILL");
      await (await lockDirectory(deep)).release();
      assert.deepEqual(await readdir(deep), []);
      assert.deepEqual(await readdir(directory), ["d".repeat(120)]);
    } finally {
      await end(child);
    }
  }));

const LONG = "d".repeat(120);
for (const [where, folder, temporaryFolder] of [
  ["a short path", "short", "t"],
  ["a path that is too long for a socket", LONG, "t"],
  ["a temporary directory whose path is too long as well", LONG, "t".repeat(120)],
] as const) {
  test(`without /proc, as on macOS: ${where}`, skipUnless(canHideProc, "mount namespaces"), () =>
    withDirectory(async (parent) => {
      const directory = join(parent, folder);
      const temporary = join(parent, temporaryFolder);
      await mkdir(directory);
      await mkdir(temporary);
      const links = async (): Promise<string[]> =>
        (await readdir(temporary)).filter((name) => name.startsWith("p-"));
      const first = await startWithoutProc(directory, temporary);
      try {
        assert.deepEqual(first.outcome, { held: true });
        assert.equal((await claims(directory)).length, 1, "the claim is in the directory itself");
        assert.deepEqual(await links(), [], "no link remains");
        await assert.rejects(lockDirectory(directory), isLockedBy(first.child.pid));
        const second = await startWithoutProc(directory, temporary);
        await end(second.child);
        assert.match(JSON.stringify(second.outcome), /in use by process/);
        assert.deepEqual(await links(), []);
      } finally {
        await end(first.child);
      }
      await using lock = await lockDirectory(directory);
      const refused = await startWithoutProc(directory, temporary);
      await end(refused.child);
      assert.match(JSON.stringify(refused.outcome), new RegExp(`process ${process.pid}\\b`));
      await lock.release();
      assert.deepEqual(await claims(directory), []);
    }),
  );
}

test("a candidate waits for one whose name sorts first, and takes precedence over a later one", () =>
  withDirectory(async (directory) => {
    const first = await startCandidate(directory, "LOCK.0.0000000000000000.sock");
    await assert.rejects(lockDirectory(directory), { code: "LOCKED", message: /77 on elsewhere/ });
    await first.end();

    const last = await startCandidate(directory, "LOCK.99999999999.0000000000000000.sock");
    const attempt = lockDirectory(directory);
    const early = attempt.then(() => "the lock was taken before the other candidate gave up");
    assert.equal(await Promise.race([last.askedTwice, early]), undefined);
    await last.end();
    await (await attempt).release();
  }));

test("a holder that sends too much or does not answer counts as a holder", () =>
  withDirectory(async (directory) => {
    const server = createServer((socket) => {
      socket.on("error", () => undefined);
      socket.write("x".repeat(100_000));
    });
    const path = join(directory, "LOCK.42.0000000000000000.sock");
    await new Promise<void>((resolve) => server.listen(path, resolve));
    await assert.rejects(lockDirectory(directory), isLockedBy(42));
    await new Promise((resolve) => server.close(resolve));
  }));

test("many simultaneous requests are answered, and the holder keeps its lock", () =>
  withDirectory(async (directory) => {
    const lock = await lockDirectory(directory);
    const attempts = Array.from({ length: 60 }, () => lockDirectory(directory));
    for (const result of await Promise.allSettled(attempts)) {
      assert.equal(result.status, "rejected");
      isLockedBy(process.pid)(result.reason);
    }
    await lock.release();
  }));

test("if the file system does not support sockets, the lock uses a name outside it", () =>
  withDirectory(async (directory) => {
    const lock = await lockByName(directory);
    await assert.rejects(lockByName(directory), isLockedBy(process.pid));
    await lock.release();
    await (await lockByName(directory)).release();
  }));

test("the holder of such a lock is named even if it misses one response", (t) =>
  withDirectory(async (directory) => {
    await using _lock = await lockByName(directory);
    const responses = t.mock.method(Socket.prototype, "end").mock;
    responses.mockImplementationOnce(function (this: Socket): Socket {
      return this.setTimeout(0);
    });
    await assert.rejects(lockByName(directory), isLockedBy(process.pid));
  }));

test("a missing directory, or a file in its place, is refused with `CONFIGURATION`", () =>
  withDirectory(async (directory) => {
    const file = join(directory, "file");
    await writeFile(file, "");
    for (const path of [file, join(file, "below"), join(directory, "missing")]) {
      await assert.rejects(lockDirectory(path), (error: unknown) => {
        assert.ok(error instanceof ProglogError);
        assert.equal(error.code, "CONFIGURATION");
        assert.ok(error.message.includes(path), error.message);
        return true;
      });
    }
  }));

/** A claim that answers like a candidate until the test ends it. */
async function startCandidate(
  directory: string,
  name: string,
): Promise<{ askedTwice: Promise<void>; end: () => Promise<void> }> {
  let asked = 0;
  let tell = (): void => undefined;
  const askedTwice = new Promise<void>((resolve) => (tell = resolve));
  const server = createServer((socket) => {
    socket.on("error", () => undefined).end("proglog 77 asks elsewhere\n");
    if (++asked === 2) tell();
  });
  await new Promise<void>((resolve) => server.listen(join(directory, name), resolve));
  const end = (): Promise<void> =>
    new Promise((resolve) => {
      server.close(() => {
        resolve();
      });
    });
  return { askedTwice, end };
}

test("on macOS, a claim that refuses connections counts while its process exists", (t) =>
  withDirectory(async (directory) => {
    const { platform } = process;
    Object.defineProperty(process, "platform", { value: "darwin" });
    t.after(() => Object.defineProperty(process, "platform", { value: platform }));
    const refusingClaim = async (pid: number): Promise<string> => {
      const bound = "bound";
      const claim = `LOCK.${pid}.${"0".repeat(16)}.sock`;
      const server = createServer().listen(join(directory, bound));
      await once(server, "listening");
      await rename(join(directory, bound), join(directory, claim));
      await once(server.close(), "close");
      return join(directory, claim);
    };
    const ofLiving = await refusingClaim(process.ppid);
    const details = { directory, pid: String(process.ppid) };
    const message = /if that process is not proglog, delete LOCK\.\d+\.0+\.sock/;
    await assert.rejects(lockDirectory(directory), { code: "LOCKED", details, message });
    {
      using _failing = failCalls(promises, "stat", `LOCK.${process.ppid}.`);
      await assert.rejects(lockDirectory(directory), { code: "LOCKED" }, "an unreadable claim");
    }
    // A claim from before the start of the machine, and one of a process that has ended.
    await utimes(ofLiving, 1, 1);
    await refusingClaim(spawnSync("true").pid);
    await (await lockDirectory(directory)).release();
    assert.deepEqual(await claims(directory), []);
  }));
