import { Side } from "../../peers/queues/side.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs, percentile } from "../../support/statistics.ts";

const FAILING_KEYS = 100;
const RECORDS_PER_SECOND = 1_000;

/** Keys that fail must not delay the others. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using side = await Side.start("proglog", context.directory);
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
  return [ratedAgainst({ row, unit: "ms", note }, measured, { is: "<", bound: 1.25 })];
}

export const row: Row = { run };
