import { spawnSync } from "node:child_process";

/** Returns git's output, or undefined if git is missing or fails. The checkout may belong to another user. */
export function runGit(root: string, args: readonly string[]): string | undefined {
  const all = ["-c", `safe.directory=${root}`, ...args];
  const { status, stdout } = spawnSync("git", all, { cwd: root, encoding: "utf8" });
  return status === 0 ? stdout : undefined;
}
