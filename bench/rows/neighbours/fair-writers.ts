import { KafkaDriver } from "../../peers/kafka.ts";
import { KAFKA_VERSION } from "../../peers/kafka-jars.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { rated, skipped } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { besideBackfill, CALLS_PER_SECOND, PARTITIONS } from "./backfill.ts";
import type { Neighbours, Target, Times, Writer } from "./backfill.ts";
import { withKafka, withOurs } from "./deployments.ts";
import type { Deployment } from "./deployments.ts";

const MB_PER_SECOND = 50;
const bytesPerSecond = MB_PER_SECOND * 1e6;
const DEPLOYMENTS: Readonly<Record<string, Deployment>> = {
  disk: { servers: 1, diskBytesPerSecond: bytesPerSecond },
  links: { servers: 3, link: { bytesPerSecond, oneWayMs: 0 } },
};
const P99: Goal = { is: "<=", bound: 100 };
const FIGURES: readonly [keyof Neighbours, name: string, unit: string, goal: Goal][] = [
  ["appendP99Ms", "small append, p99", "ms", P99],
  ["commitP99Ms", "offset commit, p99", "ms", P99],
  ["backfillMBPerSecond", "backfill", "MB/s", { is: ">=", bound: 0.85 * MB_PER_SECOND }],
];

async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const times: Times = { warmUpMs: 5_000, forMs: quick ? 8_000 : 30_000 };
  try {
    await using java = await KafkaDriver.start();
    const measure = (writers: readonly Writer[]) => async (target: Target) => {
      const measured = new Map<Writer, Neighbours>();
      for (const each of writers) {
        measured.set(each, await besideBackfill(java, each, target, times));
      }
      return measured;
    };
    const results: RowResult[] = [];
    for (const [name, deployment] of Object.entries(DEPLOYMENTS)) {
      const ours = await withOurs(directory, deployment, measure(["Java", "kafkajs", "proglog"]));
      const kafka = await withKafka(directory, java, deployment, measure(["Java", "kafkajs"]));
      for (const [writer, figures] of ours) {
        results.push(...resultsOf(`slow ${name}, ${writer}`, figures, kafka.get(writer), times));
      }
    }
    return results;
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: "a small append beside a backfill", unit: "ms" }, "-", error.message)];
  }
}

function resultsOf(
  load: string,
  ours: Neighbours,
  kafka: Neighbours | undefined,
  { warmUpMs, forMs }: Times,
): RowResult[] {
  const note =
    `${MB_PER_SECOND} MB/s; a backfill of ${PARTITIONS} partitions, and ${CALLS_PER_SECOND} appends and commits a second by another client; ` +
    `${forMs / 1_000} s after ${warmUpMs / 1_000} s; the limit is Apache Kafka ${KAFKA_VERSION} with an fsync for each append and commit`;
  return FIGURES.map(([figure, name, unit, goal]) => {
    const result = rated({ row: `${load}: ${name}`, unit, note }, ours[figure], goal);
    return kafka
      ? { ...result, limit: kafka[figure], ratio: ours[figure] / kafka[figure] }
      : result;
  });
}

export const row: Row = { run };
