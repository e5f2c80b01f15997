import { PeerAbsent } from "../../peers/programs.ts";
import { Side } from "../../peers/queues/side.ts";
import { latencyRows } from "../../support/latencies.ts";
import { skipped } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";

const ROW = "consumer, publish to handler, against BullMQ";
const GOAL: Goal = { is: "<=", bound: 2 };
const STREAM = { perSecond: 50, seconds: 2 } as const;
const WARM_UP_SECONDS = 4;

/** The way of one record to an idle worker. */
async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    const goal = `${GOAL.is} ${GOAL.bound}x`;
    return [skipped({ row: `${ROW}, p50`, unit: "ms" }, goal, error.message)];
  }
}

async function compare(context: RowContext): Promise<RowResult[]> {
  await using theirs = await Side.start("BullMQ", context.directory);
  await using ours = await Side.start("proglog", context.directory);
  for (const side of [ours, theirs]) await side.warmUp("jobs", WARM_UP_SECONDS);
  const times = { ours: [] as number[][], limits: [] as number[][][] };
  for (let round = 0; round < pairsOf(context); round++) {
    times.ours.push(await ours.stream("jobs", STREAM));
    times.limits.push([await theirs.stream("jobs", STREAM)]);
  }
  const note =
    `from the call that publishes to the start of the handler, in one process; ` +
    `${STREAM.perSecond} records/s for ${STREAM.seconds} s a round; BullMQ on Redis with appendfsync always`;
  return latencyRows({ row: ROW, note }, times, { p50: GOAL });
}

export const row: Row = { run };
