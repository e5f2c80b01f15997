import { type Filter, findCells, sample } from "./plan.ts";
import { runSchedule } from "./run.ts";
import type { Schedule } from "./schedule.ts";

export { runSchedule };

export interface ExploreOptions extends Filter {
  readonly seed: number;
  /** Default: one for each pair in each state. */
  readonly schedules?: number | undefined;
  /** Runs only one worker's part. The sample does not depend on the number of workers. */
  readonly shard?: { readonly index: number; readonly count: number };
  /** Stops at the first violation that matches. */
  readonly until?: RegExp | undefined;
}

export interface Finding {
  readonly schedule: Schedule;
  readonly violation: string;
}

/** Numbers of schedules. */
export type Counts = Map<string, number>;

export interface Exploration {
  /** These two have a key for everything that the filter selects. */
  readonly byPair: Counts;
  readonly byCell: Counts;
  readonly byOutcome: Counts;
  /** Has the keys `all`, `overlapped` and `both held`. */
  readonly totals: Counts;
  readonly findings: Finding[];
}

export async function explore(
  options: ExploreOptions,
  onFinding?: (finding: Finding) => void,
): Promise<Exploration> {
  const cells = await findCells(options);
  const { seed, schedules = cells.length, shard = { index: 0, count: 1 }, until } = options;
  const result: Exploration = {
    byPair: new Map(cells.map(({ pair }) => [pair, 0])),
    byCell: new Map(cells.map(({ state, pair }) => [`${state} ${pair}`, 0])),
    byOutcome: new Map(),
    totals: new Map(),
    findings: [],
  };
  let number = 0;
  for (const { cell, schedule } of sample(cells, seed, schedules)) {
    if (number++ % shard.count !== shard.index) continue;
    const { violation, hasOverlapped } = await runSchedule(schedule);
    add(result.byPair, cell.pair, 1);
    add(result.byCell, `${cell.state} ${cell.pair}`, 1);
    add(result.byOutcome, schedule.outcome, 1);
    add(result.totals, "all", 1);
    add(result.totals, "overlapped", Number(hasOverlapped));
    add(result.totals, "both held", Number(schedule.secondCall > 0));
    if (violation === undefined) continue;
    result.findings.push({ schedule, violation });
    onFinding?.({ schedule, violation });
    if (until?.test(violation) === true) break;
  }
  return result;
}

/** Adds the part of another worker to `total`. */
export function mergeInto(total: Exploration, part: Exploration): Exploration {
  for (const field of ["byPair", "byCell", "byOutcome", "totals"] as const) {
    for (const [key, count] of part[field]) add(total[field], key, count);
  }
  for (const finding of part.findings) total.findings.push(finding);
  return total;
}

function add(counts: Counts, key: string, count: number): void {
  counts.set(key, (counts.get(key) ?? 0) + count);
}
