/** The mixed load for long enough that a leak shows in the servers' heaps. */
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { paired } from "../../support/statistics.ts";
import { Bucket, BUCKET_NOTE, withoutSeaweed } from "../archive/bucket.ts";
import { GROWTH_MAX, heapGrowthsOf } from "./heap-growth.ts";
import { LimitedCluster } from "./limited-cluster.ts";
import { ALLOCATOR } from "./limited-server.ts";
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
  const [done, growths] = await Promise.all([
    runLoad(servers, writers, { consumers: CONSUMERS, isOver }),
    heapGrowthsOf(cluster, loadMs, isOver),
  ]);
  for (const server of servers) server.assertRunning();
  await assertEvidence(servers);

  const peakMiB = Math.max(...servers.map((server) => server.peakMiB));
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

export const row: Row = {
  run: async (context) =>
    context.full || context.quick
      ? (withoutSeaweed(NAME) ?? (await run(context)))
      : [skipped({ row: NAME, unit: "-" }, "-", "it takes over an hour, so it needs --full")],
};
