import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { JavaProgram } from "./java-program.ts";
import { KAFKA_VERSION, kafkaClassPath } from "./kafka-jars.ts";
import { findProgram, freePort, launch } from "./programs.ts";
import type { Launched } from "./programs.ts";

/** What Kafka's start script passes to Java. */
const JAVA_FLAGS: readonly string[] = [
  ...["-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"],
  ...["-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"],
  ...["-XX:MaxInlineLevel=15", "-Djava.awt.headless=true"],
];
/** Any 16 bytes. */
const CLUSTER_ID = Buffer.from("proglog-bench-01").toString("base64url");
const FORMAT_MS_MAX = 60_000;

/** For the notes of rows. */
export const KAFKA_SETTINGS: string =
  `Apache Kafka ${KAFKA_VERSION}: one server in KRaft mode, a heap of 1 GB and the Java flags of ` +
  "its start script, and defaults otherwise";

/** A server of Apache Kafka with an empty, formatted data directory. */
export class KafkaSetup {
  readonly address: string;
  readonly #args: readonly string[];

  private constructor(address: string, args: readonly string[]) {
    this.address = address;
    this.#args = args;
  }

  /** `more`: lines of `server.properties`. Throws `PeerAbsent` without Java or Kafka's jars. */
  static async format(folder: string, more: readonly string[] = []): Promise<KafkaSetup> {
    const [setup] = await KafkaSetup.formatCluster(folder, 1, more);
    return setup as KafkaSetup;
  }

  /**
   * Each server is a controller too, and has a replica of each topic. `replication` gives a server a separate listener
   * for the other brokers, with an address of its own.
   */
  static async formatCluster(
    folder: string,
    count: number,
    more: readonly string[] = [],
    replication?: () => Promise<{ readonly port: number; readonly advertised: string }>,
  ): Promise<KafkaSetup[]> {
    const java = findProgram("java");
    const classPath = kafkaClassPath();
    const nodes: { id: number; address: string; controller: string }[] = [];
    for (let id = 1; id <= count; id++) {
      const address = `127.0.0.1:${await freePort()}`;
      nodes.push({ id, address, controller: `127.0.0.1:${await freePort()}` });
    }
    const voters = nodes.map(({ id, controller }) => `${id}@${controller}`).join(",");
    const formatted = nodes.map(async ({ id, address, controller }) => {
      const own = count === 1 ? folder : join(folder, String(id));
      mkdirSync(own, { recursive: true });
      const file = join(own, "server.properties");
      const listeners = `listeners=PLAINTEXT://${address},CONTROLLER://${controller}`;
      const peers = await replication?.();
      const settings = [
        "process.roles=broker,controller",
        `node.id=${id}`,
        `controller.quorum.voters=${voters}`,
        "controller.listener.names=CONTROLLER",
        ...(peers === undefined
          ? [listeners]
          : [
              `${listeners},PEERS://127.0.0.1:${peers.port}`,
              `advertised.listeners=PLAINTEXT://${address},PEERS://${peers.advertised}`,
              "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEERS:PLAINTEXT",
              "inter.broker.listener.name=PEERS",
            ]),
        `default.replication.factor=${count}`,
        `min.insync.replicas=${Math.floor(count / 2) + 1}`,
        // Without these, a single server has no groups or transactions, and a new group waits for 3 s.
        "offsets.topic.replication.factor=1",
        "transaction.state.log.replication.factor=1",
        "transaction.state.log.min.isr=1",
        "group.initial.rebalance.delay.ms=0",
        `log.dirs=${join(own, "data")}`,
        ...more,
      ];
      writeFileSync(file, `${settings.join("\n")}\n`);
      const format = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file];
      await promisify(execFile)(java, ["-cp", classPath, ...format], { timeout: FORMAT_MS_MAX });
      return new KafkaSetup(address, [...JAVA_FLAGS, "-cp", classPath, "kafka.Kafka", file]);
    });
    return Promise.all(formatted);
  }

  /** Resolves when the process exists; it accepts connections some seconds later. `wrapper` is a command that runs Java. */
  start(wrapper: readonly string[] = []): Promise<Launched> {
    const [program, ...args] = [...wrapper, findProgram("java"), ...this.#args];
    return launch(program as string, args);
  }
}

