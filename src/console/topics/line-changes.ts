import * as limits from "../limits.ts";

export interface ChangedLine {
  readonly kind: "same" | "removed" | "added";
  readonly text: string;
}

/**
 * Computes a line diff using the longest common subsequence. If there are too many lines to compare between the common
 * prefix and suffix, the old lines there are reported as removed and the new ones as added.
 */
export function lineChanges(before: readonly string[], after: readonly string[]): ChangedLine[] {
  const shorter = Math.min(before.length, after.length);
  let head = 0;
  let tail = 0;
  while (head < shorter && before[head] === after[head]) head += 1;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail += 1;
  const old = before.slice(head, before.length - tail);
  const now = after.slice(head, after.length - tail);
  const fits = old.length * now.length <= limits.comparedLinePairsMax;
  const lengths = fits ? old.map(() => new Uint16Array(now.length)) : [];
  const common = (i: number, j: number): number => lengths[i]?.[j] ?? 0;
  for (const [i, row] of [...lengths.entries()].reverse()) {
    for (let j = now.length - 1; j >= 0; j--) {
      row[j] =
        old[i] === now[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const same = (text: string): ChangedLine => ({ kind: "same", text });
  const lines = after.slice(0, head).map(same);
  for (let i = 0, j = 0; i < old.length || j < now.length;) {
    const isRemoved = i < old.length && common(i + 1, j) >= common(i, j + 1);
    const kind = old[i] === now[j] ? "same" : isRemoved ? "removed" : "added";
    lines.push({ kind, text: (kind === "added" ? now[j] : old[i]) ?? "" });
    if (kind !== "added") i += 1;
    if (kind !== "removed") j += 1;
  }
  return lines.concat(after.slice(after.length - tail).map(same));
}
