import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { KAFKA_SETTINGS, KafkaDriver, KafkaSetup } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { VALUE_BYTES } from "../../support/values.ts";

const UNIT = "records/s";
const CLIENT = "both sides: Kafka's Java client in one process, one partition";

interface Comparison {
  readonly row: string;
  readonly goal: Goal;
}

const SYNCED: Comparison = {
  row: `Kafka's client, produce, ${VALUE_BYTES} B, against Kafka with an fsync per append`,
  goal: { is: ">=", bound: 3 },
};
const UNSYNCED: Comparison = {
  row: `Kafka's client, produce, ${VALUE_BYTES} B, against Kafka without fsync`,
  goal: { is: ">=", bound: 1.5 },
};
const READ: Comparison = {
  row: `Kafka's client, consume, ${VALUE_BYTES} B, against Kafka`,
  goal: { is: ">=", bound: 1 },
};

/** The same program of Kafka's client with our server and with Apache Kafka. */
async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [SYNCED, UNSYNCED, READ].map(({ row, goal }) =>
      skipped({ row, unit: UNIT }, `${goal.is} ${goal.bound}x`, error.message),
    );
  }
}

/** A topic of one of the servers, and the number of its records. */
class Topic {
  readonly #driver: KafkaDriver;
  readonly #address: string;
  readonly #name: string;
  #length = 0;

  constructor(driver: KafkaDriver, address: string, name: string) {
    this.#driver = driver;
    this.#address = address;
    this.#name = name;
  }

  /** Returns the records per second. */
  async produce(count: number): Promise<number> {
    // Otherwise records that Kafka did not fsync are written during the next measurement.
    spawnSync("sync");
    const from = this.#length;
    this.#length += count;
    return await this.#driver.produce(this.#address, this.#name, from, this.#length);
  }

  read(count: number): Promise<number> {
    return this.#driver.read(this.#address, this.#name, count);
  }

  check(): Promise<void> {
    return this.#driver.check(this.#address, this.#name, this.#length);
  }
}

async function compare(context: RowContext): Promise<RowResult[]> {
  const setup = await KafkaSetup.format(join(context.directory, "kafka"));
  await using theirs = await setup.start();
  await using ours = await AgentServer.start(context.directory, {
    kafkaPort: "auto",
    kafkaCreateTopics: true,
  });
  await using driver = await KafkaDriver.start();
  const { address } = setup;
  await driver.first(address, "started");
  await driver.create(address, "synced", "flush.messages", "1");
  const topic = new Topic(driver, await ours.kafkaAddress(), "records");
  const synced = new Topic(driver, address, "synced");
  const unsynced = new Topic(driver, address, "unsynced");

  const count = context.quick ? 500_000 : 2_000_000;
  const pairs = pairsOf(context);
  const produce = (into: Topic) => (): Promise<number> => into.produce(count);
  const read = (from: Topic) => (): Promise<number> => from.read(count);
  const againstSynced = await inPairs(pairs, produce(topic), produce(synced));
  const againstUnsynced = await inPairs(pairs, produce(topic), produce(unsynced));
  const reading = await inPairs(pairs, read(topic), read(unsynced));
  if (context.check) for (const each of [topic, synced, unsynced]) await each.check();
  if (theirs.hasEnded) throw new Error("Kafka has ended");

  const producer = `${CLIENT}, acks=all, ${count} records a round; ours fsyncs`;
  const notes = {
    synced: `${producer}; ${KAFKA_SETTINGS}, with flush.messages=1 for the topic`,
    unsynced: `${producer}; ${KAFKA_SETTINGS}`,
    read: `${CLIENT}, ${count} records from the start, in the page cache; ${KAFKA_SETTINGS}`,
  };
  return [
    ratedAgainst({ row: SYNCED.row, unit: UNIT, note: notes.synced }, againstSynced, SYNCED.goal),
    ratedAgainst(
      { row: UNSYNCED.row, unit: UNIT, note: notes.unsynced },
      againstUnsynced,
      UNSYNCED.goal,
    ),
    ratedAgainst({ row: READ.row, unit: UNIT, note: notes.read }, reading, READ.goal),
  ];
}

export const row: Row = { run };
