import { KEYS } from "../../peers/queues/loads.ts";
import { type BacklogRounds, checkOrder, Side } from "../../peers/queues/side.ts";
import { ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs, median, percentile } from "../../support/statistics.ts";

const FAILING_KEYS = 100;
const RECORDS_PER_SECOND = 1_000;
const BACKLOG_SECONDS = 0.5;

/** What the order by key costs: keys that fail, one key alone, and the loop, which needs no such order. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using side = await Side.start("proglog", context.directory);
  const drain = { concurrency: 1, seconds: BACKLOG_SECONDS };
  const oneKey = side.backlog("one-key", { records: 5_000, keys: 1 }, drain);
  const loop = side.backlog("loop", { records: 100_000, keys: KEYS }, { isLoop: true, ...drain });
  return [
    await failingKeys(side, context),
    await rateRow("consumer, one key", "run(); each record needs a commit", oneKey, context),
    await rateRow("consumer, for await", "in the order of the partition", loop, context),
  ];
}

async function failingKeys(side: Side, context: RowContext): Promise<RowResult> {
  const seconds = context.quick ? 2 : 2.5;
  const p99 = async (areFailing: boolean): Promise<number> => {
    const sideKeys = { count: FAILING_KEYS, areFailing };
    const stream = { perSecond: RECORDS_PER_SECOND, seconds, sideKeys };
    return percentile(await side.stream(areFailing ? "failing" : "healthy", stream), 0.99);
  };
  const measured = await inPairs(
    pairsOf(context),
    () => p99(true),
    () => p99(false),
  );
  const row = `consumer beside ${FAILING_KEYS} failing keys, p99`;
  const note =
    `from publish to handler for the other keys, ${RECORDS_PER_SECOND} records/s for ${seconds} s a round; ` +
    `a tenth of the records have the failing keys, each of which is retried every second; ` +
    `the limit is the same load without failures`;
  return ratedAgainst({ row, unit: "ms", note }, measured, { is: "<", bound: 1.25 });
}

async function rateRow(
  row: string,
  method: string,
  rounds: BacklogRounds,
  context: RowContext,
): Promise<RowResult> {
  for (let round = 0; round <= pairsOf(context); round++) await rounds.run(round === 0);
  checkOrder(rounds);
  const note =
    `${method}; a backlog, for up to ${BACKLOG_SECONDS} s a round, until the last result is acknowledged; ` +
    `processor time a record, client + server: ${String(rounds.usage)}`;
  return told({ row, unit: "records/s", note }, median(rounds.rates));
}

export const row: Row = { run };