/** Kafka's Java client in its own process (`KafkaDriver.java`), for Kafka's server and for ours. */
export class KafkaDriver implements AsyncDisposable {
  readonly #program: JavaProgram;

  private constructor(program: JavaProgram) {
    this.#program = program;
  }

  /** Throws `PeerAbsent` without Java or Kafka's jars. */
  static async start(): Promise<KafkaDriver> {
    return new KafkaDriver(await JavaProgram.start("KafkaDriver.java"));
  }

  /** From now on, uses TLS for this address. The folder has `ca.pem`, and `client.pem` with its key. */
  async secure(address: string, folder: string): Promise<void> {
    await this.#program.call("secure", address, Buffer.from(folder).toString("base64"));
  }

  /** Resolves when a cluster that is starting has this number of brokers. */
  async awaitBrokers(address: string, count: number): Promise<void> {
    await this.#program.call("brokers", address, count);
  }

  /** Appends at a steady rate, and measures the time until a consumer has each record. */
  async latencyP99Ms(
    address: string,
    topic: string,
    perSecond: number,
    seconds: number,
  ): Promise<number> {
    return Number(await this.#program.call("latency", address, topic, perSecond, seconds));
  }

  /** Creates a topic. `isSynced`: Kafka fsyncs each append to it. */
  async create(
    address: string,
    topic: string,
    isSynced: boolean,
    partitions = 1,
    settings: readonly `${string}=${string}`[] = [],
  ): Promise<void> {
    const all = isSynced ? ["flush.messages=1", ...settings] : settings;
    await this.#program.call("create", address, topic, partitions, ...all);
  }

  /** Appends records of 1 KiB to all partitions, with `batch.size=131072`. */
  async fill(address: string, topic: string, count: number): Promise<void> {
    await this.#program.call("fill", address, topic, count);
  }

  /**
   * The same as fast as possible for a time, beside ten small records a second to the topic `kept`. Returns the
   * records per second after the warm-up, and the numbers of all records of both topics.
   */
  async flood(
    address: string,
    { topic, kept }: { readonly topic: string; readonly kept: string },
    { warmUpMs, forMs }: { readonly warmUpMs: number; readonly forMs: number },
  ): Promise<{ readonly perSecond: number; readonly count: number; readonly keptCount: number }> {
    const answer = await this.#program.call("flood", address, topic, kept, warmUpMs, forMs);
    const [perSecond = NaN, count = NaN, keptCount = NaN] = answer.split(" ").map(Number);
    return { perSecond, count, keptCount };
  }

  /** Checks that each partition of the topic has exactly this number of committed records. */
  async checkCommitted(address: string, topic: string, count: number): Promise<void> {
    await this.#program.call("committed", address, topic, count);
  }

  /** Appends the values from `from` to `to`. Returns the records per second. */
  async produce(address: string, topic: string, from: number, to: number): Promise<number> {
    return (to - from) / Number(await this.#program.call("produce", address, topic, from, to));
  }

  /** Reads all partitions from their start. Returns the records per second. */
  async read(address: string, topic: string, count: number): Promise<number> {
    return count / Number(await this.#program.call("read", address, topic, count));
  }

  /** Compares the first records of the topic with the values that were sent, or with kcat's lines. */
  async check(address: string, topic: string, count: number, areLines: boolean): Promise<void> {
    await this.#program.call("check", address, topic, count, String(areLines));
  }

  /** Resolves when a server that is starting has acknowledged one record. */
  async first(address: string, topic: string): Promise<void> {
    await this.#program.call("first", address, topic);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }
}
