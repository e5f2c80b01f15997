/** The mixed load for long enough that a leak shows in the servers' heaps. */
import { setTimeout as sleep } from "node:timers/promises";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median, paired } from "../../support/statistics.ts";
import type { Paired } from "../../support/statistics.ts";
import { Bucket, BUCKET_NOTE, withoutSeaweed } from "../archive/bucket.ts";
import { LimitedCluster } from "./limited-cluster.ts";
import { ALLOCATOR, type LimitedServer } from "./limited-server.ts";
import { assertEvidence, runLoad, tieringFlags, writeBacklog } from "./load.ts";

const NAME = "long mixed load in 256 MiB";
const LIMIT_MIB = 256;
/** The fewest that cover gRPC, Kafka and HTTP. */
const CONSUMERS = 5;
/** The load ends when it has reached both its duration and its appended bytes. */
const SIZES = {
  full: { segmentMiB: 128, loadMs: 3_600_000, bytes: 20e9 },
  quick: { segmentMiB: 32, loadMs: 120_000, bytes: 7e8 },
} as const;
const SAMPLES_PER_LOAD = 120;
/** The share of the load for which a server leads before the next one takes over. */
const TURN = 1 / 12;
/** The heap includes the requests in progress, so even its median varies by a few percent. */
const GROWTH_MAX = 1.05;

async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const { segmentMiB, loadMs, bytes } = quick ? SIZES.quick : SIZES.full;
  await using bucket = await Bucket.start();
  await using cluster = new LimitedCluster(directory, LIMIT_MIB, tieringFlags(bucket, segmentMiB));
  await using client = await cluster.start();
  const { servers } = cluster;
  const writers = await writeBacklog(client, servers, segmentMiB);

  const endMs = performance.now() + loadMs;
  const endBytes = writers.appendedBytes + bytes;
  // At its full rate, a fast machine would fill the bucket.
  writers.limitRate(bytes / loadMs);
  const isOver = (): boolean => performance.now() >= endMs && writers.appendedBytes >= endBytes;
  const sampleHeap = async (server: LimitedServer): Promise<number[]> => {
    const samplesMiB: number[] = [];
    while (!isOver()) {
      samplesMiB.push(await server.liveHeapMiB());
      await sleep(loadMs / SAMPLES_PER_LOAD);
    }
    return samplesMiB;
  };
  const [done, heaps] = await Promise.all([
    runLoad(servers, writers, { consumers: CONSUMERS, isOver }),
    Promise.all(servers.map(sampleHeap)),
    leadInTurn(cluster, TURN * loadMs),
  ]);
  for (const server of servers) server.assertRunning();
  await assertEvidence(servers);

  const peakMiB = Math.max(...servers.map((server) => server.peakMiB));
  const growths = heaps.map(growthInSecondHalf);
  const each = growths.map(({ limit, value }) => `${limit.toFixed(1)} to ${value.toFixed(1)}`);
  return [
    ratedAgainst(
      {
        row: `${NAME}, peak anonymous memory`,
        unit: "MiB",
        note: `${done}; ${ALLOCATOR.name}; ${BUCKET_NOTE}`,
      },
      paired(peakMiB, LIMIT_MIB),
      { is: "<", bound: 1 },
    ),
    ratedAgainst(
      {
        row: `${NAME}, live heap at the end, against the middle`,
        unit: "MiB",
        note: `the server that grew most; the main threads' heaps went from ${each.join(", ")}`,
      },
      growths.reduce((worst, next) => (next.ratio > worst.ratio ? next : worst)),
      { is: "<=", bound: GROWTH_MAX },
    ),
  ];
}

/**
 * A server's heap grows by a third when it first leads, mostly with compiled code. Without a turn for each server, an
 * election in the second half would look like a leak.
 */
async function leadInTurn(cluster: LimitedCluster, turnMs: number): Promise<void> {
  for (const server of cluster.servers) {
    await cluster.makeLeader(server);
    await sleep(turnMs);
  }
}

/** Compares the median of the last eighth of the samples with that of the eighth after the middle. */
function growthInSecondHalf(samples: readonly number[]): Paired {
  const count = Math.ceil(samples.length / 8);
  const middle = Math.floor(samples.length / 2);
  return paired(median(samples.slice(-count)), median(samples.slice(middle, middle + count)));
}

export const row: Row = {
  run: async (context) =>
    context.full || context.quick
      ? (withoutSeaweed(NAME) ?? (await run(context)))
      : [skipped({ row: NAME, unit: "-" }, "-", "it takes over an hour, so it needs --full")],
};
