import {
  batchEndOffset,
  batchHasGaps,
  DEFAULT_TOPIC,
  MAY_BE_INCOMPLETE,
  readBatchHeader,
} from "#base";
import type { Offsets, Topic } from "#clients/node";
import { openBatch } from "#storage/compression";

/**
 * Returns the offset at which the last `count` records of a partition begin. Subtracting `count` from the end is not
 * enough, because some offsets may have no record. So this reads backward, doubling the range each time, until it has
 * counted enough records.
 */
export async function startOfLast(
  log: Topic,
  { lowest, next, stable = next }: Offsets,
  count: number,
  signal: AbortSignal,
): Promise<number> {
  if (log.name === DEFAULT_TOPIC) return Math.max(lowest, next - count);
  let missing = count;
  let to = stable;
  for (let size = count; missing > 0; size *= 2) {
    if (to - missing <= lowest) return lowest;
    const from = Math.max(lowest, to - size);
    for (const run of (await runsIn(log, from, to, signal)).reverse()) {
      if (run.to - run.from >= missing) return run.to - missing;
      missing -= run.to - run.from;
    }
    to = from;
  }
  return to;
}

/** The ranges of consecutive records from `from` up to but not including `to`. */
async function runsIn(
  log: Topic,
  from: number,
  to: number,
  signal: AbortSignal,
): Promise<{ from: number; to: number }[]> {
  const runs: { from: number; to: number }[] = [];
  const add = (first: number, next: number): void => {
    const run = { from: Math.max(from, first), to: Math.min(to, next) };
    if (run.from >= run.to) return;
    const last = runs.at(-1);
    if (last?.to === run.from) last.to = run.to;
    else runs.push(run);
  };
  const range = { from, limit: to - from, minOffset: to - 1, signal, ...MAY_BE_INCOMPLETE };
  for await (const batches of log.batches({ ...range, consistency: "stale" })) {
    for (const batch of batches) {
      const { baseOffset, recordCount } = readBatchHeader(batch);
      if (baseOffset >= to) return runs;
      if (recordCount === 0) continue;
      if (!batchHasGaps(batch)) {
        add(baseOffset, batchEndOffset(batch));
        continue;
      }
      const cursor = await openBatch(batch);
      while (cursor.next()) add(cursor.offset, cursor.offset + 1);
    }
  }
  return runs;
}
