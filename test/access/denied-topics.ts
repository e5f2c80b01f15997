/**
 * One row for each method that changes something, each Kafka request and each changing route of the schema registry.
 * A row either sends a change of a topic, or states why a line that denies `administer` does not apply.
 */
import { METHODS } from "../../src/api/methods/index.ts";
import type { ControlMethodName } from "../../src/api/methods/index.ts";
import type { Api } from "../../src/protocols/kafka/api.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import type { KafkaApiName } from "../../src/server/service/index.ts";
import type { Answered, GuardedClient } from "../support/guarded-cluster.ts";

/** A topic with one job, and the names of everything that uses it. */
export interface Target {
  readonly topic: string;
  readonly workers: string;
  readonly kafkaGroup: string;
  readonly transactionalId: string;
}

/** One way to send a change. Resolves with whether it was denied, and the response. */
export type Attempt = (
  client: GuardedClient,
  target: Target,
) => Promise<{ readonly isDenied: boolean; readonly text: string }>;

type Exemption =
  | "changes no topic"
  | "needs produce or consume, even for an administrator"
  | "has a row for each route"
  | "is denied whatever the topic, and has its own test";
export type Row = readonly Attempt[] | Exemption;

const NO_TOPIC: Exemption = "changes no topic";
export const NOT_FOR_ADMINISTRATORS: Exemption =
  "needs produce or consume, even for an administrator";

const KAFKA_DENIED = /"errorCode":(29|30|53)\b/;

function outcome({ status, text }: Answered): Awaited<ReturnType<Attempt>> {
  return { isDenied: status === 7 || status === 403, text: `${status} ${text}` };
}

type RequestOf = (target: Target) => Record<string, unknown>;

/** Sends each request over gRPC, and over HTTP if the table gives the method a route. */
function method(name: ControlMethodName, ...requests: RequestOf[]): Attempt[] {
  const { http } = METHODS[name];
  return requests.flatMap((requestOf) => {
    const overGrpc: Attempt = async (client, target) =>
      outcome(await client.control(name, requestOf(target)));
    const overHttp: Attempt = async (client, target) => {
      const { log, name: topic = log, ...fields } = requestOf(target);
      const body = Object.entries(fields).map(([key, value]) => [
        key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
        value,
      ]);
      const query = typeof topic === "string" ? `?topic=${topic}` : "";
      return outcome(await client.http(`${http}${query}`, Object.fromEntries(body) as object));
    };
    return http === undefined ? [overGrpc] : [overGrpc, overHttp];
  });
}

function request(api: Api, version: number, ...requests: RequestOf[]): Attempt[] {
  return requests.map((requestOf) => async (client, target) => {
    const text = JSON.stringify(await client.kafka.ask(api, version, requestOf(target)));
    return { isDenied: KAFKA_DENIED.test(text), text };
  });
}

/** Sends a request about the topic's subject over HTTP and gRPC. */
function registry(route: string, body?: object): Record<string, Row> {
  const routeOf = ({ topic }: Target): string =>
    route.replace("*", `${topic}-value`).replace("*", "1");
  const overHttp: Attempt = async (client, target) =>
    outcome(await client.http(routeOf(target), body));
  const overGrpc: Attempt = async (client, target) => {
    const [verb, path] = routeOf(target).split(" ");
    const asked = { method: verb, path, body: JSON.stringify(body) };
    const { status, text } = await client.control("CallSchemaRegistry", asked);
    return { isDenied: status === 7 || text.includes('"error_code":40301'), text };
  };
  return { [route]: [overHttp, overGrpc] };
}

const methodRow = (name: ControlMethodName, ...requests: RequestOf[]): Record<string, Row> => ({
  [name]: method(name, ...requests),
});
const job: RequestOf = ({ topic, workers }) => ({ log: topic, group: workers, offset: 0 });
/** A command for the worker group, with and without its topic. */
const forWorkers = (fields: object): RequestOf[] => [
  ({ workers }) => ({ group: workers, ...fields }),
  ({ workers, topic }) => ({ group: workers, topic, ...fields }),
];

