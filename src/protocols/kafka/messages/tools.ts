/** The APIs that only operators' tools use, apart from those that change topics. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const describeTopicPartitions = {
  key: 75,
  name: "DescribeTopicPartitions",
  min: 0,
  max: 0,
  flexibleFrom: 0,
  request: {
    topics: { array: { name: "string" } },
    responsePartitionLimit: { type: "int32", default: 2000 },
    cursor: {
      struct: { topicName: "string", partitionIndex: "int32" },
      nullableSince: 0,
      default: null,
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        errorCode: "int16",
        name: { type: "string", nullableSince: 0 },
        topicId: "uuid",
        isInternal: { type: "boolean", default: false },
        partitions: {
          array: {
            errorCode: "int16",
            partitionIndex: "int32",
            leaderId: "int32",
            leaderEpoch: { type: "int32", default: -1 },
            replicaNodes: { array: "int32" },
            isrNodes: { array: "int32" },
            eligibleLeaderReplicas: { array: "int32", nullableSince: 0, default: [] },
            lastKnownElr: { array: "int32", nullableSince: 0, default: [] },
            offlineReplicas: { array: "int32", default: [] },
          },
        },
        topicAuthorizedOperations: { type: "int32", default: -2147483648 },
      },
    },
    nextCursor: {
      struct: { topicName: "string", partitionIndex: "int32" },
      nullableSince: 0,
      default: null,
    },
  },
} as const;

const describeQuorum = {
  key: 55,
  name: "DescribeQuorum",
  min: 0,
  max: 2,
  flexibleFrom: 0,
  request: {
    topics: { array: { topicName: "string", partitions: { array: { partitionIndex: "int32" } } } },
  },
  response: {
    errorCode: "int16",
    errorMessage: { type: "string", since: 2, nullableSince: 2, default: null },
    topics: {
      array: {
        topicName: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            errorCode: "int16",
            errorMessage: { type: "string", since: 2, nullableSince: 2, default: null },
            leaderId: { type: "int32", default: 0 },
            leaderEpoch: { type: "int32", default: 0 },
            highWatermark: { type: "int64", default: 0 },
            currentVoters: {
              array: {
                replicaId: "int32",
                replicaDirectoryId: { type: "uuid", since: 2 },
                logEndOffset: "int64",
                lastFetchTimestamp: { type: "int64", since: 1, default: -1 },
                lastCaughtUpTimestamp: { type: "int64", since: 1, default: -1 },
              },
              default: [],
            },
            observers: {
              array: {
                replicaId: "int32",
                replicaDirectoryId: { type: "uuid", since: 2 },
                logEndOffset: "int64",
                lastFetchTimestamp: { type: "int64", since: 1, default: -1 },
                lastCaughtUpTimestamp: { type: "int64", since: 1, default: -1 },
              },
              default: [],
            },
          },
        },
      },
    },
    nodes: {
      array: {
        nodeId: "int32",
        listeners: { array: { name: "string", host: "string", port: "uint16" } },
      },
      since: 2,
      default: [],
    },
  },
} as const;

const listConfigResources = {
  key: 74,
  name: "ListConfigResources",
  min: 0,
  max: 1,
  flexibleFrom: 0,
  request: { resourceTypes: { array: "int8", since: 1 } },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    configResources: {
      array: { resourceName: "string", resourceType: { type: "int8", since: 1, default: 16 } },
    },
  },
} as const;

const electLeaders = {
  key: 43,
  name: "ElectLeaders",
  min: 0,
  max: 2,
  flexibleFrom: 2,
  request: {
    electionType: { type: "int8", since: 1 },
    topicPartitions: {
      array: { topic: "string", partitions: { array: "int32" } },
      nullableSince: 0,
    },
    timeoutMs: { type: "int32", default: 60000 },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: { type: "int16", since: 1 },
    replicaElectionResults: {
      array: {
        topic: "string",
        partitionResult: {
          array: {
            partitionId: "int32",
            errorCode: "int16",
            errorMessage: { type: "string", nullableSince: 0, default: null },
          },
        },
      },
    },
  },
} as const;

const alterReplicaLogDirs = {
  key: 34,
  name: "AlterReplicaLogDirs",
  min: 1,
  max: 2,
  flexibleFrom: 2,
  request: {
    dirs: {
      array: {
        path: "string",
        topics: { array: { name: "string", partitions: { array: "int32" } } },
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    results: {
      array: {
        topicName: "string",
        partitions: { array: { partitionIndex: "int32", errorCode: "int16" } },
      },
    },
  },
} as const;

const describeClientQuotas = {
  key: 48,
  name: "DescribeClientQuotas",
  min: 0,
  max: 1,
  flexibleFrom: 1,
  request: {
    components: {
      array: {
        entityType: "string",
        matchType: "int8",
        match: { type: "string", nullableSince: 0 },
      },
    },
    strict: "boolean",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    entries: {
      array: {
        entity: {
          array: { entityType: "string", entityName: { type: "string", nullableSince: 0 } },
        },
        values: { array: { key: "string", value: "float64" } },
      },
      nullableSince: 0,
    },
  },
} as const;

const alterClientQuotas = {
  key: 49,
  name: "AlterClientQuotas",
  min: 0,
  max: 1,
  flexibleFrom: 1,
  request: {
    entries: {
      array: {
        entity: {
          array: { entityType: "string", entityName: { type: "string", nullableSince: 0 } },
        },
        ops: { array: { key: "string", value: "float64", remove: "boolean" } },
      },
    },
    validateOnly: "boolean",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    entries: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        entity: {
          array: { entityType: "string", entityName: { type: "string", nullableSince: 0 } },
        },
      },
    },
  },
} as const;

const describeUserScramCredentials = {
  key: 50,
  name: "DescribeUserScramCredentials",
  min: 0,
  max: 0,
  flexibleFrom: 0,
  request: { users: { array: { name: "string" }, nullableSince: 0 } },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    results: {
      array: {
        user: "string",
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        credentialInfos: { array: { mechanism: "int8", iterations: "int32" }, default: [] },
      },
    },
  },
} as const;

const alterUserScramCredentials = {
  key: 51,
  name: "AlterUserScramCredentials",
  min: 0,
  max: 0,
  flexibleFrom: 0,
  request: {
    deletions: { array: { name: "string", mechanism: "int8" } },
    upsertions: {
      array: {
        name: "string",
        mechanism: "int8",
        iterations: "int32",
        salt: "bytes",
        saltedPassword: "bytes",
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    results: {
      array: {
        user: "string",
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
      },
    },
  },
} as const;

export const DESCRIBE_TOPIC_PARTITIONS: Api<typeof describeTopicPartitions> =
  api(describeTopicPartitions);
export const DESCRIBE_QUORUM: Api<typeof describeQuorum> = api(describeQuorum);
export const LIST_CONFIG_RESOURCES: Api<typeof listConfigResources> = api(listConfigResources);
export const ELECT_LEADERS: Api<typeof electLeaders> = api(electLeaders);
export const ALTER_REPLICA_LOG_DIRS: Api<typeof alterReplicaLogDirs> = api(alterReplicaLogDirs);
export const DESCRIBE_CLIENT_QUOTAS: Api<typeof describeClientQuotas> = api(describeClientQuotas);
export const ALTER_CLIENT_QUOTAS: Api<typeof alterClientQuotas> = api(alterClientQuotas);
export const DESCRIBE_USER_SCRAM_CREDENTIALS: Api<typeof describeUserScramCredentials> = api(
  describeUserScramCredentials,
);
export const ALTER_USER_SCRAM_CREDENTIALS: Api<typeof alterUserScramCredentials> =
  api(alterUserScramCredentials);
