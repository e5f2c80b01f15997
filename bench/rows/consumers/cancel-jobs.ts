import { PeerAbsent } from "../../peers/programs.ts";
import { Side } from "../../peers/queues/side.ts";
import { ratedAgainst, type RowResult, skipped } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";

const TITLE = { row: "cancelJobs, against drain() of BullMQ", unit: "records/s" };
const ROUNDS = 3;
const JOBS = 20_000;
const JOBS_PER_CALL = 1_000;

/** Empties a queue of waiting jobs with ids. The systems take turns. */
async function compare({ directory, quick }: RowContext): Promise<RowResult[]> {
  await using theirs = await Side.start("BullMQ", directory);
  await using ours = await Side.start("proglog", directory);
  const records = JOBS / (quick ? 5 : 1);
  const measure = async (side: Side): Promise<number> => {
    await side.enqueueWithIds("jobs", { records, loops: 1, jobsPerCall: JOBS_PER_CALL });
    return side.cancelWaiting("jobs");
  };
  const rounds: { readonly value: number; readonly limit: number }[] = [];
  while (rounds.length < ROUNDS) {
    rounds.push({ value: await measure(ours), limit: await measure(theirs) });
  }
  const note = `${records} waiting jobs with ids a round, and no worker; Redis with appendfsync always, which also frees their memory`;
  const measured = {
    value: median(rounds.map(({ value }) => value)),
    limit: median(rounds.map(({ limit }) => limit)),
    ratio: median(rounds.map(({ value, limit }) => value / limit)),
  };
  return [ratedAgainst({ ...TITLE, note }, measured, { is: ">=", bound: 0.5 })];
}

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped(TITLE, ">= 0.5x", error.message)];
  }
}

export const row: Row = { run };
