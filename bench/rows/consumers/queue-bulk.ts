import { PeerAbsent } from "../../peers/programs.ts";
import { Side } from "../../peers/queues/side.ts";
import { ratedAgainst, type RowResult, skipped } from "../../support/result.ts";
import { pairsOf, type Row, type RowContext } from "../../support/row.ts";
import { inPairs } from "../../support/statistics.ts";

const TITLE = { row: "queue.addAll, against addBulk of BullMQ", unit: "records/s" };
const JOBS = 20_000;
const JOBS_PER_CALL = 1_000;

/** Fills a queue in bulk. Emptying it after each round also checks the number of its jobs. */
async function compare(context: RowContext): Promise<RowResult[]> {
  await using theirs = await Side.start("BullMQ", context.directory);
  await using ours = await Side.start("proglog-queue", context.directory);
  const records = JOBS / (context.quick ? 10 : 1);
  const measure = (side: Side) => async (): Promise<number> => {
    const rate = await side.enqueueWithIds("jobs", {
      records,
      loops: 1,
      jobsPerCall: JOBS_PER_CALL,
    });
    await side.cancelWaiting("jobs");
    return rate;
  };
  const measured = await inPairs(pairsOf(context), measure(ours), measure(theirs));
  const note = `${records} jobs with new ids a round, ${JOBS_PER_CALL} per call; Redis with appendfsync always`;
  return [ratedAgainst({ ...TITLE, note }, measured, { is: ">=", bound: 1 })];
}

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped(TITLE, ">= 1x", error.message)];
  }
}

export const row: Row = { run };
