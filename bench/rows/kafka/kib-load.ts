/** The load that users compare: records of 1 KiB in 12 partitions, which expire, beside a permanent topic. */
import { spawnSync } from "node:child_process";
import type { KafkaDriver } from "../../peers/kafka.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { RowOptions } from "../../support/row.ts";
import { allocatedBytes, paired } from "./compaction-rounds.ts";

export const UNIT = "MB/s";
export const PARTITIONS = 12;
export const RECORD_MB: number = 1_024 / 1e6;
const RETENTION_MS = 3_000;
/** That of our server, which has no setting for it. */
const RETENTION_CHECK_MS = 10_000;
/** The measured time has a whole number of passes of retention. */
const TIMES = {
  whole: { warmUpMs: 20_000, forMs: 2 * RETENTION_CHECK_MS },
  quick: { warmUpMs: 20_000, forMs: RETENTION_CHECK_MS },
} as const;
/** Kafka deletes only closed segments, and would keep their files for a minute. */
const EXPIRING = [
  `retention.ms=${RETENTION_MS}`,
  `segment.ms=${RETENTION_MS}`,
  "file.delete.delay.ms=0",
] as const;

/** Lines of `server.properties`. By default, Kafka looks for expired segments every five minutes. */
export const KAFKA_RETENTION: readonly string[] = [
  `log.retention.check.interval.ms=${RETENTION_CHECK_MS}`,
  "log.initial.task.delay.ms=0",
];

/** One server or a cluster, of ours or of Kafka. */
export interface Flooded {
  readonly address: string;
  /** The folder with the data of all its servers. */
  readonly folder: string;
  readonly replicas: number;
  /** Whether Kafka fsyncs each append. */
  readonly isSynced: boolean;
}

export interface Flood {
  readonly mbPerSecond: number;
  /** How much of the appended data had left the disk at the end. */
  readonly freedPercent: number;
}

/**
 * One uninterrupted measurement. In alternating rounds, a server would free the space of its records during the round of
 * the other one. Throws if the permanent topic lacks a record.
 */
export async function flood(
  java: KafkaDriver,
  { address, folder, replicas, isSynced }: Flooded,
  { quick }: RowOptions,
): Promise<Flood> {
  const names = { topic: "expiring", kept: "permanent" };
  await java.create(address, names.topic, isSynced, PARTITIONS, EXPIRING);
  await java.create(address, names.kept, isSynced, 1, ["retention.ms=-1"]);
  // Otherwise records that Kafka did not fsync are written during the measurement.
  spawnSync("sync");
  const bytesBefore = allocatedBytes(folder);
  const times = quick ? TIMES.quick : TIMES.whole;
  const { perSecond, count, keptCount } = await java.flood(address, names, times);
  const grownMB = (allocatedBytes(folder) - bytesBefore) / 1e6;
  const freedPercent = 100 * (1 - grownMB / (replicas * count * RECORD_MB));
  await java.checkCommitted(address, names.kept, keptCount);
  return { mbPerSecond: perSecond * RECORD_MB, freedPercent };
}

export interface FloodRow {
  readonly row: string;
  readonly ratioMin: number;
  /** The servers of the limit. */
  readonly kafka: string;
}

export function floodResult(
  { row, ratioMin, kafka }: FloodRow,
  [ours, theirs]: readonly [Flood, Flood],
  { quick }: RowOptions,
): RowResult {
  const { warmUpMs, forMs } = quick ? TIMES.quick : TIMES.whole;
  const note =
    `one measurement of each side, while the other one is stopped: ${forMs / 1_000} s after ${warmUpMs / 1_000} s of the same load; ` +
    `Kafka's Java client, acks=all, batch.size=131072, ${PARTITIONS} partitions with ${EXPIRING.join(", ")}, ` +
    `and 10 records a second to a permanent topic; both sides look for expired records every ${RETENTION_CHECK_MS / 1_000} s; ` +
    `at the end, ${ours.freedPercent.toFixed(0)} % of the data had left our disk, and ${theirs.freedPercent.toFixed(0)} % Kafka's; ` +
    `ours fsyncs; ${kafka}`;
  const measured = paired(ours.mbPerSecond, theirs.mbPerSecond);
  const result = ratedAgainst({ row, unit: UNIT, note }, measured, { is: ">=", bound: ratioMin });
  // A server that has freed no space has done less work than the row claims.
  return ours.freedPercent > 0 ? result : { ...result, ok: false };
}
