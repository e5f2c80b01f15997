/** A consumer catches up on the data that services usually write: small batches in many partitions. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { segmentBytesMax } from "../../../src/base/limits.ts";
import { windowIdleMs } from "../../../src/storage/log/limits.ts";
import { ALL_PARTITIONS, BacklogDriver, TOPIC_PARTITIONS } from "../../peers/backlog-driver.ts";
import type { TimedRead } from "../../peers/backlog-driver.ts";
import { KAFKA_SETTINGS, KafkaSetup } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { PageCache } from "../../support/page-cache.ts";
import { ratedAgainst, skipped, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, paired } from "../../support/statistics.ts";
import type { Paired } from "../../support/statistics.ts";

const NAME = "Java client, single-record backlog";
const UNIT = "records/s";
const GOAL = { is: ">=", bound: 0.7 } as const;
/** Java compiles a path only after much use, and so does Node. */
const WARM_UP_READS = 3;
/** The records of each partition in a log of about 5 GB. */
const LONG_RECORDS = 70_000;
/** How long each system reads in each row. A single read can take as little as 0.1 s. */
const READ_SECONDS = 5;
const QUICK_READ_SECONDS = 1;

type Read = (java: BacklogDriver, address: string) => Promise<TimedRead>;
type Side = () => Promise<TimedRead>;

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
  const note = (): string =>
    `both sides: Kafka's Java client with its defaults; ${java.description}; ${KAFKA_SETTINGS}`;
  const sidesOf = (read: Read, before?: (directory: string) => Promise<void>): [Side, Side] => {
    const sideAt = (at: 0 | 1) => async (): Promise<TimedRead> => {
      await before?.(sides[at].directory);
      return read(java, sides[at].address);
    };
    return [sideAt(0), sideAt(1)];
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
  // The active segment is never sorted, and in a long log it would be too small a part to matter. The pause frees the
  // batches that the previous read has found in it.
  const [ourRead, theirRead] = sidesOf(readPartition, () => sleep(2.5 * windowIdleMs));
  const active = await inPairs(
    pairsOf(context),
    async () => rateOf(await ourRead()),
    async () => rateOf(await theirRead()),
  );
  const worst = { row: `${NAME}, one partition, with the active segment`, unit: UNIT };
  const results = [told({ ...worst, note: note() }, active.value, active.limit)];

  if (!context.quick) await java.extend([ours, setup.address], LONG_RECORDS);
  await java.pad(ours, segmentBytesMax);
  await settle();
  const seconds = context.quick ? QUICK_READ_SECONDS : READ_SECONDS;
  const method = `each side repeats its read for ${seconds} s in all; our segments are sorted`;
  for (const isEvicted of [false, true]) {
    for (const [reader, read] of Object.entries(READERS)) {
      const row = `${NAME}, ${reader}${isEvicted ? ", not in the page cache" : ""}`;
      const both = sidesOf(read, isEvicted ? (path) => cache.drop(path) : undefined);
      // The kernel may have reclaimed some of the pages since they were last read.
      if (!isEvicted) for (const side of both) await side();
      const named = { row, unit: UNIT, note: `${method}; ${note()}` };
      results.push(ratedAgainst(named, await alternate(seconds, ...both), GOAL));
    }
  }
  if (kafka.hasEnded) throw new Error("Kafka has exited");
  return results;
}

/** Alternates between the sides until each has read for `seconds` in all. Returns their average rates. */
async function alternate(seconds: number, ours: Side, theirs: Side): Promise<Paired> {
  const our = { read: ours, records: 0, seconds: 0 };
  const their = { read: theirs, records: 0, seconds: 0 };
  while (Math.min(our.seconds, their.seconds) < seconds) {
    for (const total of [our, their]) {
      const timed = await total.read();
      total.records += timed.records;
      total.seconds += timed.seconds;
    }
  }
  return paired(rateOf(our), rateOf(their));
}

function rateOf({ records, seconds }: TimedRead): number {
  return records / seconds;
}

export const row: Row = { run };
