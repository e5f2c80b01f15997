/** The mixed load: producers, consumers that catch up, validated jobs and compaction, on tiered servers. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../../src/clients/node/index.ts";
import { Child } from "../../processes/child.ts";
import type { Bucket } from "../archive/bucket.ts";
import type { LimitedServer } from "./limited-server.ts";
import { EVENTS, Writers } from "./writers.ts";

const MiB = 2 ** 20;
const POLL_MS = 200;
const LAG_MS_MAX = 1_000;
/** The backlog begins larger than the local part of the log, so that consumers need the archive. */
const SEGMENTS = { local: 8, backlog: 12 } as const;
/** The row fails unless each of these has grown. */
const EVIDENCE = [
  "tiering_fetches_total",
  'reads_total{from="disk"}',
  "compaction_removed_records_total",
];

interface Load {
  readonly consumers: number;
  readonly isOver: () => boolean;
}

export function tieringFlags(bucket: Bucket, segmentMiB: number): string[] {
  return [
    `--archive=${bucket.location("log")}`,
    `--segment-bytes=${segmentMiB}MiB`,
    `--local-bytes=${SEGMENTS.local * segmentMiB}MiB`,
  ];
}

/** Creates the topics, and resolves when the first server has evicted a part of their records. */
export async function writeBacklog(
  client: Client,
  [first]: readonly LimitedServer[],
  segmentMiB: number,
): Promise<Writers> {
  const writers = new Writers(client);
  await writers.createTopics();
  await writers.updateKeys(() => true);
  const backlogBytes = SEGMENTS.backlog * segmentMiB * MiB;
  await writers.overGrpc(() => writers.events * EVENTS.valueBytes >= backlogBytes);
  while ((await first?.metric("tiering_cold_bytes")) === 0) await sleep(POLL_MS);
  return writers;
}

/** Resolves with a description of the work that was done. */
export async function runLoad(
  servers: readonly LimitedServer[],
  writers: Writers,
  { consumers: count, isOver }: Load,
): Promise<string> {
  const beganMs = performance.now();
  const kafkaAddresses = servers.map(({ kafkaAddress }) => kafkaAddress);
  const backlog = writers.events;
  const records = (0.9 * backlog) / EVENTS.partitions;
  let slowedMs = 0;
  const read = async (): Promise<number[]> => {
    await using consumers = await Child.start("catching-up-consumers");
    await consumers.call("start", {
      ...EVENTS,
      address: servers[0]?.address,
      kafkaAddresses,
      records,
      consumers: count,
    });
    while (!isOver()) {
      // Consumers take all the CPU time that they can get, so they give way if the writers cannot keep their rate.
      const isSlowed = writers.lagMs > LAG_MS_MAX;
      const fromMs = performance.now();
      await consumers.call("setSlowed", isSlowed);
      await sleep(POLL_MS);
      if (isSlowed) slowedMs += performance.now() - fromMs;
    }
    return (await consumers.call("receivedBytes")) as number[];
  };
  const [received] = await Promise.all([
    read(),
    writers.overGrpc(isOver),
    writers.overKafka(kafkaAddresses, isOver),
    writers.overKafka(kafkaAddresses, isOver),
    writers.runJobs(isOver),
    writers.updateKeys(isOver),
  ]);
  const mb = (bytes: number): string => `${Math.round(bytes / 1e6)} MB`;
  const seconds = Math.round((performance.now() - beganMs) / 1_000);
  const slowest = Math.min(...received);
  if (slowest < MiB) throw new Error(`a consumer has received only ${slowest} bytes`);
  return (
    `in ${seconds} s, producers appended ${mb((writers.events - backlog) * EVENTS.valueBytes)} and ${writers.jobs} validated jobs; ` +
    `${count} consumers read ${mb(received.reduce((sum, bytes) => sum + bytes))}, the slowest ${mb(slowest)}, ` +
    `and were slowed for ${Math.round(slowedMs / 1_000)} s`
  );
}

export async function assertEvidence(servers: readonly LimitedServer[]): Promise<void> {
  for (const name of EVIDENCE) {
    const values = await Promise.all(servers.map((server) => server.metric(name)));
    if (values.every((value) => value === 0)) throw new Error(`${name} is 0 on all servers`);
  }
}
