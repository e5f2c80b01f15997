/** Fetch: read record batches of several partitions, and wait until there are enough of them. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const fetch = {
  key: 1,
  name: "Fetch",
  min: 4,
  max: 18,
  flexibleFrom: 12,
  request: {
    clusterId: { type: "string", since: 12, nullableSince: 12, tag: 0 },
    replicaId: { type: "int32", until: 14, default: -1 },
    maxWaitMs: "int32",
    minBytes: "int32",
    maxBytes: { type: "int32", default: 2147483647 },
    isolationLevel: { type: "int8", default: 0 },
    sessionId: { type: "int32", since: 7, default: 0 },
    sessionEpoch: { type: "int32", since: 7, default: -1 },
    topics: {
      array: {
        topic: { type: "string", until: 12 },
        topicId: { type: "uuid", since: 13, default: "00000000-0000-0000-0000-000000000000" },
        partitions: {
          array: {
            partition: "int32",
            currentLeaderEpoch: { type: "int32", since: 9, default: -1 },
            fetchOffset: "int64",
            lastFetchedEpoch: { type: "int32", since: 12, default: -1 },
            logStartOffset: { type: "int64", since: 5, default: -1 },
            partitionMaxBytes: "int32",
          },
        },
      },
    },
    forgottenTopicsData: {
      array: {
        topic: { type: "string", until: 12 },
        topicId: { type: "uuid", since: 13, default: "00000000-0000-0000-0000-000000000000" },
        partitions: { array: "int32" },
      },
      since: 7,
      default: [],
    },
    rackId: { type: "string", since: 11, default: "" },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: { type: "int16", since: 7, default: 0 },
    sessionId: { type: "int32", since: 7, default: 0 },
    responses: {
      array: {
        topic: { type: "string", until: 12 },
        topicId: { type: "uuid", since: 13 },
        partitions: {
          array: {
            partitionIndex: "int32",
            errorCode: "int16",
            highWatermark: "int64",
            lastStableOffset: { type: "int64", default: -1 },
            logStartOffset: { type: "int64", since: 5, default: -1 },
            divergingEpoch: {
              struct: {
                epoch: { type: "int32", default: -1 },
                endOffset: { type: "int64", default: -1 },
              },
              since: 12,
              tag: 0,
            },
            currentLeader: {
              struct: {
                leaderId: { type: "int32", default: -1 },
                leaderEpoch: { type: "int32", default: -1 },
              },
              since: 12,
              tag: 1,
            },
            snapshotId: {
              struct: {
                endOffset: { type: "int64", default: -1 },
                epoch: { type: "int32", default: -1 },
              },
              since: 12,
              tag: 2,
            },
            abortedTransactions: {
              array: { producerId: "int64", firstOffset: "int64" },
              nullableSince: 4,
              default: [],
            },
            preferredReadReplica: { type: "int32", since: 11, default: -1 },
            records: { type: "records", nullableSince: 0 },
          },
        },
      },
    },
  },
} as const;

export const FETCH: Api<typeof fetch> = api(fetch);
