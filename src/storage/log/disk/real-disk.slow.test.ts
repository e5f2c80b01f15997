/** Tests that need the real disk. The others are in `sim/disk/conformance.test.ts`. */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { closeSync, fsyncSync, openSync } from "node:fs";
import { chmod, mkdtemp, readFile, rm, stat, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { needsFileModes, needsSymlinks } from "../../../../test/support/capabilities.ts";
import { exceptOnWindows, skipUnless } from "../../../../test/support/require.ts";
import {
  freeBytesOf,
  hasDurableOverwrites,
  ownersDisk,
  realDisk,
  syncDirectory,
  syncDirectorySync,
} from "./real-disk.ts";

const run = promisify(execFile);
const WRITER = fileURLToPath(new URL("../testing/disk-writer.ts", import.meta.url));

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-disk-"));
  try {
    await work(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

test("concurrent adjacent reads get their own bytes, also at the end of the file", () =>
  withDirectory(async (directory) => {
    const content = Buffer.from(Array.from({ length: 2_550 }, (_, at) => at % 251));
    await writeFile(join(directory, "file"), content);
    const file = await realDisk.open(join(directory, "file"), "read");
    const reads = Array.from({ length: 30 }, async (_, n) => {
      const into = Buffer.alloc(100);
      const count = await file.read(into, 100 * n);
      assert.deepEqual(into.subarray(0, count), content.subarray(100 * n, 100 * (n + 1)));
    });
    await Promise.all([...reads, file.close()]);
  }));

/** Runs a shell line with `"$@"` as a process that writes 20,000 bytes, and returns its result. */
async function write(line: string, path: string): Promise<string> {
  const command = [process.execPath, "--import", "tsx", WRITER, path];
  const { stdout } = await run("sh", ["-c", line, "sh", ...command]);
  return stdout.trim();
}

test(
  "after a short write the rest is written, and its error is returned",
  exceptOnWindows("limit for the size of files"),
  () =>
    withDirectory(async (directory) => {
      // The kernel writes up to the limit and returns the count; only the next write fails.
      const path = join(directory, "file");
      assert.equal(await write(`ulimit -f 8; exec "$@"`, path), "EFBIG");
      const { size } = await stat(path);
      assert.equal(size > 0 && size < 20_000, true, `${size} bytes were written`);
    }),
);

/**
 * Mounts a file system of 16 KiB on a folder. Used in a separate namespace, so that the mount
 * disappears.
 */
const smallDiskAt = (folder: string): string => `mount -t tmpfs -o size=16k tmpfs ${folder}`;
const canMount =
  spawnSync("unshare", ["-rm", "sh", "-c", smallDiskAt(tmpdir())], { stdio: "ignore" }).status ===
  0;

test(
  "a full disk returns ENOSPC, and the bytes before remain",
  skipUnless(canMount, "mount namespaces"),
  () =>
    withDirectory(async (directory) => {
      const mount = smallDiskAt(directory);
      const line = `exec unshare -rm sh -c '${mount} && "$@" && wc -c < ${directory}/file' sh "$@"`;
      assert.equal(await write(line, join(directory, "file")), "ENOSPC\n16384");
    }),
);

test("errors name the system call and the path", () =>
  withDirectory(async (directory) => {
    const path = join(directory, "missing");
    await assert.rejects(realDisk.open(path, "read"), { code: "ENOENT", syscall: "open", path });
  }));

test(
  "a symbolic link is never opened in place of a file, and its target is unchanged",
  needsSymlinks,
  () =>
    withDirectory(async (directory) => {
      const target = join(directory, "target");
      const link = join(directory, "link");
      await writeFile(target, "of another");
      await symlink(target, link);
      for (const disk of [realDisk, ownersDisk]) {
        for (const mode of ["read", "write", "replace"] as const) {
          const expected = { code: "CONFIGURATION", message: /link is a symbolic link: / };
          await assert.rejects(disk.open(link, mode), expected);
        }
        await assert.rejects(disk.open(link, "create"), { code: "EEXIST" });
      }
      assert.equal(await readFile(target, "utf8"), "of another");
      // A loop in the path returns the error of the operating system.
      await symlink("loop", join(directory, "loop"));
      await assert.rejects(realDisk.open(join(directory, "loop", "x"), "read"), { code: "ELOOP" });
    }),
);

test("files are accessible only to the owner and the group", needsFileModes, () =>
  withDirectory(async (directory) => {
    const inner = join(directory, "inner");
    await realDisk.makeDirectory(inner);
    const file = await realDisk.open(join(inner, "file"), "create");
    await file.close();
    assert.equal((await stat(inner)).mode & 0o007, 0);
    assert.equal((await stat(join(inner, "file"))).mode & 0o007, 0);
    await chmod(inner, 0o700);
  }),
);

test("a file system without directory fsync is usable; one whose fsync fails is not", async () => {
  // The kernel returns EINVAL for directories of /proc, as for shared folders of VirtualBox.
  if (process.platform === "linux") {
    const descriptor = openSync("/proc", "r");
    assert.throws(() => fsyncSync(descriptor), { code: "EINVAL" });
    closeSync(descriptor);
    await realDisk.syncDirectory("/proc");
    assert.deepEqual([await syncDirectory("/proc"), syncDirectorySync("/proc")], [false, false]);
  }
  assert.deepEqual([await syncDirectory(tmpdir()), syncDirectorySync(tmpdir())], [true, true]);
  await assert.rejects(realDisk.syncDirectory("/missing"), { code: "ENOENT" });
});

test("only files open for writing can be fsynced, as Windows requires", () =>
  withDirectory(async (directory) => {
    const path = join(directory, "file");
    await writeFile(path, "");
    const file = await realDisk.open(path, "read");
    assert.throws(() => file.sync(), /is open for writing/);
    await file.close();
  }));

test("close waits for running calls", () =>
  withDirectory(async (directory) => {
    const path = join(directory, "file");
    const file = await realDisk.open(path, "create");
    const order: string[] = [];
    const written = file
      .write(new Uint8Array(3_000_000).fill(7), 0)
      .then(() => order.push("write"));
    const synced = file.sync().then(() => order.push("sync"));
    const closed = file.close().then(() => order.push("close"));
    await Promise.all([written, synced, closed]);
    assert.equal(order.at(-1), "close");
    assert.equal((await readFile(path)).length, 3_000_000);
  }));

test("directories are created with their parents, and errors are returned", () =>
  withDirectory(async (directory) => {
    await realDisk.makeDirectory(join(directory, "a", "b", "c"));
    await realDisk.makeDirectory(join(directory, "a", "b", "c"));
    assert.deepEqual(await realDisk.list(join(directory, "a", "b")), ["c"]);
    await writeFile(join(directory, "file"), "");
    await assert.rejects(realDisk.makeDirectory(join(directory, "file")), { code: "EEXIST" });
    const code = process.platform === "win32" ? "EEXIST" : "ENOTDIR";
    await assert.rejects(realDisk.makeDirectory(join(directory, "file", "x")), { code });
    if (process.platform !== "linux") return;
    // Node's own `recursive` option never returns here.
    await assert.rejects(realDisk.makeDirectory("/proc/nothing/here"), { code: "ENOENT" });
  }));

const FUSE = 0x65735546;
const ZFS = 0x2fc12fc1;

test("free space is computed from fragments, not from transfer sizes", () => {
  const bytes = (type: number, bsize: number, frsize?: number): number =>
    freeBytesOf({ bavail: 1000, type, bsize, ...(frsize === undefined ? {} : { frsize }) });
  const MiB = 1 << 20;
  // Docker Desktop, with versions of Node that return the fragment size, and with others.
  assert.equal(bytes(FUSE, MiB, 4096), 4_096_000);
  assert.equal(bytes(FUSE, MiB), 4_096_000);
  assert.equal(bytes(FUSE, 512), 512_000);
  // ZFS has large fragments.
  assert.equal(bytes(ZFS, 128 * 1024), 131_072_000);
});

test("O_DSYNC replaces fdatasync only on Linux, and not on copy-on-write file systems", () => {
  const ext4 = 0xef53;
  const xfs = 0x58465342;
  const btrfs = 0x9123683e;
  const zfs = 0x2fc12fc1;
  const overlay = 0x794c7630;
  for (const type of [ext4, xfs]) assert.equal(hasDurableOverwrites("linux", type), true);
  for (const type of [btrfs, zfs, overlay]) {
    assert.equal(hasDurableOverwrites("linux", type), false);
  }
  for (const os of ["darwin", "win32"]) assert.equal(hasDurableOverwrites(os, ext4), false);
});

test("a file whose name belongs to another one is not opened for durable writes", () =>
  withDirectory(async (directory) => {
    const path = join(directory, "file");
    const file = await realDisk.open(path, "create");
    await writeFile(`${path}.next`, "");
    await realDisk.rename(`${path}.next`, path);
    assert.equal(await file.openDurable?.(), undefined);
    await file.close();
  }));
