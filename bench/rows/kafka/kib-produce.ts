import { rmSync } from "node:fs";
import { join } from "node:path";
import { KAFKA_SETTINGS, KafkaDriver, KafkaSetup } from "../../peers/kafka.ts";
import { KAFKA_VERSION } from "../../peers/kafka-jars.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import type { Launched } from "../../peers/programs.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { flood, floodResult, KAFKA_RETENTION, UNIT } from "./kib-load.ts";
import type { Flood, FloodRow } from "./kib-load.ts";

const NAME = "Kafka's client, produce, 1 KiB with retention";

const ROWS: readonly (FloodRow & { readonly replicas: number; readonly isSynced: boolean })[] = [
  {
    row: `${NAME}, against Kafka with an fsync per append`,
    ratioMin: 2.2,
    kafka: `${KAFKA_SETTINGS}, with flush.messages=1 for the topics`,
    replicas: 1,
    isSynced: true,
  },
  {
    row: `${NAME}, against Kafka without fsync`,
    ratioMin: 1,
    kafka: KAFKA_SETTINGS,
    replicas: 1,
    isSynced: false,
  },
  {
    row: `3 replicas, ${NAME}`,
    ratioMin: 3,
    kafka: `the limit is 3 servers of Apache Kafka ${KAFKA_VERSION} with 3 replicas, min.insync.replicas=2 and flush.messages=1`,
    replicas: 3,
    isSynced: true,
  },
];

/** Each measurement has new servers, and the machine to itself. */
async function run(context: RowContext): Promise<RowResult[]> {
  try {
    await using java = await KafkaDriver.start();
    const results: RowResult[] = [];
    const floods = new Map<number, Flood>();
    for (const each of ROWS) {
      const { replicas } = each;
      const theirs = await floodKafka(java, each, context);
      const ours = floods.get(replicas) ?? (await floodOurs(java, replicas, context));
      floods.set(replicas, ours);
      results.push(floodResult(each, [ours, theirs], context));
    }
    return results;
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return ROWS.map(({ row, ratioMin }) =>
      skipped({ row, unit: UNIT }, `>= ${ratioMin}x`, error.message),
    );
  }
}

async function floodOurs(java: KafkaDriver, replicas: number, context: RowContext): Promise<Flood> {
  const folder = join(context.directory, "ours");
  try {
    await using cluster = await AgentCluster.start(folder, replicas, { kafkaPort: "auto" });
    const address = await (await cluster.leader()).kafkaAddress();
    return await flood(java, { address, folder, replicas, isSynced: false }, context);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

async function floodKafka(
  java: KafkaDriver,
  { replicas, isSynced }: (typeof ROWS)[number],
  context: RowContext,
): Promise<Flood> {
  const folder = join(context.directory, "kafka");
  const brokers: Launched[] = [];
  try {
    const setups = await KafkaSetup.formatCluster(folder, replicas, KAFKA_RETENTION);
    for (const setup of setups) brokers.push(await setup.start());
    const address = setups.map((setup) => setup.address).join(",");
    await java.awaitBrokers(address, replicas);
    const measured = await flood(java, { address, folder, replicas, isSynced }, context);
    if (brokers.some(({ hasEnded }) => hasEnded)) throw new Error("Kafka has ended");
    return measured;
  } finally {
    await Promise.all(brokers.map((broker) => broker[Symbol.asyncDispose]()));
    rmSync(folder, { recursive: true, force: true });
  }
}

export const row: Row = { run };
