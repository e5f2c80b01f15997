import { join } from "node:path";
import { PeerAbsent } from "../../peers/programs.ts";
import { SteadyDriver } from "../../peers/steady-driver.ts";
import type { SteadyLoad } from "../../peers/steady-driver.ts";
import { rated, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { Security } from "../../support/security.ts";
import { measurePairs, median, mediansOf } from "../../support/statistics.ts";
import { OurCluster } from "./clusters.ts";

const NAMED = { row: "end-to-end p50 from a follower, above the leader's", unit: "ms" } as const;
const GOAL = { is: "<=", bound: 5 } as const;
const SECONDS = 4;
const VALUE_BYTES = 1_024;
/** So slow that a follower cannot learn of a commit from the next append. */
const LOAD: SteadyLoad = {
  topics: 1,
  partitionsPerTopic: 12,
  producers: 1,
  groups: 1,
  topicsPerGroup: 1,
  recordsPerSecond: 20,
};
/** The slow load alone would leave clients and servers in their interpreters. */
const WARM_UP = { seconds: 10, recordsPerSecond: 500 } as const;
const LEADER = 0;
const FOLLOWER = 1;

/** Each server has its own rack, and a consumer selects its server with `client.rack`. */
async function compare(context: RowContext): Promise<RowResult> {
  const security = await Security.write(join(context.directory, "files"), ["*"]);
  const driverFor = (at: number): Promise<SteadyDriver> =>
    SteadyDriver.start(LOAD, [...security.javaClientSettings, `client.rack=${rackAt(at)}`]);
  await using cluster = await OurCluster.start(context.directory, security, {
    settingsAt: (at) => ({ rack: rackAt(at) }),
  });
  await using onLeader = await driverFor(LEADER);
  await using onFollower = await driverFor(FOLLOWER);
  await cluster.untilFollowersServe();
  for (const java of [onLeader, onFollower]) {
    await java.connect(cluster.addresses.join(","));
    await java.send(WARM_UP.seconds, WARM_UP.recordsPerSecond);
  }
  const pairs = await measurePairs(
    pairsOf(context),
    () => p50Ms(cluster, onFollower, FOLLOWER),
    () => p50Ms(cluster, onLeader, LEADER),
  );
  const { value, limit } = mediansOf(pairs);
  const note =
    `${value.toFixed(1)} ms from a follower and ${limit.toFixed(1)} ms from the leader; rounds of ${SECONDS} s with ` +
    `${LOAD.recordsPerSecond} records/s of 1 KiB; Kafka's Java client with its defaults and client.rack; three servers with mutual TLS`;
  return rated({ ...NAMED, note }, median(pairs.map((pair) => pair.value - pair.limit)), GOAL);
}

function rackAt(at: number): string {
  return `rack-${at}`;
}

/** Throws unless the server at this position sent the records. */
async function p50Ms(cluster: OurCluster, java: SteadyDriver, at: number): Promise<number> {
  const fetchedBytes = async (): Promise<number> => (await cluster.fetchedBytes())[at] ?? 0;
  const before = await fetchedBytes();
  await java.send(SECONDS);
  const bytes = (await fetchedBytes()) - before;
  const latenciesMs = await java.latenciesMs();
  if (bytes < latenciesMs.length * VALUE_BYTES) {
    throw new Error(`${rackAt(at)} sent only ${bytes} bytes for ${latenciesMs.length} records`);
  }
  return median(latenciesMs);
}

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    return [await compare(context)];
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped(NAMED, "-", error.message)];
  }
}

export const row: Row = { run };
