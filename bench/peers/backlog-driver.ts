import { JavaProgram } from "./java-program.ts";

const TOPICS = 10;
export const TOPIC_PARTITIONS = 12;
export const ALL_PARTITIONS: number = TOPICS * TOPIC_PARTITIONS;
export const RECORD_BYTES = 500;
const RARE_EVERY = 100;

/** Kafka's Java client in its own process (`BacklogDriver.java`), with a backlog of single-record batches. */
export class BacklogDriver implements AsyncDisposable {
  /** Of each partition. */
  readonly records: number;
  readonly #program: JavaProgram;

  private constructor(program: JavaProgram, records: number) {
    this.#program = program;
    this.records = records;
  }

  /**
   * By default, one topic is larger than the server's cache of windows, so each read of it needs the whole log.
   * Throws `PeerAbsent` without Java or Kafka's jars.
   */
  static async start(records = 6_000): Promise<BacklogDriver> {
    return new BacklogDriver(await JavaProgram.start("BacklogDriver.java"), records);
  }

  /** For the notes of rows. */
  get description(): string {
    return `${ALL_PARTITIONS * this.records} batches of one record of ${RECORD_BYTES} B, interleaved across ${TOPICS} topics of ${TOPIC_PARTITIONS} partitions`;
  }

  async fill(address: string): Promise<void> {
    await this.#call("fill", address);
  }

  /** Reads the first partitions with consumers on separate connections. Returns the records per second. */
  async read(address: string, partitions: number, members = 1): Promise<number> {
    return (partitions * this.records) / (await this.#call("read", address, partitions, members));
  }

  /** Reads the topic that has 1 % of the records. Returns the records per second. */
  async readRare(address: string): Promise<number> {
    const seconds = await this.#call("read-rare", address);
    return (ALL_PARTITIONS * this.records) / RARE_EVERY / seconds;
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
