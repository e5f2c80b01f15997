import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type {
  CREATE_ACLS,
  DELETE_ACLS,
  DESCRIBE_ACLS,
  DESCRIBE_CLUSTER,
  DESCRIBE_LOG_DIRS,
} from "../messages/index.ts";
import { clusterOperations } from "./authorized-operations.ts";
import { answerEach } from "./elements.ts";

const ENDPOINT = { brokers: 1, controllers: 2 } as const;

export function describeCluster(
  { includeClusterAuthorizedOperations, endpointType }: RequestOf<typeof DESCRIBE_CLUSTER>,
  call: KafkaCall,
): ResponseOf<typeof DESCRIBE_CLUSTER> {
  const refuse = (errorCode: number, errorMessage: string): ResponseOf<typeof DESCRIBE_CLUSTER> => {
    return { errorCode, errorMessage, clusterId: "", brokers: [] };
  };
  if (!call.isAllowedSomewhere) {
    return refuse(KAFKA_ERROR.clusterDenied, "the client may not use any topic");
  }
  if (endpointType === ENDPOINT.controllers) {
    return refuse(KAFKA_ERROR.mismatchedEndpointType, "this is a broker, not a controller");
  }
  if (endpointType !== ENDPOINT.brokers) {
    return refuse(KAFKA_ERROR.unsupportedEndpointType, `there is no endpoint type ${endpointType}`);
  }
  const { clusterId, leaderId, list } = call.brokers;
  return {
    errorCode: KAFKA_ERROR.none,
    clusterId,
    controllerId: leaderId,
    brokers: list.map(({ nodeId, ...address }) => ({ brokerId: nodeId, ...address })),
    clusterAuthorizedOperations: includeClusterAuthorizedOperations
      ? clusterOperations(call)
      : undefined,
  };
}

/** The size of each partition. `default` has none of its own: it is what the segments hold besides. */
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
  const described = await answerEach(call, names, (name) => {
    const topic = call.topics.listed.named(name);
    if (topic === undefined || access?.allows(name) === false) return [];
    const sizes = topic.partitions.map(({ sizeBytes }, partitionIndex) => ({
      partitionIndex,
      partitionSize: sizeBytes,
      offsetLag: 0,
      isFutureKey: false,
    }));
    // A request can have millions of numbers, so only those of partitions are kept.
    const wanted = new Set(asked.get(name)?.flatMap((list) => list.filter((at) => at in sizes)));
    const partitions = sizes.filter((_, at) => topics === null || wanted.has(at));
    return partitions.length === 0 ? [] : [{ name, partitions }];
  });
  const log = { errorCode: KAFKA_ERROR.none, logDir: "/proglog", topics: described.flat() };
  return { results: [log] };
}

/** Tools hide their pages about permissions after this error. */
const NO_ACLS = {
  errorCode: KAFKA_ERROR.securityDisabled,
  errorMessage: "the access list of proglog is kept in a file",
} as const;

export function describeAcls(): ResponseOf<typeof DESCRIBE_ACLS> {
  return { ...NO_ACLS, resources: [] };
}

export function createAcls({
  creations,
}: RequestOf<typeof CREATE_ACLS>): ResponseOf<typeof CREATE_ACLS> {
  return { results: creations.map(() => NO_ACLS) };
}

export function deleteAcls({
  filters,
}: RequestOf<typeof DELETE_ACLS>): ResponseOf<typeof DELETE_ACLS> {
  return { filterResults: filters.map(() => ({ ...NO_ACLS, matchingAcls: [] })) };
}
