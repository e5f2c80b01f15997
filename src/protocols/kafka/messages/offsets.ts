/** ListOffsets and OffsetForLeaderEpoch: offsets by time, and where a leader epoch ends. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const listOffsets = {
  key: 2,
  name: "ListOffsets",
  min: 1,
  max: 11,
  flexibleFrom: 6,
  request: {
    replicaId: { type: "int32", default: -1 },
    isolationLevel: { type: "int8", since: 2, default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            currentLeaderEpoch: { type: "int32", since: 4, default: -1 },
            /** In milliseconds. Negative values are special: −1 asks for the end, −2 for the start. */
            timestamp: "int64",
          },
        },
      },
    },
    /** In Kafka, this timeout applies only to offset lookups in remote (tiered) storage. */
    timeoutMs: { type: "int32", since: 10, default: 0 },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 2, default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            errorCode: "int16",
            timestamp: { type: "int64", default: -1 },
            offset: { type: "int64", default: -1 },
            leaderEpoch: { type: "int32", since: 4, default: -1 },
          },
        },
      },
    },
  },
} as const;

const offsetForLeaderEpoch = {
  key: 23,
  name: "OffsetForLeaderEpoch",
  min: 2,
  max: 4,
  flexibleFrom: 4,
  request: {
    replicaId: { type: "int32", since: 3, default: -2 },
    topics: {
      array: {
        topic: "string",
        partitions: {
          array: {
            partition: "int32",
            currentLeaderEpoch: { type: "int32", default: -1 },
            leaderEpoch: "int32",
          },
        },
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        topic: "string",
        partitions: {
          array: {
            errorCode: "int16",
            partition: "int32",
            leaderEpoch: { type: "int32", default: -1 },
            endOffset: { type: "int64", default: -1 },
          },
        },
      },
    },
  },
} as const;

export const LIST_OFFSETS: Api<typeof listOffsets> = api(listOffsets);
export const OFFSET_FOR_LEADER_EPOCH: Api<typeof offsetForLeaderEpoch> = api(offsetForLeaderEpoch);
