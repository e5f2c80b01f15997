/** The load that users compare: records of 1 KiB in 12 partitions, which expire, beside a permanent topic. */
import { spawnSync } from "node:child_process";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { KafkaDriver } from "../../peers/kafka.ts";
import { ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { RowOptions } from "../../support/row.ts";
import { paired, withRanges } from "../../support/statistics.ts";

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
  /** One measurement for each element: whether Kafka fsyncs every append. */
  readonly syncModes: readonly boolean[];
}

export interface Flood {
  readonly mbPerSecond: number;
  /** How much of the appended data had left the disk at the end. */
  readonly freedPercent: number;
}

/**
 * The other side must be stopped, or it would free the space of its records during these measurements.
 * Throws if the permanent topic lacks a record.
 */
export async function flood(
  java: KafkaDriver,
  { address, folder, replicas, syncModes }: Flooded,
  { quick }: RowOptions,
): Promise<Flood[]> {
  const times = quick ? TIMES.quick : TIMES.whole;
  const floods: Flood[] = [];
  let bytesBefore: number | undefined;
  let appendedMB = 0;
  for (const [at, isSynced] of syncModes.entries()) {
    const names = { topic: `expiring-${at}`, kept: `permanent-${at}` };
    await java.create(address, names.topic, isSynced, PARTITIONS, EXPIRING);
    await java.create(address, names.kept, isSynced, 1, ["retention.ms=-1"]);
    // Otherwise records that Kafka did not fsync are written during the measurement.
    spawnSync("sync");
    bytesBefore ??= allocatedBytes(folder);
    const { perSecond, count, keptCount } = await java.flood(address, names, times);
    appendedMB += replicas * count * RECORD_MB;
    const grownMB = (allocatedBytes(folder) - bytesBefore) / 1e6;
    await java.checkCommitted(address, names.kept, keptCount);
    floods.push({
      mbPerSecond: perSecond * RECORD_MB,
      freedPercent: 100 * (1 - grownMB / appendedMB),
    });
  }
  return floods;
}

export interface FloodRow {
  readonly row: string;
  readonly ratioMin?: number;
  /** The servers of the limit. */
  readonly kafka: string;
  readonly isSynced: boolean;
}

export interface FloodPair {
  readonly ours: Flood;
  readonly theirs: Flood;
}

export function floodResult(
  { row, ratioMin, kafka }: FloodRow,
  runs: readonly FloodPair[],
  { quick }: RowOptions,
): RowResult {
  const { warmUpMs, forMs } = quick ? TIMES.quick : TIMES.whole;
  const pairs = runs.map(({ ours, theirs }) => paired(ours.mbPerSecond, theirs.mbPerSecond));
  const freedPercent = (side: keyof FloodPair): number =>
    Math.min(...runs.map((run) => run[side].freedPercent));
  const note =
    `ratio of each run: ${pairs.map(({ ratio }) => ratio.toFixed(2)).join(", ")}; ` +
    `each side runs while the other one is stopped: ${forMs / 1_000} s after ${warmUpMs / 1_000} s of the same load; ` +
    `Kafka's Java client, acks=all, batch.size=131072, ${PARTITIONS} partitions with ${EXPIRING.join(", ")}, ` +
    `and 10 records a second to a permanent topic; both sides look for expired records every ${RETENTION_CHECK_MS / 1_000} s; ` +
    `at the end, at least ${freedPercent("ours").toFixed(0)} % of the data had left our disk, and ${freedPercent("theirs").toFixed(0)} % Kafka's; ` +
    `ours fsyncs; ${kafka}`;
  const named = { row, unit: UNIT, note };
  const measured = withRanges(pairs);
  const result =
    ratioMin === undefined
      ? { ...told(named, measured.value), ...measured }
      : ratedAgainst(named, measured, { is: ">=", bound: ratioMin });
  // A server that has freed no space has done less work than the row claims.
  return freedPercent("ours") > 0 ? result : { ...result, ok: false };
}

/** Kafka's indexes are sparse files. A file that was just deleted counts as empty. */
function allocatedBytes(folder: string): number {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(folder, name), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + 512 * blocks, 0);
}
