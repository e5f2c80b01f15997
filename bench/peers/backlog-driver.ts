import { encodeBatch } from "../../src/base/index.ts";
import { PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaSocket } from "../support/kafka-socket.ts";
import { JavaProgram } from "./java-program.ts";

const TOPICS = 10;
export const TOPIC_PARTITIONS = 12;
export const ALL_PARTITIONS: number = TOPICS * TOPIC_PARTITIONS;
export const RECORD_BYTES = 500;
const RARE_EVERY = 100;
const REQUESTS_IN_FLIGHT = 16;
const TIMEOUT_MS = 60_000;

export interface TimedRead {
  readonly records: number;
  readonly seconds: number;
}

/** Kafka's Java client in its own process (`BacklogDriver.java`), with a backlog of single-record batches. */
export class BacklogDriver implements AsyncDisposable {
  readonly #program: JavaProgram;
  #records: number;

  private constructor(program: JavaProgram, records: number) {
    this.#program = program;
    this.#records = records;
  }

  /**
   * By default, one topic is larger than the server's cache of windows, so each read of it needs the whole log.
   * Throws `PeerAbsent` without Java or Kafka's jars.
   */
  static async start(records = 6_000): Promise<BacklogDriver> {
    return new BacklogDriver(await JavaProgram.start("BacklogDriver.java"), records);
  }

  /** Of each partition. */
  get records(): number {
    return this.#records;
  }

  /** For the notes of rows. */
  get description(): string {
    return `${ALL_PARTITIONS * this.records} batches of one record of ${RECORD_BYTES} B, interleaved across ${TOPICS} topics of ${TOPIC_PARTITIONS} partitions`;
  }

  async fill(address: string): Promise<void> {
    await this.#call("fill", address);
  }

  /** Extends the filled backlog on each of these servers to `records` in each partition. */
  async extend(addresses: readonly string[], records: number): Promise<void> {
    await Promise.all(addresses.map((address) => append(address, this.#records, records)));
    this.#records = records;
  }

  /** Reads the first partitions with consumers on separate connections. */
  async read(address: string, partitions: number, members = 1): Promise<TimedRead> {
    const seconds = await this.#call("read", address, partitions, members);
    return { records: partitions * this.records, seconds };
  }

  /** Reads the topic that has 1 % of the records. */
  async readRare(address: string): Promise<TimedRead> {
    const seconds = await this.#call("read-rare", address);
    return { records: rareRecordsAt(this.records), seconds };
  }

  /** Appends large batches to another topic. */
  async pad(address: string, bytes: number): Promise<void> {
    await this.#call("pad", address, Math.ceil(bytes / 2 ** 20));
  }

  async #call(command: string, address: string, ...rest: readonly number[]): Promise<number> {
    const backlog = [address, TOPICS, TOPIC_PARTITIONS, this.records];
    return Number(await this.#program.call(command, ...backlog, ...rest));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }
}

/** The records of the topic with 1 %, when every other partition has `records`. */
function rareRecordsAt(records: number): number {
  return Math.floor((records * ALL_PARTITIONS) / RARE_EVERY);
}

/**
 * Appends the records from `from` to `to` of each partition, in the order of `BacklogDriver.java`. It repeats one
 * encoded batch, because the Java producer would need as much CPU time as the server.
 */
async function append(address: string, from: number, to: number): Promise<void> {
  using socket = await KafkaSocket.open(address);
  const records = encodeBatch([{ value: Buffer.alloc(RECORD_BYTES) }], { nowMs: Date.now() });
  const topic = (name: string, partitions: number) => ({
    name,
    partitionData: Array.from({ length: partitions }, (_, index) => ({ index, records })),
  });
  const common = Array.from({ length: TOPICS }, (_, n) => topic(`backlog-${n}`, TOPIC_PARTITIONS));
  const rare = [topic("backlog-rare", 1)];
  const produce = async (topicData: typeof common): Promise<void> => {
    const request = { acks: -1, timeoutMs: TIMEOUT_MS, topicData };
    const { responses } = await socket.ask(PRODUCE, 9, request);
    const failed = responses
      .flatMap(({ partitionResponses }) => partitionResponses)
      .find(({ errorCode }) => errorCode !== 0);
    if (failed !== undefined) throw new Error(`Produce failed with error ${failed.errorCode}`);
  };
  let next = from;
  const lane = async (): Promise<void> => {
    while (next < to) {
      const length = rareRecordsAt(next + 1) - rareRecordsAt(next);
      next += 1;
      await Promise.all([produce(common), ...Array.from({ length }, () => produce(rare))]);
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_IN_FLIGHT }, lane));
}
