/** The CPU time that one server needs for Kafka requests with a single record each. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import kafkajs from "kafkajs";
import { NO_REGRESSION, RELEASE, unpackRelease } from "../../support/release.ts";
import { ratedAgainst, type RowResult } from "../../support/result.ts";
import { pairsOf, type Row, type RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { measurePairs, withRanges } from "../../support/statistics.ts";

const TOPIC = "small";
const PARTITIONS = 12;
const PRODUCERS = 50;
const VALUE = "x".repeat(200);
const RECORDS_PER_PRODUCER = 40;
const WARM_UP_PAIRS = 4;
/** The usual five pairs cannot resolve a difference of 5 %. */
const PAIRS = 21;

interface Side extends AsyncDisposable {
  /** Runs one round. */
  readonly microsPerRecord: () => Promise<number>;
}

async function startSide(folder: string, agentUrl?: string): Promise<Side> {
  mkdirSync(folder);
  const server = await AgentServer.start(folder, { kafkaPort: "auto" }, undefined, agentUrl);
  const { Kafka, logLevel } = kafkajs;
  const kafka = new Kafka({ brokers: [await server.kafkaAddress()], logLevel: logLevel.NOTHING });
  const admin = kafka.admin();
  await admin.connect();
  await admin.createTopics({ topics: [{ topic: TOPIC, numPartitions: PARTITIONS }] });
  await admin.disconnect();
  const producers = Array.from({ length: PRODUCERS }, () => kafka.producer());
  for (const producer of producers) await producer.connect();
  return {
    async microsPerRecord() {
      const before = await server.cpuMicros();
      await Promise.all(
        producers.map(async (producer) => {
          for (let n = 0; n < RECORDS_PER_PRODUCER; n++) {
            await producer.send({ topic: TOPIC, messages: [{ value: VALUE }] });
          }
        }),
      );
      return ((await server.cpuMicros()) - before) / (PRODUCERS * RECORDS_PER_PRODUCER);
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(producers.map((producer) => producer.disconnect()));
      await server[Symbol.asyncDispose]();
    },
  };
}

async function run(context: RowContext): Promise<RowResult[]> {
  // Node 24 warns about a negative timeout that kafkajs sets.
  process.removeAllListeners("warning");
  const agentUrl = unpackRelease(join(context.directory, "release"));
  await using ours = await startSide(join(context.directory, "ours"));
  await using theirs = await startSide(join(context.directory, "theirs"), agentUrl);
  const count = context.quick ? pairsOf(context) : WARM_UP_PAIRS + PAIRS;
  const pairs = await measurePairs(count, ours.microsPerRecord, theirs.microsPerRecord);
  const named = {
    row: `one record per request, server CPU time, against ${RELEASE}`,
    unit: "us",
    note: `${PRODUCERS} kafkajs producers, ${PARTITIONS} partitions, values of ${VALUE.length} B`,
  };
  return [ratedAgainst(named, withRanges(pairs.slice(-PAIRS)), NO_REGRESSION)];
}

export const row: Row = { run };
