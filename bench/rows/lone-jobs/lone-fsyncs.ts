/** The fsyncs of a quiet queue. It has its own servers, because tracing slows them down. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Side } from "../../peers/queues/side.ts";
import { FsyncTrace } from "../../support/fsync-trace.ts";
import { rated, type RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { comparisons, inTurns, startWorkers, withSides, WORKED_QUEUE } from "./contest.ts";

const PER_SECOND = 4;
const NAMED = { row: `${PER_SECOND} jobs/s, fsyncs per job`, unit: "fsyncs" };
const FSYNCS_MAX = 3.5;
const JOBS = 60;
const WARM_UP_JOBS = 20;
/** Long enough for a server to finish the work that it postpones until it is idle. */
const IDLE_MS = 1_500;

async function run(context: RowContext): Promise<RowResult[]> {
  const jobs = context.quick ? JOBS / 4 : JOBS;
  const traces: FsyncTrace[] = [];
  const wrapperOf = (at: number): readonly string[] => {
    traces[at] = new FsyncTrace(join(context.directory, `trace-${at}`));
    return traces[at].wrapper;
  };
  const compare = async (sides: readonly Side[]): Promise<RowResult[]> => {
    await startWorkers(sides);
    await inTurns(sides, 1, (side) => side.lone(WORKED_QUEUE, "enqueueAndWait", WARM_UP_JOBS));
    await sleep(IDLE_MS);
    const counts = await inTurns(sides, 1, async (side) => {
      const trace = traces[sides.indexOf(side)] as FsyncTrace;
      const before = trace.count();
      await side.lone(WORKED_QUEUE, "arrive", { jobs, perSecond: PER_SECOND, seed: 1 });
      await sleep(IDLE_MS);
      return (trace.count() - before) / jobs;
    });
    const note = `${jobs} jobs with random arrivals, each enqueued and handled; all files of the server`;
    return [
      rated({ ...NAMED, note }, counts[0]?.[0] ?? NaN, { is: "<=", bound: FSYNCS_MAX }),
      // With its defaults, Redis fsyncs only a snapshot every few minutes, so there is no ratio.
      ...comparisons(NAMED, counts).map((line) =>
        line.limit === 0 ? { ...line, ratio: null } : line,
      ),
    ];
  };
  return withSides(context, NAMED.row, compare, wrapperOf);
}

export const row: Row = { run };
