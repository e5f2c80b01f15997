import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type {
  ALTER_REPLICA_LOG_DIRS,
  DESCRIBE_CLUSTER,
  DESCRIBE_LOG_DIRS,
  ELECT_LEADERS,
} from "../messages/index.ts";
import { clusterOperations } from "./authorized-operations.ts";
import { controllerOf } from "./controller.ts";
import { mapElements, mapPartitions } from "./elements.ts";

const ENDPOINT = { brokers: 1, controllers: 2 } as const;
/** A placeholder for the data directory, whose real path is not revealed to clients. */
const LOG_DIRECTORY = "/proglog";

export async function describeCluster(
  { includeClusterAuthorizedOperations, endpointType }: RequestOf<typeof DESCRIBE_CLUSTER>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_CLUSTER>> {
  const reject = (errorCode: number, errorMessage: string): ResponseOf<typeof DESCRIBE_CLUSTER> => {
    return { errorCode, errorMessage, clusterId: "", brokers: [] };
  };
  if (!call.isAllowedSomewhere) {
    return reject(KAFKA_ERROR.clusterDenied, "the client is not permitted to access any topic");
  }
  if (endpointType === ENDPOINT.controllers) {
    return reject(KAFKA_ERROR.mismatchedEndpointType, "this is a broker, not a controller");
  }
  if (endpointType !== ENDPOINT.brokers) {
    return reject(KAFKA_ERROR.unsupportedEndpointType, `unknown endpoint type ${endpointType}`);
  }
  const { clusterId, live } = await call.currentBrokers();
  return {
    errorCode: KAFKA_ERROR.none,
    clusterId,
    controllerId: controllerOf(call),
    brokers: live.map(({ nodeId, ...address }) => ({ brokerId: nodeId, ...address })),
    clusterAuthorizedOperations: includeClusterAuthorizedOperations
      ? clusterOperations(call)
      : undefined,
  };
}

/**
 * Reports the size of each partition. The `default` topic is omitted, because its size is not tracked separately. Its
 * data is simply everything in the segments that belongs to no other topic.
 */
export async function describeLogDirs(
  { topics }: RequestOf<typeof DESCRIBE_LOG_DIRS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_LOG_DIRS>> {
  const access = call.access();
  const asked = new Map<string, (readonly number[])[]>();
  for (const { topic, partitions } of topics ?? []) {
    const lists = asked.get(topic);
    if (lists === undefined) asked.set(topic, [partitions]);
    else lists.push(partitions);
  }
  const names = topics !== null ? asked.keys() : [...call.topics.listed.names];
  const described = await mapElements(call, names, (name) => {
    const topic = call.topics.listed.named(name);
    if (topic === undefined || access?.allows(name) === false) return [];
    const sizes = topic.partitions.map(({ sizeBytes }, partitionIndex) => ({
      partitionIndex,
      partitionSize: sizeBytes,
      offsetLag: 0,
      isFutureKey: false,
    }));
    // A request can list millions of partition numbers, so keep only those that exist.
    const wanted = new Set(asked.get(name)?.flatMap((list) => list.filter((at) => at in sizes)));
    const partitions = sizes.filter((_, at) => topics === null || wanted.has(at));
    return partitions.length === 0 ? [] : [{ name, partitions }];
  });
  const log = { errorCode: KAFKA_ERROR.none, logDir: LOG_DIRECTORY, topics: described.flat() };
  return { results: [log] };
}

/**
 * Rejects requests to move a partition to another log directory, because a server has only one data directory. The
 * reason is logged, because the response has no field for an error message.
 */
export async function alterReplicaLogDirs(
  { dirs }: RequestOf<typeof ALTER_REPLICA_LOG_DIRS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof ALTER_REPLICA_LOG_DIRS>> {
  const isOperator = call.isAllowedSomewhere;
  if (isOperator && dirs.some(({ path }) => path !== LOG_DIRECTORY)) {
    const reason =
      "a server keeps all partitions in --data-dir: to move them, stop the server and move that directory";
    call.services.observer.log("warn", "kafka.move-refused", { reason });
  }
  const errorOf = (path: string, topic: string, partition: number): number => {
    if (!isOperator) return KAFKA_ERROR.clusterDenied;
    if (path !== LOG_DIRECTORY) return KAFKA_ERROR.unknownLogDirectory;
    return partitionError(call, topic, partition) ?? KAFKA_ERROR.none;
  };
  const asked = dirs.flatMap(({ path, topics }) =>
    topics.map(({ name: topicName, partitions }) => ({ path, topicName, partitions })),
  );
  const results = await mapPartitions(call, asked, (partitionIndex, { path, topicName }) => ({
    partitionIndex,
    errorCode: errorOf(path, topicName, partitionIndex),
  }));
  return { results };
}

/** Never elects anything, because the leader is already the first (preferred) replica of every partition. */
export async function electLeaders(
  { topicPartitions }: RequestOf<typeof ELECT_LEADERS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof ELECT_LEADERS>> {
  const denial = call.isAllowedSomewhere ? undefined : KAFKA_ERROR.clusterDenied;
  const knownPartitionCode =
    call.brokers.leaderId === -1 ? KAFKA_ERROR.leaderNotAvailable : KAFKA_ERROR.electionNotNeeded;
  // A null `topicPartitions` means all partitions. The response then lists only the partitions that need an election,
  // and here none does.
  const topics = await mapPartitions(call, topicPartitions ?? [], (partitionId, { topic }) => ({
    partitionId,
    errorCode: denial ?? partitionError(call, topic, partitionId) ?? knownPartitionCode,
  }));
  return {
    errorCode: denial ?? KAFKA_ERROR.none,
    replicaElectionResults: topics.map(({ topic, partitions }) => ({
      topic,
      partitionResult: partitions,
    })),
  };
}

/**
 * The error code for a denied or unknown partition. The topic permission is checked even for a cluster operator,
 * because an ACL rule can deny an operator access to individual topics.
 */
function partitionError(call: KafkaCall, topic: string, partition: number): number | undefined {
  if (call.access("Metadata")?.allows(topic) === false) return KAFKA_ERROR.topicDenied;
  const isKnown = call.topics.partition({ topic, partition }) !== undefined;
  return isKnown ? undefined : KAFKA_ERROR.unknownTopicOrPartition;
}