export const METHOD_ROWS: Partial<Record<ControlMethodName, Row>> = {
  CallSchemaRegistry: "has a row for each route",
  TransferLeadership: NO_TOPIC,
  AddMember: NO_TOPIC,
  RemoveMember: NO_TOPIC,
  FinalizeUpgrade: NO_TOPIC,
  SetQuotas: NO_TOPIC,
  Reschedule: NOT_FOR_ADMINISTRATORS,
  TryCancel: NOT_FOR_ADMINISTRATORS,
  ...methodRow("GiveUpRecords", () => ({ recordsMax: 0, archiveIsGone: false })),
  ...methodRow("CreateTopic", ({ topic }) => ({ name: `${topic}-new`, settings: {} })),
  ...methodRow("SetTopic", ({ topic }) => ({ name: topic, partitions: 2, settings: {} })),
  ...methodRow("DeleteTopic", ({ topic }) => ({ name: topic })),
  ...methodRow("TruncateTopic", ({ topic }) => ({ name: topic })),
  ...methodRow("SetRetention", ({ topic }) => ({ log: topic, retentionMs: 3_600_000 })),
  ...methodRow("DeleteBefore", ({ topic }) => ({ log: topic, offset: 1 })),
  ...methodRow("EraseRecords", ({ topic }) => ({ log: topic, from: 0 })),
  ...methodRow("EraseKey", ({ topic }) => ({ log: topic, key: "k" })),
  ...methodRow(
    "ResetGroup",
    ...forWorkers({ to: "end" }),
    ({ kafkaGroup, topic }) => ({ group: kafkaGroup, topic, to: "start" }),
    ({ kafkaGroup, topic }) => ({ group: kafkaGroup, topic, to: "none" }),
  ),
  ...methodRow(
    "DeleteGroup",
    ({ workers }) => ({ group: workers }),
    ({ kafkaGroup }) => ({ group: kafkaGroup }),
  ),
  ...methodRow("RedriveGroup", ...forWorkers({})),
  ...methodRow("SkipRecord", ...forWorkers({ offset: 0 })),
  ...methodRow("ChangeGroup", ...forWorkers({ paused: true })),
  ...methodRow("CancelJob", job),
  ...methodRow("CancelJobs", ({ topic, workers }) => ({
    log: topic,
    group: workers,
    state: "retrying",
  })),
  ...methodRow("RetryJob", job),
  ...methodRow("AbortTransaction", ({ transactionalId }) => ({ transactionalId })),
};

const partitions = (topic: string, partition: object): object[] => [
  { name: topic, partitions: [{ partitionIndex: 0, ...partition }] },
];
const configs: RequestOf = ({ topic }) => ({
  resources: [{ resourceType: 2, resourceName: topic, configs: [] }],
  validateOnly: false,
});
export const commit: RequestOf = ({ kafkaGroup, topic }) => ({
  groupId: kafkaGroup,
  topics: partitions(topic, { committedOffset: 1, committedMetadata: "" }),
});

