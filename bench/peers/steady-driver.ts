import { JavaProgram } from "./java-program.ts";

/** Keyed 1 KiB records at a fixed rate. Each group has one consumer. */
export interface SteadyLoad {
  readonly topics: number;
  readonly partitionsPerTopic: number;
  readonly producers: number;
  readonly groups: number;
  readonly topicsPerGroup: number;
  readonly recordsPerSecond: number;
}

/** Kafka's Java client in its own process (`SteadyDriver.java`), for one load on one server. */
export class SteadyDriver implements AsyncDisposable {
  readonly #program: JavaProgram;
  readonly #load: SteadyLoad;

  private constructor(program: JavaProgram, load: SteadyLoad) {
    this.#program = program;
    this.#load = load;
  }

  /** `settings` apply to all clients, as `name=value`. Throws `PeerAbsent` without Java or Kafka's jars. */
  static async start(load: SteadyLoad, settings: readonly string[] = []): Promise<SteadyDriver> {
    return new SteadyDriver(await JavaProgram.start("SteadyDriver.java", settings), load);
  }

  /** Creates the topics, and resolves when every consumer has its partitions. */
  async connect(address: string): Promise<void> {
    const { topics, partitionsPerTopic, producers, groups, topicsPerGroup } = this.#load;
    await this.#program.call("topics", address, topics, partitionsPerTopic);
    await this.#program.call("groups", address, groups, topicsPerGroup);
    await this.#program.call("producers", address, producers);
  }

  /** Throws unless every subscribed group receives each record exactly once. */
  async send(
    seconds: number,
    recordsPerSecond: number = this.#load.recordsPerSecond,
  ): Promise<void> {
    await this.#program.call("send", recordsPerSecond, seconds);
  }

  /** One for each delivery of the last `send`. */
  async latenciesMs(): Promise<number[]> {
    return (await this.#program.call("latencies")).split(" ").map(Number);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }
}
