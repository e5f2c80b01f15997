/** Finds the test files that may not have passed yet in their present form. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** Holds the hash of a commit whose test files have all passed. */
export const RECORD = ".ci/passed";

/**
 * Returns the paths that differ from the recorded commit, including uncommitted and untracked ones. Returns undefined
 * if git does not have that commit, as in a shallow clone or after a rebase.
 */
export function findChanged(root: string): Set<string> | undefined {
  const commit = readFileSync(join(root, RECORD), "utf8").trim();
  // A name such as HEAD would move with each commit, and hide all changes.
  if (!/^[0-9a-f]{7,}$/.test(commit)) return undefined;
  const changed = listPaths(root, ["diff", "-z", "--name-only", "--no-renames", commit, "--"]);
  const untracked = listPaths(root, ["ls-files", "-z", "--others", "--exclude-standard"]);
  return changed && untracked && new Set([...changed, ...untracked]);
}

function listPaths(root: string, args: readonly string[]): string[] | undefined {
  const { status, stdout } = spawnSync("git", args, { cwd: root, encoding: "utf8" });
  return status === 0 ? stdout.split("\0").filter((path) => path !== "") : undefined;
}
