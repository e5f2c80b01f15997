/** The seed that the runner gives to all property tests. */
import { spawnSync } from "node:child_process";

export const FIXED_SEED = 1;

/** Each commit tries new inputs, and two runs of one commit try the same. Without git, the seed is fixed. */
export function seedOfCommit(root: string): number {
  const { status, stdout } = spawnSync("git", ["rev-parse", "HEAD"], {
    cwd: root,
    encoding: "utf8",
  });
  // Seven hexadecimal digits fit into fast-check's signed 32-bit seed.
  return status === 0 ? Number.parseInt(stdout.slice(0, 7), 16) : FIXED_SEED;
}

/** Returns undefined unless the text is a signed 32-bit integer. */
export function parseSeed(text: string): number | undefined {
  const seed = Number(text);
  return /^-?\d+$/.test(text) && seed === (seed | 0) ? seed : undefined;
}
