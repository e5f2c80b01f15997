/** A consumer catches up on the data that services usually write: small batches in many partitions. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { segmentBytesMax } from "../../../src/base/limits.ts";
import { windowIdleMs } from "../../../src/storage/log/limits.ts";
import { ALL_PARTITIONS, BacklogDriver, TOPIC_PARTITIONS } from "../../peers/backlog-driver.ts";
import { KAFKA_SETTINGS, KafkaSetup } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { PageCache } from "../../support/page-cache.ts";
import { ratedAgainst, skipped, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";

const NAME = "Java client, single-record backlog";
const UNIT = "records/s";
const GOAL = { is: ">=", bound: 0.7 } as const;
/** Java compiles a path only after much use, and so does Node. */
const WARM_UP_READS = 3;

/** Resolves with the records per second. */
type Read = (java: BacklogDriver, address: string) => Promise<number>;

const readPartition: Read = (java, address) => java.read(address, 1);
const READERS: Readonly<Record<string, Read>> = {
  "all topics": (java, address) => java.read(address, ALL_PARTITIONS),
  "one of 10 topics": (java, address) => java.read(address, TOPIC_PARTITIONS),
  "one topic by 6 consumers": (java, address) => java.read(address, TOPIC_PARTITIONS, 6),
  "one partition of 120": readPartition,
  "a topic with 1 %": (java, address) => java.readRare(address),
};

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return Object.keys(READERS).map((reader) =>
      skipped({ row: `${NAME}, ${reader}`, unit: UNIT }, `>= ${GOAL.bound}x`, error.message),
    );
  }
}

async function compare(context: RowContext): Promise<RowResult[]> {
  const setup = await KafkaSetup.format(join(context.directory, "kafka"));
  await using kafka = await setup.start();
  // The scrub would compete with the reads.
  await using agent = await AgentServer.start(context.directory, {
    kafkaPort: "auto",
    scrubBytesPerSecond: 0,
  });
  await using java = await BacklogDriver.start();
  using cache = new PageCache();
  const ours = await agent.kafkaAddress();
  const sides = [
    { address: ours, directory: join(context.directory, "data") },
    { address: setup.address, directory: join(context.directory, "kafka") },
  ] as const;
  for (const { address } of sides) await java.fill(address);
  const note = `both sides: Kafka's Java client with its defaults; ${java.description}; ${KAFKA_SETTINGS}`;
  const measure = (read: Read, before?: (directory: string) => Promise<void>) => {
    const sideAt = (at: 0 | 1) => async (): Promise<number> => {
      await before?.(sides[at].directory);
      return read(java, sides[at].address);
    };
    return inPairs(pairsOf(context), sideAt(0), sideAt(1));
  };
  const settle = async (): Promise<void> => {
    await agent.untilSorted();
    // Otherwise records that Kafka did not fsync are written during the measurement.
    spawnSync("sync");
    for (let n = 0; n < WARM_UP_READS; n++) {
      for (const { address } of sides) {
        await java.read(address, n === 0 ? ALL_PARTITIONS : TOPIC_PARTITIONS);
      }
    }
  };

  await settle();
  // The active segment is never sorted. The pause frees the batches that the previous read has found in it.
  const active = await measure(readPartition, () => sleep(2.5 * windowIdleMs));
  const worst = { row: `${NAME}, one partition, with the active segment`, unit: UNIT, note };
  const results = [told(worst, active.value, active.limit)];

  await java.pad(ours, segmentBytesMax);
  await settle();
  for (const isEvicted of [false, true]) {
    for (const [reader, read] of Object.entries(READERS)) {
      const row = `${NAME}, ${reader}${isEvicted ? ", not in the page cache" : ""}`;
      const measured = await measure(read, isEvicted ? (path) => cache.drop(path) : undefined);
      results.push(ratedAgainst({ row, unit: UNIT, note }, measured, GOAL));
    }
  }
  if (kafka.hasEnded) throw new Error("Kafka has exited");
  return results;
}

export const row: Row = { run };
