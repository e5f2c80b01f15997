/**
 * Kafka's requests against servers with the memory of the chart's default. The servers must stay within it,
 * answer every request, and serve a regular client meanwhile.
 */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import type { Consumer, Producer } from "kafkajs";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { prepareLoads, sendLoad } from "./memory-kafka-loads.ts";
import type { KafkaLoad } from "./memory-kafka-loads.ts";

const { Kafka, logLevel, Partitioners } = kafkajs;

export const MEMORY_MIB = 1_024;
/** The chart's `heapPercent` of its memory limit. */
export const HEAP_MIB = Math.floor(0.6 * MEMORY_MIB);
const TOPIC = "regular";
/** Between two rounds of the regular client, which would otherwise be a load of its own. */
const PAUSE_MS = 100;

/**
 * Repeatedly produces a record with kafkajs, waits until a member of a group has consumed it (which commits
 * its offset before it fetches again), and makes a call over gRPC.
 */
class RegularClient implements AsyncDisposable {
  readonly #producer: Producer;
  readonly #consumer: Consumer;
  readonly #grpc: Client;
  readonly #events = new EventEmitter();
  #running: Promise<void> = Promise.resolve();
  #consumed = -1;
  #isOver = false;
  rounds = 0;
  slowestMs = 0;

  constructor(cluster: ClusterProcesses) {
    const kafka = new Kafka({
      brokers: cluster.kafkaAddresses.split(","),
      logLevel: logLevel.NOTHING,
      connectionTimeout: 30_000,
      retry: { retries: 300, initialRetryTime: 50, maxRetryTime: 200 },
    });
    this.#producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
    this.#consumer = kafka.consumer({
      groupId: TOPIC,
      // kafkajs looks for another coordinator only after its last retry. It then joins as a new member,
      // which waits until the session of the old one has expired.
      retry: { retries: 5 },
      sessionTimeout: 6_000,
      heartbeatInterval: 500,
      maxWaitTimeInMs: 500,
    });
    const retry = { attemptsMax: 300, delayMsMin: 50, delayMsMax: 200 };
    this.#grpc = connect(cluster.addresses.join(","), { retry });
  }

  async start(): Promise<void> {
    await this.#producer.connect();
    await this.#consumer.subscribe({ topic: TOPIC, fromBeginning: true });
    await this.#consumer.run({
      eachMessage: ({ message }) => {
        this.#consumed = Number(message.offset);
        this.#events.emit("consumed");
        return Promise.resolve();
      },
    });
    this.#running = this.#run();
    await this.nextRound();
  }

  /** Rejects if the client has failed. */
  async nextRound(): Promise<void> {
    await Promise.race([once(this.#events, "round"), this.#running]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await Promise.all([this.#consumer.disconnect(), this.#producer.disconnect()]);
    await this.#grpc.close();
  }

  async #run(): Promise<void> {
    while (!this.#isOver) {
      const startedMs = performance.now();
      const [sent] = await this.#producer.send({ topic: TOPIC, messages: [{ value: "as ever" }] });
      while (this.#consumed < Number(sent?.baseOffset)) await once(this.#events, "consumed");
      await this.#grpc.offsets();
      this.rounds += 1;
      this.slowestMs = Math.max(this.slowestMs, performance.now() - startedMs);
      this.#events.emit("round");
      await sleep(PAUSE_MS);
    }
  }
}

async function startCluster(t: TestContext, count: number): Promise<ClusterProcesses> {
  // Hooks run in their order, and the servers must end before their folder is deleted.
  const running = new Set<ClusterProcesses>();
  t.after(() => Promise.all([...running].map((each) => each[Symbol.asyncDispose]())));
  const cluster = await ClusterProcesses.start({
    folder: makeFolder(t),
    count,
    hasKafka: true,
    flags: ["--kafka-group-delay", "0s"],
    env: { NODE_OPTIONS: `--max-old-space-size=${HEAP_MIB}` },
  });
  running.add(cluster);
  await prepareLoads(async () => kafkaAddress(cluster, await cluster.leader()));
  return cluster;
}

function kafkaAddress(cluster: ClusterProcesses, at: number): string {
  return cluster.kafkaAddresses.split(",")[at] ?? assert.fail(`server ${at}`);
}

/** The peak memory of a server since the last call, as the kernel measured it. */
export function takePeakMiB(cluster: ClusterProcesses, at: number): number {
  const { pid } = cluster.server(at);
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  writeFileSync(`/proc/${pid}/clear_refs`, "5");
  return Math.round(Number(/^VmHWM:\s+(\d+) kB$/m.exec(status)?.[1]) / 1_024);
}

/** Runs a load against the leader. With `isKilled`, the leader is killed during it, and the next one gets it again. */
async function serveLoad(
  t: TestContext,
  cluster: ClusterProcesses,
  regular: RegularClient,
  { load, isKilled }: { readonly load: KafkaLoad; readonly isKilled: boolean },
): Promise<void> {
  const first = await cluster.leader();
  const startedMs = performance.now();
  let peakMiB = 0;
  takePeakMiB(cluster, first);
  regular.slowestMs = 0;
  regular.rounds = 0;
  if (isKilled) {
    await Promise.race(sendLoad(load, kafkaAddress(cluster, first)));
    peakMiB = takePeakMiB(cluster, first);
    await cluster.end(first, "SIGKILL");
  }
  const leader = await cluster.leader();
  const sizes = await Promise.all(sendLoad(load, kafkaAddress(cluster, leader)));
  assert.equal(sizes.filter((bytes) => bytes === undefined).length, 0, "connections were closed");
  await regular.nextRound();
  peakMiB = Math.max(peakMiB, takePeakMiB(cluster, leader));
  t.diagnostic(
    `${load.name}: ${peakMiB} MiB at most; ${regular.rounds} regular rounds, the slowest ` +
      `${Math.round(regular.slowestMs)} ms; ${Math.round(performance.now() - startedMs)} ms`,
  );
  assert.ok(peakMiB < MEMORY_MIB, `${peakMiB} MiB`);
  // A new leader refuses some requests until it has read the groups.
  if (!isKilled) {
    assert.ok(
      sizes.every((bytes = 0) => bytes >= load.answerBytesMin),
      sizes.join(),
    );
  }
  if (!isKilled) return;
  await cluster.run(first);
  await cluster.untilVoters(cluster.count);
}

/** Runs the loads one after the other: on one server, or on three whose leader is killed during each. */
export async function serveLoads(
  t: TestContext,
  serversCount: 1 | 3,
  loads: readonly KafkaLoad[],
): Promise<void> {
  const cluster = await startCluster(t, serversCount);
  await using regular = new RegularClient(cluster);
  await regular.start();
  const isKilled = serversCount > 1;
  for (const load of loads) {
    await t.test(load.name, async (each) => {
      const leader = cluster.server(await cluster.leader());
      await leader.explain(() => serveLoad(each, cluster, regular, { load, isKilled }));
    });
  }
}
