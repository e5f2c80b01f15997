/** Jobs that arrive at a waiting worker: their latency, and the server's CPU time. */
import type { Costed, Side } from "../../peers/queues/side.ts";
import { NO_REGRESSION } from "../../support/release.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf, type Row, type RowContext } from "../../support/row.ts";
import { percentile } from "../../support/statistics.ts";
import {
  comparisons,
  figuresOf,
  inTurns,
  type Rounds,
  startWorkers,
  withSides,
  WORKED_QUEUE,
} from "./contest.ts";

const BUSY_PER_SECOND = 50;
const QUIET_PER_SECOND = 5;
const WARM_UP_SECONDS = 3;
const ROUND_SECONDS = 4;

async function compare(context: RowContext, sides: readonly Side[]): Promise<RowResult[]> {
  const rounds = pairsOf(context);
  const seconds = context.quick ? 1 : ROUND_SECONDS;
  const arrive = (perSecond: number): Promise<Rounds<Costed<number[]>>> =>
    inTurns(sides, rounds, (side, seed) =>
      side.lone(WORKED_QUEUE, "arrive", { jobs: perSecond * seconds, perSecond, seed }),
    );
  const method = `${rounds} rounds of ${seconds} s, with random arrivals`;
  const cpuLines = (perSecond: number, measured: Rounds<Costed<number[]>>): RowResult[] =>
    comparisons(
      {
        row: `${perSecond} jobs/s, server CPU time per job`,
        unit: "us",
        note: `all threads; ${method}`,
      },
      figuresOf(measured, ({ result, serverSeconds }) => (serverSeconds * 1e6) / result.length),
      NO_REGRESSION,
    );

  await startWorkers(sides);
  const warmUp = {
    jobs: 4 * BUSY_PER_SECOND * WARM_UP_SECONDS,
    perSecond: 4 * BUSY_PER_SECOND,
    seed: rounds,
  };
  await inTurns(sides, 1, (side) => side.lone(WORKED_QUEUE, "arrive", warmUp));
  const busy = await arrive(BUSY_PER_SECOND);
  const quiet = await arrive(QUIET_PER_SECOND);

  // One round has too few jobs for a p99.
  const times = busy.map((costs) => [costs.flatMap(({ result }) => result)]);
  const latencyLines = (part: number): RowResult[] =>
    comparisons(
      {
        row: `${BUSY_PER_SECOND} jobs/s, enqueue to handler, p${part}`,
        unit: "ms",
        note: `over all jobs of ${method}`,
      },
      figuresOf(times, (all) => percentile(all, part / 100)),
      NO_REGRESSION,
    );
  return [
    ...latencyLines(50),
    ...latencyLines(99),
    ...cpuLines(BUSY_PER_SECOND, busy),
    ...cpuLines(QUIET_PER_SECOND, quiet),
  ];
}

export const row: Row = {
  run: (context) => withSides(context, "5 and 50 jobs/s", (sides) => compare(context, sides)),
};
