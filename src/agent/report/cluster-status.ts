/** The answer to `GetStatus`, without its warnings. */
import { membersOf } from "#base";
import type { ArchiveStatus, ClusterMember, ClusterStatus, ConfigurationMember } from "#base";
import type { Replica } from "#cluster/replica";
import type { Cluster } from "../cluster/cluster.ts";
import type { KnownServers } from "../cluster/known-servers.ts";
import { tieringOf } from "./tiering.ts";

/** What this server knows about the cluster. Only the leader knows how far the others are. */
export function clusterStatusOf(
  { replica, servers }: Pick<Cluster, "replica" | "servers">,
  clusterName: string,
  archive: ArchiveStatus | undefined,
): ClusterStatus {
  const { term, commitIndex, lastIndex, configuration, damaged } = replica.status;
  const { clusterId, id } = servers.describeOwn();
  const members = membersOf(configuration);
  // A new server has old members from the history. Its own name among them would look like a finished replacement.
  const isNew =
    !members.some(({ replicaId }) => replicaId === replica.replicaId) &&
    (clusterId === "" || members.some(({ name }) => name === id));
  const tiering = tieringOf(replica.log.tiering.status);
  return {
    clusterName,
    clusterId,
    term,
    commitIndex,
    lastIndex,
    damaged,
    answeredBy: id,
    leader: replica.leader?.name ?? "",
    lowest: replica.partitions.default.lowestOffset,
    next: replica.partitions.default.highWatermark,
    retention: replica.retention.rule,
    storage: {
      // The table lacks `default`.
      topics: replica.topicTable.size + 1,
      partitions: replica.topicTable.partitionCount + 1,
      sizeBytes: replica.log.entries.sizeBytes,
      retentionTotalBytes: replica.retention.totalBytesMax,
      ...(tiering !== undefined && { tiering }),
    },
    ...(archive !== undefined && { archive }),
    members: isNew ? [] : members.map((member) => clusterMemberOf(replica, servers, member)),
  };
}

export function clusterMemberOf(
  replica: Replica,
  servers: KnownServers,
  member: ConfigurationMember,
): ClusterMember {
  const { name, replicaId } = member;
  const { voters, votersOutgoing } = replica.status.configuration;
  const isOwn = replicaId === replica.replicaId;
  const isVoter = [...voters, ...votersOutgoing].some((voter) => voter.replicaId === replicaId);
  const { rpcAddress = "" } = (isOwn ? servers.describeOwn() : servers.describe(member)) ?? {};
  const other = replica.isLeading
    ? {
        matchedIndex: replica.members.matched(replicaId),
        silentMs: replica.members.silentMs(replicaId),
      }
    : { matchedIndex: undefined, silentMs: undefined };
  const own = { matchedIndex: replica.status.lastIndex, silentMs: 0 };
  return {
    name,
    replicaId,
    rpcAddress,
    role: isVoter ? "voter" : "learner",
    isLeader: replica.leader?.replicaId === replicaId,
    ...(isOwn ? own : other),
  };
}
