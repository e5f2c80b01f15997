/** Looks for a leak in the servers' heaps during a long load. */
import { setTimeout as sleep } from "node:timers/promises";
import { median, paired } from "../../../bench/support/statistics.ts";
import type { Paired } from "../../../bench/support/statistics.ts";
import type { LimitedCluster } from "./limited-cluster.ts";

const SAMPLES_PER_LOAD = 120;
/** The share of the load for which a server leads before the next one takes over. */
const TURN = 1 / 12;
/** The heap includes the requests in progress, so even its median varies by a few percent. */
export const GROWTH_MAX = 1.05;

/**
 * Samples the servers' live heaps until the load is over, and compares their end with their middle. It compares the
 * largest heap with the largest, and so on, because an election moves the leader's tables to another server.
 */
export async function heapGrowthsOf(
  cluster: LimitedCluster,
  loadMs: number,
  isOver: () => boolean,
): Promise<Paired[]> {
  const samplesByRank = cluster.servers.map((): number[] => []);
  const sample = async (): Promise<void> => {
    while (!isOver()) {
      const heapsMiB = await Promise.all(cluster.servers.map((server) => server.liveHeapMiB()));
      heapsMiB.sort((a, b) => a - b).forEach((heapMiB, rank) => samplesByRank[rank]?.push(heapMiB));
      await sleep(loadMs / SAMPLES_PER_LOAD);
    }
  };
  await Promise.all([sample(), leadInTurn(cluster, TURN * loadMs)]);
  return samplesByRank.map(growthInSecondHalf);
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
