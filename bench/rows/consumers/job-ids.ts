import { PeerAbsent } from "../../peers/programs.ts";
import { CONCURRENCY, type Enqueue } from "../../peers/queues/loads.ts";
import { Side } from "../../peers/queues/side.ts";
import { ratedAgainst, type RowResult, skipped, told } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";

const UNIT = "jobs/s";
const ROUNDS = 3;
const DRAIN_SECONDS_MAX = 60;
const BULK_JOBS = 1_000;

/** Small calls, so that V8 compiles the code of each system. */
const WARM_UP: Enqueue = { loops: 2, records: 10_000, jobsPerCall: 1 };
const SHAPES: Readonly<Record<string, Enqueue>> = {
  [`${CONCURRENCY} at a time`]: { loops: CONCURRENCY, records: 10_000, jobsPerCall: 1 },
  "in bulk": { loops: 1, records: 5_000, jobsPerCall: BULK_JOBS },
};

interface Rates {
  readonly enqueue: number;
  readonly handle: number;
}

/** Enqueues jobs with new ids, and handles them with the same concurrency. The systems take turns. */
async function compare({ directory, quick }: RowContext): Promise<RowResult[]> {
  await using durable = await Side.start("BullMQ", directory);
  await using defaults = await Side.start("BullMQ-defaults", directory);
  await using ours = await Side.start("proglog-queue", directory);
  await using cluster = await Side.start("proglog-cluster", directory);
  const runRound = async (shape: Enqueue) => ({
    ours: await measure(ours, shape),
    durable: await measure(durable, shape),
    defaults: await measure(defaults, shape),
    cluster: await measure(cluster, shape),
  });
  const scaled = (shape: Enqueue): Enqueue => ({
    ...shape,
    records: shape.records / (quick ? 5 : 1),
  });
  await runRound(scaled(WARM_UP));

  const results: RowResult[] = [];
  for (const [name, full] of Object.entries(SHAPES)) {
    const shape = scaled(full);
    const rounds = [await runRound(shape)];
    while (rounds.length < ROUNDS) rounds.push(await runRound(shape));
    const isBulk = shape.jobsPerCall > 1;
    const note =
      `${shape.records} jobs with new ids a round, enqueued while no worker runs; ` +
      (isBulk
        ? `addAll() with ${BULK_JOBS} jobs, against addBulk`
        : "handlers do nothing, and BullMQ has removeOnComplete");
    for (const step of isBulk ? (["enqueue"] as const) : (["enqueue", "handle"] as const)) {
      const against = (peer: "durable" | "defaults" | "cluster") => ({
        value: median(rounds.map((round) => round.ours[step])),
        limit: median(rounds.map((round) => round[peer][step])),
        ratio: median(rounds.map((round) => round.ours[step] / round[peer][step])),
      });
      const row = `jobId, ${step}, ${name}, against`;
      const { value, limit } = against("defaults");
      results.push(
        ratedAgainst(
          { row: `${row} BullMQ`, unit: UNIT, note: `${note}; Redis with appendfsync always` },
          against("durable"),
          { is: ">=", bound: 1 },
        ),
        told({ row: `${row} BullMQ on Redis's defaults`, unit: UNIT }, value, limit),
        told({ row: `${row} three servers`, unit: UNIT }, value, against("cluster").limit),
      );
    }
  }
  return results;
}

async function measure(side: Side, shape: Enqueue): Promise<Rates> {
  const enqueue = await side.enqueueWithIds("jobs", shape);
  const concurrency = Math.min(shape.loops * shape.jobsPerCall, CONCURRENCY);
  const { records, perSecond } = await side.drain("jobs", {
    concurrency,
    seconds: DRAIN_SECONDS_MAX,
  });
  if (records !== shape.records) {
    throw new Error(`${records} of ${shape.records} jobs were handled`);
  }
  return { enqueue, handle: perSecond };
}

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: "jobId, against BullMQ", unit: UNIT }, ">= 1x", error.message)];
  }
}

export const row: Row = { run };
