/** The APIs that change the replicas of partitions (KIP-455). */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const alterPartitionReassignments = {
  key: 45,
  name: "AlterPartitionReassignments",
  min: 0,
  max: 1,
  flexibleFrom: 0,
  request: {
    timeoutMs: { type: "int32", default: 60000 },
    allowReplicationFactorChange: { type: "boolean", since: 1, default: true },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            /** Null cancels a reassignment. */
            replicas: { array: "int32", nullableSince: 0, default: null },
          },
        },
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    allowReplicationFactorChange: { type: "boolean", since: 1, default: true },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    responses: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            errorCode: "int16",
            errorMessage: { type: "string", nullableSince: 0, default: null },
          },
        },
      },
    },
  },
} as const;

const listPartitionReassignments = {
  key: 46,
  name: "ListPartitionReassignments",
  min: 0,
  max: 0,
  flexibleFrom: 0,
  request: {
    timeoutMs: { type: "int32", default: 60000 },
    topics: {
      array: { name: "string", partitionIndexes: { array: "int32" } },
      nullableSince: 0,
      default: null,
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            replicas: { array: "int32" },
            addingReplicas: { array: "int32" },
            removingReplicas: { array: "int32" },
          },
        },
      },
    },
  },
} as const;

export const ALTER_PARTITION_REASSIGNMENTS: Api<typeof alterPartitionReassignments> = api(
  alterPartitionReassignments,
);
export const LIST_PARTITION_REASSIGNMENTS: Api<typeof listPartitionReassignments> = api(
  listPartitionReassignments,
);
