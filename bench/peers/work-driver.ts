import { JavaProgram } from "./java-program.ts";

/** One topic with its clients. Each group has one consumer. */
export interface WorkLoad {
  readonly partitions: number;
  /** With 0, each record is a request, and groups commit after every poll. */
  readonly batchBytes: number;
  readonly valueBytes: number;
  readonly producers: number;
  readonly groups: number;
}

export interface OpenLoad extends AsyncDisposable {
  /** Resolves when every group has received the records. Throws if one is missing or repeated. */
  send(records: number): Promise<void>;
}

/** Kafka's Java client in its own process (`WorkDriver.java`), for several loads and clusters. */
export class WorkDriver implements AsyncDisposable {
  readonly #program: JavaProgram;
  #topics = 0;

  private constructor(program: JavaProgram) {
    this.#program = program;
  }

  /** `settings` apply to all clients, as `name=value`. Throws `PeerAbsent` without Java or Kafka's jars. */
  static async start(settings: readonly string[]): Promise<WorkDriver> {
    return new WorkDriver(await JavaProgram.start("WorkDriver.java", settings));
  }

  /** Creates a topic on all these servers, and resolves when every consumer has its partitions. */
  async open(addresses: readonly string[], load: WorkLoad): Promise<OpenLoad> {
    const { partitions, batchBytes, valueBytes, producers, groups } = load;
    const topic = `work-${this.#topics++}`;
    const numbers = [partitions, batchBytes, valueBytes, addresses.length, producers, groups];
    await this.#program.call("open", topic, addresses.join(","), ...numbers);
    return {
      send: async (records) => {
        await this.#program.call("send", topic, records / producers);
      },
      [Symbol.asyncDispose]: async () => {
        await this.#program.call("close", topic);
      },
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }
}