export const KAFKA_ROWS: Record<KafkaApiName, Row> = {
  CreateTopics: request(kafka.CREATE_TOPICS, 4, ({ topic }) => ({
    topics: [{ name: `${topic}-new`, numPartitions: 1, replicationFactor: 1 }],
  })),
  DeleteTopics: request(kafka.DELETE_TOPICS, 3, ({ topic }) => ({
    topicNames: [topic],
    timeoutMs: 60_000,
  })),
  CreatePartitions: request(kafka.CREATE_PARTITIONS, 1, ({ topic }) => ({
    topics: [{ name: topic, count: 2 }],
    timeoutMs: 60_000,
    validateOnly: false,
  })),
  AlterPartitionReassignments: request(kafka.ALTER_PARTITION_REASSIGNMENTS, 0, ({ topic }) => ({
    topics: partitions(topic, { replicas: null }),
  })),
  DeleteRecords: request(kafka.DELETE_RECORDS, 1, ({ topic }) => ({
    topics: partitions(topic, { offset: 1 }),
    timeoutMs: 60_000,
  })),
  AlterConfigs: request(kafka.ALTER_CONFIGS, 1, configs),
  IncrementalAlterConfigs: request(kafka.INCREMENTAL_ALTER_CONFIGS, 0, configs),
  OffsetCommit: request(kafka.OFFSET_COMMIT, 2, commit),
  OffsetDelete: request(kafka.OFFSET_DELETE, 0, commit),
  LeaveGroup: request(kafka.LEAVE_GROUP, 2, ({ kafkaGroup }) => ({
    groupId: kafkaGroup,
    memberId: "unknown",
  })),
  DeleteGroups: request(kafka.DELETE_GROUPS, 1, ({ kafkaGroup }) => ({
    groupsNames: [kafkaGroup],
  })),
  InitProducerId: "is denied whatever the topic, and has its own test",

  Produce: NOT_FOR_ADMINISTRATORS,
  AddPartitionsToTxn: NOT_FOR_ADMINISTRATORS,
  AddOffsetsToTxn: NOT_FOR_ADMINISTRATORS,
  TxnOffsetCommit: NOT_FOR_ADMINISTRATORS,
  EndTxn: NOT_FOR_ADMINISTRATORS,
  JoinGroup: NOT_FOR_ADMINISTRATORS,
  SyncGroup: NOT_FOR_ADMINISTRATORS,
  Heartbeat: NOT_FOR_ADMINISTRATORS,
  ConsumerGroupHeartbeat: NOT_FOR_ADMINISTRATORS,

  // Metadata creates a topic only for a client that may produce to it.
  Metadata: NO_TOPIC,
  AlterClientQuotas: NO_TOPIC,
  AlterReplicaLogDirs: NO_TOPIC,
  AlterUserScramCredentials: NO_TOPIC,
  ApiVersions: NO_TOPIC,
  ConsumerGroupDescribe: NO_TOPIC,
  CreateAcls: NO_TOPIC,
  DeleteAcls: NO_TOPIC,
  DescribeAcls: NO_TOPIC,
  DescribeClientQuotas: NO_TOPIC,
  DescribeCluster: NO_TOPIC,
  DescribeConfigs: NO_TOPIC,
  DescribeGroups: NO_TOPIC,
  DescribeLogDirs: NO_TOPIC,
  DescribeProducers: NO_TOPIC,
  DescribeQuorum: NO_TOPIC,
  DescribeTopicPartitions: NO_TOPIC,
  DescribeTransactions: NO_TOPIC,
  DescribeUserScramCredentials: NO_TOPIC,
  ElectLeaders: NO_TOPIC,
  Fetch: NO_TOPIC,
  FindCoordinator: NO_TOPIC,
  ListConfigResources: NO_TOPIC,
  ListGroups: NO_TOPIC,
  ListOffsets: NO_TOPIC,
  ListPartitionReassignments: NO_TOPIC,
  ListTransactions: NO_TOPIC,
  OffsetFetch: NO_TOPIC,
  OffsetForLeaderEpoch: NO_TOPIC,
  SaslAuthenticate: NO_TOPIC,
  SaslHandshake: NO_TOPIC,
};

export const REGISTRY_ROWS: Record<string, Row> = {
  ...registry("POST /subjects/*/versions", { schema: '"string"' }),
  ...registry("DELETE /subjects/*"),
  ...registry("DELETE /subjects/*/versions/*"),
  ...registry("PUT /config/*", { compatibility: "NONE" }),
  ...registry("DELETE /config/*"),
  ...registry("PUT /mode/*", { mode: "READONLY" }),
  ...registry("DELETE /mode/*"),
  "POST /subjects/*": NO_TOPIC,
  "POST /compatibility/subjects/*/versions": NO_TOPIC,
  "POST /compatibility/subjects/*/versions/*": NO_TOPIC,
  "PUT /config": NO_TOPIC,
  "DELETE /config": NO_TOPIC,
  "PUT /mode": NO_TOPIC,
  "DELETE /mode": NO_TOPIC,
};
