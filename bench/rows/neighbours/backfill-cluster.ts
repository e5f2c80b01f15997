import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { KafkaDriver } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { only } from "../../support/cluster.ts";
import type { AgentCluster } from "../../support/cluster.ts";
import { ratedAgainst, skipped, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { slowDisk } from "../../support/slow-disk.ts";
import { backfill } from "./backfill.ts";
import { withOurs } from "./deployments.ts";

const DISK_BYTES_PER_SECOND = 50e6;
/** The joiner starts when the backfill has run for this long, so the log is as many seconds of its disk. */
const HEAD_START_MS = 10_000;
const JOIN_MS_MAX = 60_000;
const LOOK_MS = 250;

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    await using java = await KafkaDriver.start();
    return [await distantFollowers(java, context), await joiner(java, context)];
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: "a backfill in a cluster", unit: "MB/s" }, "-", error.message)];
  }
}

async function distantFollowers(java: KafkaDriver, context: RowContext): Promise<RowResult> {
  const times = { warmUpMs: 8_000, forMs: context.quick ? 8_000 : 20_000 };
  const measure = (oneWayMs: number): Promise<number> =>
    withOurs(
      context.directory,
      { servers: 3, link: { bytesPerSecond: Infinity, oneWayMs } },
      (target) => backfill(java, "Java", target, times),
    );
  const row = "Java client, produce, 20 ms between the servers";
  const note = "the round trip is added by a proxy; the limit has the same proxy without a delay";
  return told({ row, unit: "MB/s", note }, await measure(10), await measure(0));
}

function joiner(java: KafkaDriver, { directory }: RowContext): Promise<RowResult> {
  const deployment = { servers: 1, diskBytesPerSecond: DISK_BYTES_PER_SECOND };
  return withOurs(directory, deployment, async (target, cluster) => {
    const times = { warmUpMs: HEAD_START_MS, forMs: JOIN_MS_MAX };
    const ended = backfill(java, "Java", target, times);
    const [, value] = await Promise.all([
      ended,
      sleep(HEAD_START_MS).then(() => secondsToJoin(directory, cluster, ended)),
    ]);
    const limit = HEAD_START_MS / 1_000;
    const note = "both disks write 50 MB/s; the limit is the time to write the log at the join";
    return ratedAgainst(
      { row: "a server joins beside a backfill, until it is ready", unit: "s", note },
      { value, limit, ratio: value / limit },
      { is: "<=", bound: 4 },
    );
  });
}

/** Throws unless the server becomes a ready voter during the backfill, and the leader has reported the slowdown. */
async function secondsToJoin(
  directory: string,
  cluster: AgentCluster,
  backfillEnded: Promise<unknown>,
): Promise<number> {
  const leader = await cluster.leader();
  const startMs = performance.now();
  await using server = await AgentServer.start(
    join(directory, "ours", "joiner"),
    { nodeName: "joiner", bootstrap: false, startJoinAddrs: [await leader.gossipAddress()] },
    slowDisk(directory, DISK_BYTES_PER_SECOND),
  );
  await using client = only(leader);
  let wasReported = false;
  while (performance.now() - startMs < JOIN_MS_MAX) {
    const { members, warnings } = await client.status();
    wasReported ||= warnings.some(({ code }) => code === "writers-slowed");
    const isVoter = members.some(({ name, role }) => name === "joiner" && role === "voter");
    if (isVoter && (await fetch(`http://${server.address}/readyz`)).ok) {
      if (!wasReported) throw new Error("the status never said that writers are slowed");
      const seconds = (performance.now() - startMs) / 1_000;
      // The leader now needs this server for a majority.
      await backfillEnded;
      return seconds;
    }
    await sleep(LOOK_MS);
  }
  throw new Error(`the joining server is not ready after ${JOIN_MS_MAX / 1_000} s`);
}

export const row: Row = { run };
