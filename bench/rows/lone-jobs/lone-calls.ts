/** Each call waits for the previous one: the rates, and the CPU time of client and server. */
import type { Costed, Side } from "../../peers/queues/side.ts";
import { NO_REGRESSION } from "../../support/release.ts";
import { type RowResult, told } from "../../support/result.ts";
import { pairsOf, type Row, type RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";
import {
  comparisons,
  figuresOf,
  inTurns,
  startWorkers,
  withSides,
  WORKED_QUEUE,
} from "./contest.ts";

interface Load {
  readonly name: string;
  /** Per round. */
  readonly jobs: number;
  readonly rounds?: number;
  /** The result is in jobs per second. */
  readonly run: (side: Side, jobs: number) => Promise<Costed<number>>;
}

const WARM_UP_ROUNDS = 3;
/** The usual five rounds cannot resolve a difference of 5 %. */
const ROUNDS = 12;
/** Each of these rounds starts a new worker, and compilation and garbage collection vary its CPU time by a third. */
const HANDLING_ROUNDS = 60;

const WITH_ID: Load = {
  name: "one enqueue with an id",
  jobs: 300,
  run: (side, jobs) => side.lone("enqueued", "enqueue", jobs),
};
const DELAYED: Load = {
  name: "one delayed enqueue",
  jobs: 200,
  run: (side, jobs) => side.lone("delayed", "enqueueDelayed", jobs),
};
const LOADS: readonly Load[] = [
  WITH_ID,
  DELAYED,
  {
    name: "one enqueue and wait",
    jobs: 100,
    run: (side, jobs) => side.lone(WORKED_QUEUE, "enqueueAndWait", jobs),
  },
  handling(1, 300),
  handling(10, 1_500),
];

function handling(concurrency: number, jobsPerRound: number): Load {
  const queue = `handled-${concurrency}`;
  return {
    name: `handle with concurrency ${concurrency}`,
    jobs: jobsPerRound,
    rounds: HANDLING_ROUNDS,
    async run(side, jobs) {
      await side.lone(queue, "fill", jobs);
      return side.lone(queue, "handle", { jobs, concurrency });
    },
  };
}

async function compare(context: RowContext, sides: readonly Side[]): Promise<RowResult[]> {
  const results: RowResult[] = [];
  const ourRates = new Map<Load, number>();
  await startWorkers(sides);
  for (const load of LOADS) {
    const rounds = context.quick ? pairsOf(context) : (load.rounds ?? ROUNDS);
    const jobs = load.jobs / (context.quick ? 4 : 1);
    await inTurns(sides, WARM_UP_ROUNDS, (side) => load.run(side, jobs));
    const measured = await inTurns(sides, rounds, (side) => load.run(side, jobs));
    const rates = figuresOf(measured, ({ result }) => result);
    const micros = figuresOf(
      measured,
      (cost) => ((cost.clientSeconds + cost.serverSeconds) * 1e6) / jobs,
    );
    const note = `${rounds} rounds of ${jobs} jobs`;
    results.push(
      ...comparisons({ row: load.name, unit: "jobs/s", note }, rates),
      ...comparisons(
        { row: `${load.name}, CPU time`, unit: "us", note: "client and server" },
        micros,
        NO_REGRESSION,
      ),
    );
    ourRates.set(load, median(rates[0] ?? []));
  }
  const named = { row: `${DELAYED.name}, against ${WITH_ID.name}`, unit: "jobs/s" };
  return [...results, told(named, ourRates.get(DELAYED) ?? NaN, ourRates.get(WITH_ID))];
}

export const row: Row = {
  run: (context) => withSides(context, "one job at a time", (sides) => compare(context, sides)),
};
