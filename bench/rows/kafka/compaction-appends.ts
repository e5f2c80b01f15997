import { setTimeout as sleep } from "node:timers/promises";
import { CompactionDriver } from "../../peers/compaction-driver.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { percentile } from "../../support/statistics.ts";
import {
  benchOf,
  compact,
  MANY_KEYS,
  paired,
  scaled,
  startFilled,
  topicOf,
} from "./compaction-rounds.ts";

const ROW = "append p99 during a round over 5 million keys";
const APPENDS_PER_SECOND = 500;
const WARM_UP_PER_SECOND = 5_000;
const TIMES = {
  whole: { warmUpMs: 10_000, restMs: 40_000 },
  quick: { warmUpMs: 500, restMs: 1_000 },
} as const;

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return [await measure(context)];
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: ROW, unit: "-" }, "-", error.message)];
  }
}

async function measure(context: RowContext): Promise<RowResult> {
  const { warmUpMs, restMs } = context.quick ? TIMES.quick : TIMES.whole;
  await using java = await CompactionDriver.start();
  const bench = benchOf(java, context);
  const load = scaled(bench, MANY_KEYS);
  await using side = await startFilled(bench, load, {});
  const topic = topicOf(side, { name: "appends" });
  await java.create(topic, {});
  // Code that is still being compiled would raise the limit.
  await java.startProbe(topic, WARM_UP_PER_SECOND);
  await sleep(warmUpMs);
  await java.endProbe();
  await java.startProbe(topic, APPENDS_PER_SECOND);
  await sleep(warmUpMs / 2);
  await java.latencies();
  // Before the round, because the server rewrites segments after it.
  await sleep(restMs);
  const rest = await java.latencies();
  const seconds = await compact(java, side, load);
  const round = await java.latencies();
  await java.endProbe();
  const note =
    `one measurement: ${APPENDS_PER_SECOND} appends a second by Kafka's Java client to another topic, each fsynced, ` +
    `during a round of ${seconds.toFixed(0)} s with the default limits; the limit is the ${restMs / 1_000} s before it`;
  const measured = paired(percentile(round, 0.99), percentile(rest, 0.99));
  return ratedAgainst({ row: ROW, unit: "ms", note }, measured, { is: "<=", bound: 1.5 });
}

export const row: Row = { run };
