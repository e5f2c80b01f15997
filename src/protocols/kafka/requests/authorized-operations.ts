/**
 * Computes the authorized-operations bitmasks (KIP-430), from which Kafka tools display a client's permissions. Each
 * Kafka ACL operation is mapped to a typical request, and its bit is set if the client may send that request.
 */
import { DEFAULT_TOPIC } from "#base";
import { permissionOfKafka } from "#server/service";
import type { CallAccess, KafkaApiName } from "#server/service";
import type { KafkaCall } from "../call.ts";

/** Kafka's ACL operation codes. Each code is also the operation's bit position in an authorized-operations field. */
export const OPERATION = {
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  clusterAction: 9,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
} as const;

type Requests = Partial<Record<keyof typeof OPERATION, KafkaApiName>>;

const TOPIC_REQUESTS: Requests = {
  read: "Fetch",
  write: "Produce",
  create: "CreateTopics",
  delete: "DeleteTopics",
  alter: "CreatePartitions",
  describe: "Metadata",
  describeConfigs: "DescribeConfigs",
  alterConfigs: "AlterConfigs",
};

/**
 * proglog has no per-group settings, so `describeConfigs` is reported like `describe`, and `alterConfigs` like
 * `delete`.
 */
const GROUP_REQUESTS: Requests = {
  read: "JoinGroup",
  delete: "DeleteGroups",
  describe: "DescribeGroups",
  describeConfigs: "DescribeGroups",
  alterConfigs: "DeleteGroups",
};

/**
 * Cluster operations for ordinary clients. Each is reported as allowed if the client may send the listed request for at
 * least one topic.
 */
const CLUSTER_USER_REQUESTS: Requests = {
  describe: "DescribeCluster",
  describeConfigs: "DescribeConfigs",
  idempotentWrite: "InitProducerId",
};

/** Cluster operations that need the permission for the topic `default`, which stands for the whole cluster. */
const CLUSTER_OPERATOR_REQUESTS: Requests = {
  create: "CreateTopics",
  alter: "AlterConfigs",
  clusterAction: "AlterConfigs",
  alterConfigs: "AlterConfigs",
};

/** One permission check. `bits` is the bitmask of the Kafka operations that are allowed if the check passes. */
interface Check {
  /** Undefined if every client has all permissions. */
  readonly access: CallAccess | undefined;
  readonly bits: number;
}

/**
 * Returns a function that computes the authorized-operations bitmask for a topic. Denials are not logged, because the
 * client is only asking about its permissions.
 */
export function topicOperations(call: KafkaCall): (topic: string) => number {
  const checks = checksOf(TOPIC_REQUESTS, call);
  return (topic) => allowedBits(checks, (access) => access.allows(topic));
}

export async function groupOperations(groupId: string, call: KafkaCall): Promise<number> {
  let allowed = 0;
  for (const { access, bits } of checksOf(GROUP_REQUESTS, call)) {
    if (await call.coordinator.allows(groupId, access)) allowed |= bits;
  }
  return allowed;
}

export function clusterOperations(call: KafkaCall): number {
  return (
    allowedBits(checksOf(CLUSTER_USER_REQUESTS, call), (access) => access.allowsSomething) |
    allowedBits(checksOf(CLUSTER_OPERATOR_REQUESTS, call), (access) => access.allows(DEFAULT_TOPIC))
  );
}

function checksOf(requests: Requests, call: KafkaCall): Check[] {
  const byPermission = new Map<object, Check>();
  for (const [operation, api] of Object.entries(requests)) {
    const permission = permissionOfKafka(api);
    const { access = call.access(api), bits = 0 } = byPermission.get(permission) ?? {};
    const bit = 1 << OPERATION[operation as keyof Requests];
    byPermission.set(permission, { access, bits: bits | bit });
  }
  return [...byPermission.values()];
}

function allowedBits(checks: readonly Check[], allows: (access: CallAccess) => boolean): number {
  let allowed = 0;
  for (const { access, bits } of checks) {
    if (access === undefined || allows(access)) allowed |= bits;
  }
  return allowed;
}
