/** What consumers that read from a follower must survive. */
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterClient } from "../../../../src/clients/node/index.ts";
import { until } from "../../../support/until.ts";
import { FOLLOWER, LEADER, SERVERS, THIRD } from "./follower-cluster.ts";
import type { FollowerCluster } from "./follower-cluster.ts";

export interface FollowerFault {
  readonly name: string;
  /** The servers that can serve reads as followers. */
  readonly readReplicas: readonly number[];
  /** Whether the leader can redirect consumers after the fault; undefined if that depends on the election. */
  readonly leavesFollower?: boolean;
  /** A lower limit for the stall of spread consumers. */
  readonly spreadStallMsMax?: number;
  cause(cluster: FollowerCluster): Promise<void> | void;
}

/** Without the third server, all spread consumers are on the follower that fails. */
const ONE_FOLLOWER = [LEADER, FOLLOWER];
/** Longer than the leader keeps a partition whose consumer came back to it, so that it redirects consumers again. */
const REDIRECTED_AGAIN_MS = 35_000;
const POLL_MS = 200;

export const FOLLOWER_FAULTS: readonly FollowerFault[] = [
  {
    name: "follower killed",
    readReplicas: ONE_FOLLOWER,
    leavesFollower: false,
    // The condition for a library to be spread.
    spreadStallMsMax: 30_000,
    cause: (cluster) => cluster.end(FOLLOWER, "SIGKILL"),
  },
  {
    name: "follower frozen",
    readReplicas: ONE_FOLLOWER,
    leavesFollower: false,
    cause: ({ processes }) => processes.server(FOLLOWER).signal("SIGSTOP"),
  },
  {
    name: "follower cut off",
    readReplicas: ONE_FOLLOWER,
    leavesFollower: false,
    cause({ network }) {
      for (const other of [LEADER, THIRD]) network.cut(FOLLOWER, other);
    },
  },
  {
    name: "follower shut down",
    readReplicas: ONE_FOLLOWER,
    leavesFollower: false,
    cause: (cluster) => cluster.end(FOLLOWER, "SIGTERM"),
  },
  {
    name: "follower replaced",
    readReplicas: ONE_FOLLOWER,
    leavesFollower: true,
    async cause(cluster) {
      await cluster.end(FOLLOWER, "SIGKILL");
      await untilReadReplicas(cluster, 0);
      cluster.processes.wipe(FOLLOWER);
      await cluster.run(FOLLOWER);
      await untilReadReplicas(cluster, 1);
      await sleep(REDIRECTED_AGAIN_MS);
    },
  },
  {
    name: "leader killed",
    readReplicas: SERVERS,
    leavesFollower: true,
    async cause(cluster) {
      await cluster.end(LEADER, "SIGKILL");
      await untilReadReplicas(cluster, 1);
    },
  },
  {
    name: "leadership transferred",
    readReplicas: SERVERS,
    leavesFollower: true,
    async cause(cluster) {
      await using operator = new ClusterClient(cluster.processes.addresses.join());
      await operator.ask("TransferLeadership", { to: `server-${THIRD}` });
      await untilReadReplicas(cluster, 2);
    },
  },
  {
    // The follower names the leader as the preferred replica, and clients remember that after the leader's death.
    name: "follower restarted, then leader killed",
    readReplicas: ONE_FOLLOWER,
    async cause(cluster) {
      await cluster.end(FOLLOWER, "SIGTERM");
      await cluster.run(FOLLOWER);
      await untilReadReplicas(cluster, 1);
      await cluster.end(LEADER, "SIGKILL");
    },
  },
];

export function untilReadReplicas(cluster: FollowerCluster, count: number): Promise<void> {
  return until(
    async () => (await cluster.readReplicas()) === count,
    `the leader does not have ${count} read replicas`,
    undefined,
    () => sleep(POLL_MS),
  );
}
