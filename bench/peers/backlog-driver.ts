import { JavaProgram } from "./java-program.ts";

const TOPICS = 10;
export const TOPIC_PARTITIONS = 12;
export const ALL_PARTITIONS: number = TOPICS * TOPIC_PARTITIONS;
export const RECORD_BYTES = 500;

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
    return `${ALL_PARTITIONS * this.records} batches of one record of ${RECORD_BYTES} B, interleaved across ${TOPICS} topics of ${TOPIC_PARTITIONS} partitions, in the page cache`;
  }

  async fill(address: string): Promise<void> {
    await this.#program.call("fill", address, TOPICS, TOPIC_PARTITIONS, this.records);
  }

  /** Reads the first partitions with consumers on separate connections. Returns the records per second. */
  async read(address: string, partitions: number, members = 1): Promise<number> {
    const backlog = [address, TOPICS, TOPIC_PARTITIONS, this.records];
    const seconds = await this.#program.call("read", ...backlog, partitions, members);
    return (partitions * this.records) / Number(seconds);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }
}
