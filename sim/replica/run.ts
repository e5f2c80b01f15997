import { runStorm, worldOf } from "../harness/index.ts";
import type { RunOptions, RunResult } from "../outcome.ts";
import { ReplicaClients } from "./clients.ts";
import { ReplicaCluster } from "./cluster.ts";
import { finale } from "./finale.ts";
import { removeAndFree } from "./freed-space.ts";
import type { ReplicaMachine } from "./machine.ts";
import { startStorageFaults } from "./storage-faults.ts";
import { TopicClients } from "./topic-clients.ts";

/** Runs whole replicas. Most requests go to the leader, because nothing forwards them. */
export function runReplica(options: RunOptions): Promise<RunResult> {
  const cluster = new ReplicaCluster(worldOf(options), options.replicas);
  const clients = new ReplicaClients<ReplicaMachine>(cluster, 0.8);
  if (cluster.swarm.topics) clients.guests = new TopicClients(clients, cluster);
  startStorageFaults(cluster);
  return runStorm(options, cluster, clients, { finale, last: removeAndFree });
}
