/** A backfill at full speed, and the latency of another client beside it. */
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import { connect } from "../../../src/clients/node/index.ts";
import type { KafkaDriver } from "../../peers/kafka.ts";
import type { Backfill } from "../../processes/backfill-process.ts";
import { Child } from "../../processes/child.ts";
import { paced } from "../../support/pace.ts";
import { percentile } from "../../support/statistics.ts";

export const TOPICS = { backfill: "history", small: "orders", quiet: "returns" } as const;
export const PARTITIONS = 12;
export const CALLS_PER_SECOND = 25;

/** A group stores one commit at a time, so the commits are spread until those of one group no longer overlap. */
const GROUPS = 5;
const METADATA_POLL_MS = 100;
const METADATA_ATTEMPTS_MAX = 300;

export type Writer = "Java" | "kafkajs" | "proglog";

export interface Target {
  readonly kafkaAddress: string;
  /** Undefined for Kafka's brokers. */
  readonly rpcAddress?: string;
}

export interface Times {
  readonly warmUpMs: number;
  readonly forMs: number;
}

export interface Neighbours {
  readonly backfillMBPerSecond: number;
  readonly appendP99Ms: number;
  readonly commitP99Ms: number;
}

function kafkaAt({ kafkaAddress }: Target): kafkajs.Kafka {
  return new kafkajs.Kafka({ clientId: "shop", brokers: [kafkaAddress], logLevel: 0 });
}

/** With `replicas`, the first of these brokers leads all partitions, and fsyncs each append. */
export async function createTopics(target: Target, replicas?: number[]): Promise<void> {
  const admin = kafkaAt(target).admin();
  const topics = Object.values(TOPICS).map((topic) => {
    const numPartitions = topic === TOPICS.backfill ? PARTITIONS : 1;
    if (replicas === undefined) return { topic, numPartitions };
    const replicaAssignment = Array.from({ length: numPartitions }, (_, partition) => {
      return { partition, replicas };
    });
    return { topic, replicaAssignment, configEntries: [{ name: "flush.messages", value: "1" }] };
  });
  await admin.createTopics({ topics, waitForLeaders: false });
  await admin.disconnect();
}

/** Kafka's brokers learn of a new topic after its creation has returned, and kafkajs does not retry until then. */
export async function untilTopicsKnown(broker: Target): Promise<void> {
  const admin = kafkaAt(broker).admin();
  try {
    for (let attempt = 0; attempt < METADATA_ATTEMPTS_MAX; attempt++) {
      const known = await admin.listTopics();
      if (Object.values(TOPICS).every((topic) => known.includes(topic))) return;
      await sleep(METADATA_POLL_MS);
    }
    throw new Error(`the broker at ${broker.kafkaAddress} does not list the new topics`);
  } finally {
    await admin.disconnect();
  }
}

/** Resolves with the MB/s of values after the warm-up. */
export async function backfill(
  java: KafkaDriver,
  writer: Writer,
  { kafkaAddress, rpcAddress = "" }: Target,
  times: Times,
): Promise<number> {
  const topic = TOPICS.backfill;
  if (writer === "Java") {
    const { perSecond } = await java.flood(kafkaAddress, { topic, kept: topic }, times);
    return (perSecond * 1_024) / 1e6;
  }
  await using child = await Child.start("backfill-process");
  const address = writer === "kafkajs" ? kafkaAddress : rpcAddress;
  const load: Backfill = { client: writer, address, topic, partitions: PARTITIONS, ...times };
  return ((await child.call("run", load)) as number) / 1e6;
}

/** The small appends use our client if the backfill does, and kafkajs otherwise. */
export async function besideBackfill(
  java: KafkaDriver,
  writer: Writer,
  target: Target,
  times: Times,
): Promise<Neighbours> {
  const topic = TOPICS.small;
  const kafka = kafkaAt(target);
  const producer = kafka.producer();
  const consumers = Array.from({ length: GROUPS }, (_, at) =>
    kafka.consumer({ groupId: `shop-${writer}-${at}`, maxWaitTimeInMs: 500 }),
  );
  await using ours = writer === "proglog" ? connect(`ipv4:${target.rpcAddress}`) : undefined;
  try {
    await producer.connect();
    for (const consumer of consumers) {
      await consumer.subscribe({ topic: TOPICS.quiet });
      // If the first join fails, as on a Kafka broker that has just started, `run` resolves and tries again later.
      const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve));
      await consumer.run({ autoCommit: false, eachBatch: () => Promise.resolve() });
      await joined;
    }
    const append = (): Promise<unknown> =>
      ours?.topic(topic).produce({ value: "order" }) ??
      producer.send({ topic, messages: [{ value: "order" }] });
    const commit = async (n = 0): Promise<void> =>
      consumers[n % GROUPS]?.commitOffsets([{ topic: TOPICS.quiet, partition: 0, offset: "0" }]);
    await append();
    await commit();
    const [backfillMBPerSecond, appendP99Ms, commitP99Ms] = await Promise.all([
      backfill(java, writer, target, times),
      p99MsOf(append, times),
      p99MsOf(commit, times),
    ]);
    return { backfillMBPerSecond, appendP99Ms, commitP99Ms };
  } finally {
    await Promise.all([producer, ...consumers].map((each) => each.disconnect()));
  }
}

/** Calls begin at a fixed rate, so that a long wait counts for every call that it delays. */
async function p99MsOf(
  call: (n: number) => Promise<unknown>,
  { warmUpMs, forMs }: Times,
): Promise<number> {
  const latencies: Promise<number>[] = [];
  const timed = async (n: number): Promise<number> => {
    const startMs = performance.now();
    await call(n);
    return performance.now() - startMs;
  };
  await sleep(warmUpMs);
  await paced(CALLS_PER_SECOND, forMs / 1_000, (n) => void latencies.push(timed(n)));
  return percentile(await Promise.all(latencies), 0.99);
}
