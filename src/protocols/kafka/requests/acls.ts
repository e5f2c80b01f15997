/** The ACL, as Kafka's tools show it. They cannot change it, because each server has its own ACL file. */
import { DEFAULT_TOPIC } from "#base";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type { CREATE_ACLS, DELETE_ACLS, DESCRIBE_ACLS } from "../messages/index.ts";
import { OPERATION } from "./authorized-operations.ts";
import { mapElements } from "./elements.ts";

type Filter = RequestOf<typeof DESCRIBE_ACLS>;

/** The filter value that matches any resource type, pattern type, operation or permission type. */
const ANY = 1;
const RESOURCE = { topic: 2, cluster: 4 } as const;
/** Kafka's resource pattern types. A filter of type `match` selects every ACL binding that applies to a given name. */
const PATTERN = { match: 2, literal: 3 } as const;
const ALLOW = 3;
const WILDCARD = "*";
const CLUSTER = "kafka-cluster";

/**
 * The Kafka topic operations that each ACL action allows. `administer` is not Kafka's `ALL`, which includes reading and
 * writing.
 */
const TOPIC_OPERATIONS: ReadonlyMap<string, readonly number[]> = new Map<string, number[]>([
  ["produce", [OPERATION.write]],
  ["consume", [OPERATION.read]],
  ["read", [OPERATION.read]],
  ["monitor", [OPERATION.describe, OPERATION.describeConfigs]],
  ["administer", [OPERATION.create, OPERATION.delete, OPERATION.alter, OPERATION.alterConfigs]],
]);
/**
 * The Kafka cluster operation that each ACL action is shown as. `backup` maps to `clusterAction`, because that is the
 * Kafka operation that lets a client copy all partitions.
 */
const CLUSTER_OPERATIONS: ReadonlyMap<string, number> = new Map([
  ["monitor", OPERATION.describe],
  ["administer", OPERATION.alter],
  ["backup", OPERATION.clusterAction],
]);

/** Uses the code `securityDisabled`, because admin UIs respond to that code by hiding their ACL pages. */
const NO_ACLS = {
  errorCode: KAFKA_ERROR.securityDisabled,
  errorMessage: "proglog's ACL is kept in a file: edit --acl-policy-file on each server",
} as const;

interface Binding {
  readonly resourceType: number;
  readonly resourceName: string;
  readonly principal: string;
  readonly host: string;
  readonly operation: number;
  readonly permissionType: number;
}

/**
 * Supports only the built-in ACL model. Other models can express rules that Kafka's bindings cannot, and a partial list
 * would mislead.
 */
export async function describeAcls(
  filter: Filter,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_ACLS>> {
  const lines = call.services.accessLines?.();
  if (lines === undefined) return { ...NO_ACLS, resources: [] };
  if (!call.isAllowedSomewhere) {
    const errorMessage = "the client needs permission to administer the cluster";
    return { errorCode: KAFKA_ERROR.clusterDenied, errorMessage, resources: [] };
  }
  const resources = new Map<
    string,
    { resourceType: number; resourceName: string; acls: Binding[] }
  >();
  const listed = new Set<string>();
  await mapElements(call, lines, (line) => {
    for (const binding of bindingsOf(line)) {
      const { resourceType, resourceName, principal, operation } = binding;
      const resourceKey = `${resourceType} ${resourceName}`;
      const key = `${resourceKey}\n${operation} ${principal}`;
      if (listed.has(key) || !matches(filter, binding)) continue;
      listed.add(key);
      const resource = resources.get(resourceKey) ?? { resourceType, resourceName, acls: [] };
      resource.acls.push(binding);
      resources.set(resourceKey, resource);
    }
  });
  return { errorCode: KAFKA_ERROR.none, resources: [...resources.values()] };
}

function bindingsOf([subject = "", object = "", action = ""]: readonly string[]): Binding[] {
  const principal = `User:${subject}`;
  const bind = (resourceType: number, resourceName: string, operation: number): Binding => {
    return {
      resourceType,
      resourceName,
      principal,
      host: WILDCARD,
      operation,
      permissionType: ALLOW,
    };
  };
  const onTopic = (name: string): Binding[] =>
    (TOPIC_OPERATIONS.get(action) ?? []).map((operation) => bind(RESOURCE.topic, name, operation));
  const clusterOperation = CLUSTER_OPERATIONS.get(action);
  if (clusterOperation === undefined || (object !== WILDCARD && object !== DEFAULT_TOPIC)) {
    return onTopic(object);
  }
  // A cluster-wide permission also applies to every topic, so report a wildcard topic binding as well.
  return [bind(RESOURCE.cluster, CLUSTER, clusterOperation), ...onTopic(WILDCARD)];
}

function matches(filter: Filter, binding: Binding): boolean {
  const allows = (wanted: string | number | null, value: string | number): boolean =>
    wanted === null || wanted === ANY || wanted === value;
  const isNamed = allows(filter.resourceNameFilter, binding.resourceName);
  return (
    (filter.patternTypeFilter === PATTERN.match
      ? isNamed || binding.resourceName === WILDCARD
      : isNamed && allows(filter.patternTypeFilter, PATTERN.literal)) &&
    allows(filter.resourceTypeFilter, binding.resourceType) &&
    allows(filter.principalFilter, binding.principal) &&
    allows(filter.hostFilter, binding.host) &&
    allows(filter.operation, binding.operation) &&
    allows(filter.permissionType, binding.permissionType)
  );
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
