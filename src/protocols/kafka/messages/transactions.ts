/** The transaction APIs that producers use after InitProducerId, and the ones for admin tools. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

/** Newer versions of this API are omitted, because only Kafka brokers send them, to each other. */
const addPartitionsToTxn = {
  key: 24,
  name: "AddPartitionsToTxn",
  min: 0,
  max: 3,
  flexibleFrom: 3,
  request: {
    transactionalId: "string",
    producerId: "int64",
    producerEpoch: "int16",
    topics: { array: { name: "string", partitions: { array: "int32" } } },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: { array: { partitionIndex: "int32", errorCode: "int16" } },
      },
    },
  },
} as const;

const addOffsetsToTxn = {
  key: 25,
  name: "AddOffsetsToTxn",
  min: 0,
  max: 4,
  flexibleFrom: 3,
  request: {
    transactionalId: "string",
    producerId: "int64",
    producerEpoch: "int16",
    groupId: "string",
  },
  response: { throttleTimeMs: { type: "int32", default: 0 }, errorCode: "int16" },
} as const;

const endTxn = {
  key: 26,
  name: "EndTxn",
  min: 0,
  max: 5,
  flexibleFrom: 3,
  request: {
    transactionalId: "string",
    producerId: "int64",
    producerEpoch: "int16",
    committed: "boolean",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    /** The producer id and epoch for the next transaction. */
    producerId: { type: "int64", since: 5, default: -1 },
    producerEpoch: { type: "int16", since: 5, default: -1 },
  },
} as const;

const txnOffsetCommit = {
  key: 28,
  name: "TxnOffsetCommit",
  min: 0,
  max: 6,
  flexibleFrom: 3,
  request: {
    transactionalId: "string",
    groupId: "string",
    producerId: "int64",
    producerEpoch: "int16",
    generationIdOrMemberEpoch: { type: "int32", since: 3, default: -1 },
    memberId: { type: "string", since: 3, default: "" },
    groupInstanceId: { type: "string", since: 3, nullableSince: 3, default: null },
    topics: {
      array: {
        name: { type: "string", until: 5 },
        topicId: { type: "uuid", since: 6, default: "00000000-0000-0000-0000-000000000000" },
        partitions: {
          array: {
            partitionIndex: "int32",
            committedOffset: "int64",
            committedLeaderEpoch: { type: "int32", since: 2, default: -1 },
            committedMetadata: { type: "string", nullableSince: 0 },
          },
        },
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        name: { type: "string", until: 5 },
        topicId: { type: "uuid", since: 6, default: "00000000-0000-0000-0000-000000000000" },
        partitions: { array: { partitionIndex: "int32", errorCode: "int16" } },
      },
    },
  },
} as const;

const describeProducers = {
  key: 61,
  name: "DescribeProducers",
  min: 0,
  max: 0,
  flexibleFrom: 0,
  request: { topics: { array: { name: "string", partitionIndexes: { array: "int32" } } } },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            errorCode: "int16",
            errorMessage: { type: "string", nullableSince: 0, default: null },
            activeProducers: {
              array: {
                producerId: "int64",
                producerEpoch: "int32",
                lastSequence: { type: "int32", default: -1 },
                lastTimestamp: { type: "int64", default: -1 },
                coordinatorEpoch: "int32",
                currentTxnStartOffset: { type: "int64", default: -1 },
              },
              default: [],
            },
          },
        },
      },
    },
  },
} as const;

const describeTransactions = {
  key: 65,
  name: "DescribeTransactions",
  min: 0,
  max: 0,
  flexibleFrom: 0,
  request: { transactionalIds: { array: "string" } },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    transactionStates: {
      array: {
        errorCode: "int16",
        transactionalId: "string",
        transactionState: { type: "string", default: "" },
        transactionTimeoutMs: { type: "int32", default: 0 },
        transactionStartTimeMs: { type: "int64", default: 0 },
        producerId: { type: "int64", default: 0 },
        producerEpoch: { type: "int16", default: 0 },
        topics: { array: { topic: "string", partitions: { array: "int32" } }, default: [] },
      },
    },
  },
} as const;

const listTransactions = {
  key: 66,
  name: "ListTransactions",
  min: 0,
  max: 2,
  flexibleFrom: 0,
  request: {
    stateFilters: { array: "string" },
    producerIdFilters: { array: "int64" },
    /** Lists only transactions older than this many milliseconds. A negative value lists all. */
    durationFilter: { type: "int64", since: 1, default: -1 },
    transactionalIdPattern: { type: "string", since: 2, nullableSince: 2, default: null },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    unknownStateFilters: { array: "string", default: [] },
    transactionStates: {
      array: { transactionalId: "string", producerId: "int64", transactionState: "string" },
      default: [],
    },
  },
} as const;

export const ADD_PARTITIONS_TO_TXN: Api<typeof addPartitionsToTxn> = api(addPartitionsToTxn);
export const ADD_OFFSETS_TO_TXN: Api<typeof addOffsetsToTxn> = api(addOffsetsToTxn);
export const END_TXN: Api<typeof endTxn> = api(endTxn);
export const TXN_OFFSET_COMMIT: Api<typeof txnOffsetCommit> = api(txnOffsetCommit);
export const DESCRIBE_PRODUCERS: Api<typeof describeProducers> = api(describeProducers);
export const DESCRIBE_TRANSACTIONS: Api<typeof describeTransactions> = api(describeTransactions);
export const LIST_TRANSACTIONS: Api<typeof listTransactions> = api(listTransactions);
