/** The known word that is most similar to a mistyped one; undefined if none is similar enough. */
export function nearest(
  word: string,
  known: Iterable<string>,
  distanceMax: number = Math.max(2, Math.floor(word.length / 3)),
): string | undefined {
  let best: string | undefined;
  let bestDistance = distanceMax + 1;
  for (const candidate of known) {
    if (Math.abs(candidate.length - word.length) >= bestDistance) continue;
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase(), bestDistance);
    if (distance < bestDistance) [best, bestDistance] = [candidate, distance];
  }
  return best;
}

/**
 * The optimal string alignment distance: the number of insertions, deletions, substitutions and adjacent swaps. It may
 * stop early and return `limit` once the distance reaches it.
 */
function editDistance(a: string, b: string, limit: number): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    let leastOfRow = i;
    for (let j = 1; j <= b.length; j++) {
      const replaced = at(last, j - 1) + (a[i - 1] === b[j - 1] ? 0 : 1);
      let least = Math.min(at(last, j) + 1, at(row, j - 1) + 1, replaced);
      const swapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      if (swapped) least = Math.min(least, at(beforeLast, j - 2) + 1);
      row.push(least);
      leastOfRow = Math.min(leastOfRow, least);
    }
    // Each row of the distance matrix is computed from the previous two, and distances never decrease. Once two
    // consecutive rows have no value below the limit, the result cannot be below it either.
    if (leastOfRow >= limit && Math.min(...last) >= limit) return limit;
    [beforeLast, last] = [last, row];
  }
  return at(last, b.length);
}

function at(row: readonly number[], position: number): number {
  return row[position] ?? 0;
}

/** Returns ` Did you mean "…"?` for appending to a message, or an empty string if no known word is similar. */
export function didYouMean(word: string, known: Iterable<string>): string {
  const similar = nearest(word, known);
  return similar === undefined ? "" : ` Did you mean "${similar}"?`;
}
