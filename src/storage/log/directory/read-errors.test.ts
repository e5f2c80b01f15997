/** A read error in a data directory must not count as a missing file. */
import assert from "node:assert/strict";
import promises, { mkdir, readdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { needsSymlinks } from "../../../../test/support/capabilities.ts";
import { failCalls, systemError } from "../../../../test/support/file-errors.ts";
import { makeFolder } from "../../../../test/support/program.ts";
import type { Disk } from "../disk/disk.ts";
import { realDisk } from "../disk/real-disk.ts";
import { directoryState, openDataDirectory } from "./data-directory.ts";

const FAILED = { code: "STORAGE_FAILED", message: /EIO/ };

function failingToList(directory: string, code: string = "EIO"): Disk {
  const list: Disk["list"] = (path) =>
    path === directory ? Promise.reject(systemError(code, "scandir")) : realDisk.list(path);
  return { ...realDisk, list };
}

test("an unreadable log without meta.json gets no new identity", async (t) => {
  const path = makeFolder(t);
  const log = join(path, "logs", "default");
  await mkdir(log, { recursive: true });
  await writeFile(join(log, "raft.state"), "");
  await assert.rejects(openDataDirectory(path, { disk: failingToList(log) }), FAILED);
  assert.deepEqual(await readdir(path), ["logs"]);
});

test("a stray file and an unreadable lost+found in logs/ do not block the first start", async (t) => {
  const path = makeFolder(t);
  const lost = join(path, "logs", "lost+found");
  await mkdir(lost, { recursive: true });
  await writeFile(join(path, "logs", "notes.txt"), "");
  await using opened = await openDataDirectory(path, { disk: failingToList(lost, "EACCES") });
  assert.ok(opened.fresh);
});

test("an unreadable directory does not count as used, which would skip its restore", async (t) => {
  const path = makeFolder(t);
  await assert.rejects(directoryState(path, failingToList(path)), FAILED);
  assert.equal(await directoryState(join(path, "missing")), "none");
});

test("a read error does not skip the check for symbolic links", needsSymlinks, async (t) => {
  const path = makeFolder(t);
  await symlink(makeFolder(t), join(path, "logs"));
  using _failing = failCalls(promises, "lstat", join(path, "logs"));
  await assert.rejects(openDataDirectory(path), FAILED);
});
