import { randomBytes } from "node:crypto";
import type { Stats } from "node:fs";
import { lstat, open, readdir, readFile, realpath, stat, unlink } from "node:fs/promises";
import { join } from "node:path";
import { ProglogError, shellWord } from "#base";
import { symbolicLinkError } from "../disk/disk-errors.ts";

const WRITABLE_BY_ALL = 0o002;

/**
 * Rejects with `CONFIGURATION` if other users of this machine could read, replace or create files
 * in a data directory: it belongs to a user other than root and the current one, or is writable by
 * all users. In a shared directory such as `/tmp`, another user can create the directory first.
 *
 * Write permission for the group is allowed, because Kubernetes (`fsGroup`) and many administrators
 * use it. The following are accepted with any owner and mode:
 *
 * - A mount point. Only an administrator can mount, and a container has no other users. Volumes
 *   often have an owner from the host, or mode 0777 (the provisioners of k3s, kind and minikube).
 * - A file system without owners and modes: shared folders of virtual machines, NFS with
 *   `all_squash`.
 */
export async function rejectSharedDirectory(directory: string): Promise<void> {
  const user = process.geteuid?.();
  // Windows has no numeric user ids.
  if (user === undefined) return;
  const found = await stat(directory);
  const isOthers = found.uid !== 0 && found.uid !== user;
  const isOpenToAll = (found.mode & WRITABLE_BY_ALL) !== 0;
  if (!isOthers && !isOpenToAll) return;
  if ((await isMountPoint(directory)) || (await hasFixedOwners(directory, found))) return;
  const reason = isOthers
    ? `it belongs to user ${found.uid}, who could read and replace its files, but this process is running as ` +
      `user ${user}. Run proglog as user ${found.uid}`
    : "it is world-writable, so any user could replace its files. Choose another directory";
  const command = isOthers ? `chown -R ${user}` : "chmod o-w";
  throw new ProglogError(
    "CONFIGURATION",
    `the data directory ${directory} is not safe to use: ${reason}, or, if no other user has put files ` +
      `there, run: ${command} ${shellWord(directory)}`,
    { details: { directory, owner: String(found.uid), user: String(user) } },
  );
}

/**
 * Returns `logs` and its subdirectories, or an empty array if `logs` does not exist. Rejects with `CONFIGURATION` if
 * one of them is a symbolic link.
 */
export async function logDirectories(logs: string): Promise<string[]> {
  const found = await lstat(logs).catch(unlessAbsent);
  if (found?.isSymbolicLink() === true) throw symbolicLinkError(logs);
  if (found?.isDirectory() !== true) return [];
  const directories = [logs];
  for (const entry of await readdir(logs, { withFileTypes: true })) {
    if (entry.isSymbolicLink()) throw symbolicLinkError(join(logs, entry.name));
    if (entry.isDirectory()) directories.push(join(logs, entry.name));
  }
  return directories;
}

/** A `catch` handler that returns undefined if the directory does not exist, and rethrows all other errors. */
export function unlessAbsent(error: unknown): undefined {
  const { code } = error as NodeJS.ErrnoException;
  if (code !== "ENOENT" && code !== "ENOTDIR") throw error;
}

/** Whether the directory is a mount point; always false if this is not Linux. */
async function isMountPoint(directory: string): Promise<boolean> {
  const mounts = await readFile("/proc/self/mountinfo", "utf8").catch(() => "");
  const path = await realpath(directory);
  return mounts.split("\n").some((line) => unescaped(line.split(" ")[4] ?? "") === path);
}

/**
 * Decodes `/proc/self/mountinfo`, which writes space, tab, line feed and backslash as three octal
 * digits.
 */
function unescaped(path: string): string {
  return path.replace(/\\([0-7]{3})/g, (_, digits: string) =>
    String.fromCharCode(parseInt(digits, 8)),
  );
}

/**
 * Detects a file system that ignores owners and modes. Creates a test file with mode 0600, and returns true if the file
 * has the same owner and world-writable bit as the directory (`found`).
 */
export async function hasFixedOwners(
  directory: string,
  found: Pick<Stats, "uid" | "mode">,
): Promise<boolean> {
  const path = join(directory, `OWNER.${randomBytes(8).toString("hex")}.tmp`);
  const file = await open(path, "wx", 0o600).catch(() => undefined);
  if (file === undefined) return false;
  try {
    const made = await file.stat();
    return (
      made.uid === found.uid && (made.mode & WRITABLE_BY_ALL) === (found.mode & WRITABLE_BY_ALL)
    );
  } finally {
    await file.close();
    await unlink(path);
  }
}
