import { join } from "node:path";
import { JavaProgram } from "../../peers/java-program.ts";
import { KAFKA_SETTINGS, KafkaDriver, KafkaSetup } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { median } from "../../support/statistics.ts";

const MEMBERS = 10;
const PARTITIONS = 100;
const TOPIC = "shared";
const ROW = {
  row: `a member joins ${MEMBERS} others on ${PARTITIONS} partitions, against Kafka`,
  unit: "ms",
};

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return [await compare(context)];
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped(ROW, "<= 1x", error.message)];
  }
}

async function compare(context: RowContext): Promise<RowResult> {
  const setup = await KafkaSetup.format(join(context.directory, "kafka"));
  await using kafka = await setup.start();
  await using agent = await AgentServer.start(context.directory, { kafkaPort: "auto" });
  await using admin = await KafkaDriver.start();
  await admin.first(setup.address, "started");
  const addresses = [await agent.kafkaAddress(), setup.address];
  for (const address of addresses) await admin.create(address, TOPIC, false, PARTITIONS);
  // The members mostly wait for their next heartbeat, so both servers are measured at the same time.
  const [value = NaN, limit = NaN] = await Promise.all(
    addresses.map((address) => joinMs(address, pairsOf(context))),
  );
  if (kafka.hasEnded) throw new Error("Kafka has ended");
  const note =
    "Kafka's Java client with group.protocol=consumer, from the creation of the consumer until it has " +
    `its share; members send a heartbeat every 3 s here, and every 5 s to Kafka; ${KAFKA_SETTINGS}`;
  return ratedAgainst(
    { ...ROW, note },
    { value, limit, ratio: value / limit },
    { is: "<=", bound: 1 },
  );
}

async function joinMs(address: string, rounds: number): Promise<number> {
  await using group = await JavaProgram.start("JoinDriver.java");
  const times: number[] = [];
  for (let round = 0; round < rounds; round++) {
    await group.call("resize", address, TOPIC, PARTITIONS, MEMBERS);
    times.push(Number(await group.call("resize", address, TOPIC, PARTITIONS, MEMBERS + 1)));
  }
  return median(times);
}

export const row: Row = { run };
