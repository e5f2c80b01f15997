/** Metadata: the servers, the topics, and the leader of each partition. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const metadata = {
  key: 3,
  name: "Metadata",
  min: 0,
  max: 13,
  flexibleFrom: 9,
  request: {
    /** Null means all topics. In version 0, an empty list does. */
    topics: {
      array: {
        topicId: { type: "uuid", since: 10, default: "00000000-0000-0000-0000-000000000000" },
        /** Ignored if there is an id. */
        name: { type: "string", nullableSince: 10 },
      },
      nullableSince: 1,
    },
    allowAutoTopicCreation: { type: "boolean", since: 4, default: true },
    includeClusterAuthorizedOperations: { type: "boolean", since: 8, until: 10, default: false },
    includeTopicAuthorizedOperations: { type: "boolean", since: 8, default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 3, default: 0 },
    brokers: {
      array: {
        nodeId: "int32",
        host: "string",
        port: "int32",
        rack: { type: "string", since: 1, nullableSince: 1, default: null },
      },
    },
    clusterId: { type: "string", since: 2, nullableSince: 2, default: null },
    controllerId: { type: "int32", since: 1, default: -1 },
    topics: {
      array: {
        errorCode: "int16",
        /** Null if there is no topic with the id. */
        name: { type: "string", nullableSince: 12 },
        topicId: { type: "uuid", since: 10 },
        isInternal: { type: "boolean", since: 1, default: false },
        partitions: {
          array: {
            errorCode: "int16",
            partitionIndex: "int32",
            leaderId: "int32",
            leaderEpoch: { type: "int32", since: 7, default: -1 },
            replicaNodes: { array: "int32" },
            isrNodes: { array: "int32" },
            offlineReplicas: { array: "int32", since: 5, default: [] },
          },
        },
        topicAuthorizedOperations: { type: "int32", since: 8, default: -2147483648 },
      },
    },
    clusterAuthorizedOperations: { type: "int32", since: 8, until: 10, default: -2147483648 },
    errorCode: { type: "int16", since: 13, default: 0 },
  },
} as const;

export const METADATA: Api<typeof metadata> = api(metadata);
