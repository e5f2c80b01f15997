/** The seed that the runner gives to all property tests. */
import { runGit } from "./git.ts";

export const FIXED_SEED = 1;

/** Each commit tries new inputs, and two runs of one commit try the same. Without git, the seed is fixed. */
export function seedOfCommit(root: string): number {
  const hash = runGit(root, ["rev-parse", "HEAD"]);
  // Seven hexadecimal digits fit into fast-check's signed 32-bit seed.
  return hash === undefined ? FIXED_SEED : Number.parseInt(hash.slice(0, 7), 16);
}

/** Returns undefined unless the text is a signed 32-bit integer. */
export function parseSeed(text: string): number | undefined {
  const seed = Number(text);
  return /^-?\d+$/.test(text) && seed === (seed | 0) ? seed : undefined;
}
