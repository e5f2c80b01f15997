/**
 * Orders the due rounds. A cancelled round loses all its work, so cheap rounds must not wait behind a round that may
 * never finish.
 */
import * as limits from "../limits.ts";

export interface QueuedRound {
  /** The round takes about as long as copying this number of bytes. */
  readonly costBytes: number;
  readonly overdueMs: number;
}

/** The cost of a round over `bytes` of records, which needs `fetches` requests to the archive. */
export function costBytesOf(bytes: number, fetches: number): number {
  return limits.compactionRoundCostBytes + bytes + fetches * limits.compactionFetchCostBytes;
}

/**
 * Sorts rounds by cost, cheapest first. A round's cost is discounted the longer it has been due. Otherwise, cheap
 * rounds that keep becoming due could fill every leader's term, and an expensive round would never run.
 */
export function inOrder<Round extends QueuedRound>(rounds: readonly Round[]): Round[] {
  const rankOf = ({ costBytes, overdueMs }: Round): number =>
    costBytes /
    Math.min(1 + overdueMs / limits.compactionAgeingMs, limits.compactionAgeingFactorMax);
  return rounds.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** The rounds that may run before `next`. Together they cost less than it does, so they cannot starve it. */
export function overtaking<Round extends QueuedRound>(
  rounds: readonly Round[],
  next: QueuedRound,
): Round[] {
  const chosen: Round[] = [];
  let leftBytes = next.costBytes;
  for (const round of inOrder(rounds)) {
    if (round.costBytes >= leftBytes) continue;
    chosen.push(round);
    leftBytes -= round.costBytes;
  }
  return chosen;
}
