/** Finds the test files that may not have passed yet in their present form. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { runGit } from "../runner/git.ts";

/** Holds the hash of a commit whose test files have all passed. */
export const RECORD = ".ci/passed";

/** The rollback tests only name one of the runs in a shared table. */
const ROLLBACK_TEST = /^test\/system\/upgrade\/upgrade-(features|tiered)\.system\.ts$/;
const ROLLBACK_TABLE = /^test\/system\/upgrade\/(features\/|rollback\.ts$)/;

/**
 * Returns those of the files that differ from the recorded commit, including uncommitted and untracked ones. Returns
 * undefined if git cannot find that commit, as in a shallow clone or after a rebase.
 */
export function findChanged(root: string, files: readonly string[]): string[] | undefined {
  const commit = readFileSync(join(root, RECORD), "utf8").trim();
  // A name such as HEAD would move with each commit, and hide all changes.
  if (!/^[0-9a-f]{7,}$/.test(commit)) return undefined;
  const changed = runGit(root, ["diff", "-z", "--name-only", "--no-renames", commit, "--"]);
  const untracked = runGit(root, ["ls-files", "-z", "--others", "--exclude-standard"]);
  if (changed === undefined || untracked === undefined) return undefined;
  const paths = new Set(`${changed}${untracked}`.split("\0"));
  const hasTableChanged = [...paths].some((path) => ROLLBACK_TABLE.test(path));
  return files.filter((file) => paths.has(file) || (hasTableChanged && ROLLBACK_TEST.test(file)));
}
