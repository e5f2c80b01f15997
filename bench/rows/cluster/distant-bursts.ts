/** A lone client that alternates large and small appends, which the commit window must not slow down. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import kafkajs from "kafkajs";
import { freePort } from "../../peers/programs.ts";
import { Child } from "../../processes/child.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { RELEASE, unpackRelease } from "../../support/release.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs, median } from "../../support/statistics.ts";

const SERVERS = 3;
const ONE_WAY_MS = 10;
const TOPIC = "history";
const PARTITIONS = 12;
const BURST_MB = 6;
const BURSTS = 15;
const VALUE = randomBytes((BURST_MB * 1e6) / PARTITIONS);

async function run(context: RowContext): Promise<RowResult[]> {
  const { directory } = context;
  const agentUrl = unpackRelease(join(directory, "package"));
  await using links = await Child.start("slow-links-process", [String(ONE_WAY_MS)]);
  await using ours = await startCluster(join(directory, "ours"), links);
  await using released = await startCluster(join(directory, "release"), links, agentUrl);
  const ourKafka = await createTopic(ours);
  const releasedKafka = await createTopic(released);
  const measured = await inPairs(
    pairsOf(context),
    () => burstMBPerSecond(ourKafka),
    () => burstMBPerSecond(releasedKafka),
  );
  const row = `with 20 ms between the servers, bursts of ${BURST_MB} MB between small appends, against ${RELEASE}`;
  const note = `kafkajs awaits each send to ${PARTITIONS} partitions; the median of ${BURSTS} bursts; the round trip is added by a proxy`;
  return [ratedAgainst({ row, unit: "MB/s", note }, measured, { is: ">=", bound: 0.85 })];
}

/** The servers reach each other through the proxies of `links`. */
async function startCluster(
  folder: string,
  links: Child,
  agentUrl?: string,
): Promise<AgentCluster> {
  const proxied: { rpcPort: number; advertiseRpcAddr: string }[] = [];
  for (let at = 0; at < SERVERS; at++) {
    const rpcPort = await freePort();
    const proxyPort = (await links.call("open", rpcPort)) as number;
    proxied.push({ rpcPort, advertiseRpcAddr: `127.0.0.1:${proxyPort}` });
  }
  return AgentCluster.start(folder, SERVERS, (at) => ({ kafkaPort: "auto", ...proxied[at] }), {
    agentUrl,
  });
}

/** Returns a client of the leader. */
async function createTopic(cluster: AgentCluster): Promise<kafkajs.Kafka> {
  const leader = await cluster.leader();
  const kafka = new kafkajs.Kafka({ brokers: [await leader.kafkaAddress()], logLevel: 0 });
  const admin = kafka.admin();
  const topics = [{ topic: TOPIC, numPartitions: PARTITIONS }];
  await admin.createTopics({ topics, waitForLeaders: false });
  await admin.disconnect();
  return kafka;
}

async function burstMBPerSecond(kafka: kafkajs.Kafka): Promise<number> {
  const messages = Array.from({ length: PARTITIONS }, (_, partition) => {
    return { partition, value: VALUE };
  });
  const producer = kafka.producer();
  await producer.connect();
  try {
    const rates: number[] = [];
    for (let count = 0; count < BURSTS; count++) {
      await producer.send({ topic: TOPIC, messages: [{ value: "checkpoint" }] });
      const startMs = performance.now();
      await producer.send({ topic: TOPIC, messages });
      rates.push((1_000 * BURST_MB) / (performance.now() - startMs));
    }
    return median(rates);
  } finally {
    await producer.disconnect();
  }
}

export const row: Row = { run };
