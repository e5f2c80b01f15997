import { ratedAgainst } from "./result.ts";
import type { Goal, RowResult } from "./result.ts";
import { median, percentile } from "./statistics.ts";

/** The duration of each call in milliseconds, in several rounds. */
export interface Latencies {
  readonly ours: readonly number[][];
  /**
   * The limits for each round. Several lists of one round are sequential steps of the same call.
   */
  readonly limits: readonly (readonly number[][])[];
}

/** Measures sequential calls. */
export async function timesOf(
  count: number,
  call: (n: number) => Promise<unknown>,
): Promise<number[]> {
  const times: number[] = [];
  for (let n = 0; n < count; n++) {
    const startMs = performance.now();
    await call(n);
    times.push(performance.now() - startMs);
  }
  return times;
}

/** Measures both sides alternately. The first round warms up and does not count. */
export async function latencyRounds(
  rounds: number,
  ours: () => Promise<number[]>,
  limits: () => Promise<number[][]>,
): Promise<Latencies> {
  const measured = { ours: [] as number[][], limits: [] as number[][][] };
  for (let round = 0; round <= rounds; round++) {
    const value = await ours();
    const limit = await limits();
    if (round === 0) continue;
    measured.ours.push(value);
    measured.limits.push(limit);
  }
  return measured;
}

/** Makes `count` calls in total from several concurrent loops. Returns the calls per second. */
export async function callsPerSecond(
  loops: number,
  count: number,
  call: (n: number) => Promise<unknown>,
): Promise<number> {
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < count) await call(next++);
  };
  const startMs = performance.now();
  await Promise.all(Array.from({ length: loops }, loop));
  return (count * 1000) / (performance.now() - startMs);
}

/** One row for the median, and one for the 99th percentile if that has a goal. */
export function latencyRows(
  named: { readonly row: string; readonly note: string },
  { ours, limits }: Latencies,
  goals: { readonly p50: Goal; readonly p99?: Goal },
): RowResult[] {
  return ([50, 99] as const).flatMap((part) => {
    const of = (times: readonly number[]): number => percentile(times, part / 100);
    const values = ours.map(of);
    const bounds = limits.map((steps) => steps.reduce((sum, times) => sum + of(times), 0));
    const ratio = median(values.map((value, round) => value / (bounds[round] ?? NaN)));
    const measured = { value: median(values), limit: median(bounds), ratio };
    const line = { row: `${named.row}, p${part}`, unit: "ms", note: named.note };
    const goal = part === 50 ? goals.p50 : goals.p99;
    return goal === undefined ? [] : [ratedAgainst(line, measured, goal)];
  });
}
