/** The APIs of groups with `group.protocol=consumer` (KIP-848). */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const consumerGroupHeartbeat = {
  key: 68,
  name: "ConsumerGroupHeartbeat",
  min: 0,
  max: 1,
  flexibleFrom: 0,
  request: {
    groupId: "string",
    memberId: "string",
    memberEpoch: "int32",
    /** For this and the following fields, the default value means "unchanged since the member's last heartbeat". */
    instanceId: { type: "string", nullableSince: 0, default: null },
    rackId: { type: "string", nullableSince: 0, default: null },
    rebalanceTimeoutMs: { type: "int32", default: -1 },
    subscribedTopicNames: { array: "string", nullableSince: 0, default: null },
    subscribedTopicRegex: { type: "string", since: 1, nullableSince: 1, default: null },
    serverAssignor: { type: "string", nullableSince: 0, default: null },
    topicPartitions: {
      array: { topicId: "uuid", partitions: { array: "int32" } },
      nullableSince: 0,
      default: null,
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    memberId: { type: "string", nullableSince: 0, default: null },
    memberEpoch: { type: "int32", default: 0 },
    heartbeatIntervalMs: { type: "int32", default: 0 },
    assignment: {
      struct: { topicPartitions: { array: { topicId: "uuid", partitions: { array: "int32" } } } },
      nullableSince: 0,
      default: null,
    },
  },
} as const;

const consumerGroupDescribe = {
  key: 69,
  name: "ConsumerGroupDescribe",
  min: 0,
  max: 1,
  flexibleFrom: 0,
  request: {
    groupIds: { array: "string" },
    includeAuthorizedOperations: { type: "boolean", default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    groups: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        groupId: "string",
        groupState: { type: "string", default: "" },
        groupEpoch: { type: "int32", default: 0 },
        assignmentEpoch: { type: "int32", default: 0 },
        assignorName: { type: "string", default: "" },
        members: {
          array: {
            memberId: "string",
            instanceId: { type: "string", nullableSince: 0, default: null },
            rackId: { type: "string", nullableSince: 0, default: null },
            memberEpoch: "int32",
            clientId: "string",
            clientHost: "string",
            subscribedTopicNames: { array: "string" },
            subscribedTopicRegex: { type: "string", nullableSince: 0, default: null },
            assignment: {
              struct: {
                topicPartitions: {
                  array: { topicId: "uuid", topicName: "string", partitions: { array: "int32" } },
                },
              },
            },
            targetAssignment: {
              struct: {
                topicPartitions: {
                  array: { topicId: "uuid", topicName: "string", partitions: { array: "int32" } },
                },
              },
            },
            memberType: { type: "int8", since: 1, default: -1 },
          },
          default: [],
        },
        authorizedOperations: { type: "int32", default: -2147483648 },
      },
    },
  },
} as const;

export const CONSUMER_GROUP_HEARTBEAT: Api<typeof consumerGroupHeartbeat> =
  api(consumerGroupHeartbeat);
export const CONSUMER_GROUP_DESCRIBE: Api<typeof consumerGroupDescribe> =
  api(consumerGroupDescribe);
