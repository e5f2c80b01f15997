import { systemClock } from "#base";
import type { ClusterMember, ClusterStatus } from "#base";
import { NO_TOPIC_ID } from "#server/service";
import type { RequestOf, ResponseOf } from "../api.ts";
import { brokerId } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { dataErrorOf, KAFKA_ERROR } from "../errors.ts";
import type { DESCRIBE_QUORUM } from "../messages/index.ts";
import { mapPartitions } from "./elements.ts";

type Response = ResponseOf<typeof DESCRIBE_QUORUM>;
type Quorum = Response["topics"][number]["partitions"][number];

/** Kafka's name for the log that its controllers replicate by Raft. */
const RAFT_TOPIC = "__cluster_metadata";

/**
 * Reports the leader's view of the Raft state. Raft indexes start at 1, whereas Kafka offsets start at 0. So the last
 * Raft index can be reported unchanged as Kafka's exclusive end offset.
 */
export async function describeQuorum(
  { topics }: RequestOf<typeof DESCRIBE_QUORUM>,
  call: KafkaCall,
): Promise<Response> {
  if (!call.isAllowedSomewhere) {
    const errorMessage = "the client needs permission to monitor the cluster";
    return { errorCode: KAFKA_ERROR.clusterDenied, errorMessage, topics: [] };
  }
  const reject = async (errorCode: number, errorMessage: string): Promise<Response> => ({
    errorCode: KAFKA_ERROR.none,
    topics: await mapPartitions(call, topics, ({ partitionIndex }) => ({
      partitionIndex,
      errorCode,
      errorMessage,
    })),
  });
  const asked =
    topics.length === 1 && topics[0]?.topicName === RAFT_TOPIC ? topics[0].partitions : [];
  if (asked.length !== 1 || asked[0]?.partitionIndex !== 0) {
    return reject(
      KAFKA_ERROR.unknownTopicOrPartition,
      `only partition 0 of ${RAFT_TOPIC} can be described`,
    );
  }
  let status: ClusterStatus;
  try {
    status = await call.services.control.ask(
      "GetStatus",
      {},
      call.access(),
      undefined,
      call.sender,
    );
  } catch (caught) {
    const error = call.shown(caught);
    return reject(dataErrorOf(error), error.message);
  }
  if (status.answeredBy !== status.leader) {
    return reject(KAFKA_ERROR.notLeader, "this server cannot reach a leader");
  }
  const name = call.login.securityProtocol;
  return {
    errorCode: KAFKA_ERROR.none,
    topics: [{ topicName: RAFT_TOPIC, partitions: [quorumOf(status)] }],
    nodes: call.brokers.all.map(({ nodeId, host, port }) => ({
      nodeId,
      listeners: [{ name, host, port }],
    })),
  };
}

function quorumOf({ leader, term, commitIndex, lastIndex, members }: ClusterStatus): Quorum {
  const nowMs = systemClock.now();
  const stateOf = (member: ClusterMember): NonNullable<Quorum["observers"]>[number] => {
    const silentMs = member.isLeader ? 0 : member.silentMs;
    const heardAtMs = silentMs === undefined ? -1 : Math.round(nowMs - silentMs);
    const logEndOffset = member.isLeader ? lastIndex : (member.matchedIndex ?? -1);
    return {
      replicaId: brokerId(member.name),
      replicaDirectoryId: NO_TOPIC_ID,
      logEndOffset,
      lastFetchTimestamp: heardAtMs,
      // The leader does not record when a member fell behind, so that time is reported as unknown.
      lastCaughtUpTimestamp: logEndOffset >= commitIndex ? heardAtMs : -1,
    };
  };
  const voters = members.filter(({ role }) => role === "voter");
  const voterNames = new Set(voters.map(({ name }) => name));
  return {
    partitionIndex: 0,
    errorCode: KAFKA_ERROR.none,
    leaderId: brokerId(leader),
    leaderEpoch: term,
    highWatermark: commitIndex,
    currentVoters: [...new Map(voters.map((each) => [each.name, each])).values()].map(stateOf),
    // A replacement server has the same broker id as the voter that it replaces, so it is not listed again.
    observers: members.filter(({ name }) => !voterNames.has(name)).map(stateOf),
  };
}
