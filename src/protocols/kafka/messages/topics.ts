/** The APIs that administer topics, settings, the cluster and access rules. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const createTopics = {
  key: 19,
  name: "CreateTopics",
  min: 2,
  max: 7,
  flexibleFrom: 5,
  request: {
    topics: {
      array: {
        name: "string",
        /** −1 selects the server's default, here and in `replicationFactor`. */
        numPartitions: "int32",
        replicationFactor: "int16",
        assignments: {
          array: { partitionIndex: "int32", brokerIds: { array: "int32" } },
          default: [],
        },
        configs: {
          array: { name: "string", value: { type: "string", nullableSince: 0 } },
          default: [],
        },
      },
    },
    timeoutMs: { type: "int32", default: 60000 },
    validateOnly: { type: "boolean", default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        name: "string",
        topicId: { type: "uuid", since: 7, default: "00000000-0000-0000-0000-000000000000" },
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        topicConfigErrorCode: { type: "int16", since: 5, tag: 0 },
        numPartitions: { type: "int32", since: 5, default: -1 },
        replicationFactor: { type: "int16", since: 5, default: -1 },
        configs: {
          array: {
            name: "string",
            value: { type: "string", nullableSince: 5 },
            readOnly: "boolean",
            configSource: { type: "int8", default: -1 },
            isSensitive: "boolean",
          },
          since: 5,
          nullableSince: 5,
          default: [],
        },
      },
    },
  },
} as const;

const deleteTopics = {
  key: 20,
  name: "DeleteTopics",
  min: 1,
  max: 6,
  flexibleFrom: 4,
  request: {
    /** Each has a name or an id. */
    topics: {
      array: {
        name: { type: "string", nullableSince: 6, default: null },
        topicId: { type: "uuid", default: "00000000-0000-0000-0000-000000000000" },
      },
      since: 6,
      default: [],
    },
    topicNames: { array: "string", until: 5, default: [] },
    timeoutMs: "int32",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    responses: {
      array: {
        name: { type: "string", nullableSince: 6 },
        topicId: { type: "uuid", since: 6 },
        errorCode: "int16",
        errorMessage: { type: "string", since: 5, nullableSince: 5, default: null },
      },
    },
  },
} as const;

const createPartitions = {
  key: 37,
  name: "CreatePartitions",
  min: 0,
  max: 3,
  flexibleFrom: 2,
  request: {
    topics: {
      array: {
        name: "string",
        /** The new total number of partitions. */
        count: "int32",
        assignments: {
          array: { brokerIds: { array: "int32" } },
          nullableSince: 0,
          default: null,
        },
      },
    },
    timeoutMs: "int32",
    validateOnly: "boolean",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    results: {
      array: {
        name: "string",
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
      },
    },
  },
} as const;

const deleteRecords = {
  key: 21,
  name: "DeleteRecords",
  min: 0,
  max: 2,
  flexibleFrom: 2,
  request: {
    topics: {
      array: {
        name: "string",
        /** Records before `offset` are deleted. −1 means the high watermark. */
        partitions: { array: { partitionIndex: "int32", offset: "int64" } },
      },
    },
    timeoutMs: "int32",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: { partitionIndex: "int32", lowWatermark: "int64", errorCode: "int16" },
        },
      },
    },
  },
} as const;

const describeConfigs = {
  key: 32,
  name: "DescribeConfigs",
  min: 1,
  max: 4,
  flexibleFrom: 4,
  request: {
    resources: {
      array: {
        resourceType: "int8",
        resourceName: "string",
        /** Null means all settings. */
        configurationKeys: { array: "string", nullableSince: 0 },
      },
    },
    includeSynonyms: { type: "boolean", default: false },
    includeDocumentation: { type: "boolean", since: 3, default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    results: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        resourceType: "int8",
        resourceName: "string",
        configs: {
          array: {
            name: "string",
            value: { type: "string", nullableSince: 0 },
            readOnly: "boolean",
            configSource: { type: "int8", default: -1 },
            isSensitive: "boolean",
            synonyms: {
              array: {
                name: "string",
                value: { type: "string", nullableSince: 0 },
                source: "int8",
              },
              default: [],
            },
            configType: { type: "int8", since: 3, default: 0 },
            documentation: { type: "string", since: 3, nullableSince: 0, default: null },
          },
        },
      },
    },
  },
} as const;

/** Changes only the listed settings, whereas AlterConfigs replaces all settings of a resource. */
const incrementalAlterConfigs = {
  key: 44,
  name: "IncrementalAlterConfigs",
  min: 0,
  max: 1,
  flexibleFrom: 1,
  request: {
    resources: {
      array: {
        resourceType: "int8",
        resourceName: "string",
        configs: {
          array: {
            name: "string",
            configOperation: "int8",
            value: { type: "string", nullableSince: 0 },
          },
        },
      },
    },
    validateOnly: "boolean",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    responses: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        resourceType: "int8",
        resourceName: "string",
      },
    },
  },
} as const;

/** Replaces all settings of a resource. */
const alterConfigs = {
  key: 33,
  name: "AlterConfigs",
  min: 0,
  max: 2,
  flexibleFrom: 2,
  request: {
    resources: {
      array: {
        resourceType: "int8",
        resourceName: "string",
        configs: { array: { name: "string", value: { type: "string", nullableSince: 0 } } },
      },
    },
    validateOnly: "boolean",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    responses: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        resourceType: "int8",
        resourceName: "string",
      },
    },
  },
} as const;

const describeCluster = {
  key: 60,
  name: "DescribeCluster",
  min: 0,
  max: 2,
  flexibleFrom: 0,
  request: {
    includeClusterAuthorizedOperations: "boolean",
    /** 1: brokers; 2: controllers. */
    endpointType: { type: "int8", since: 1, default: 1 },
    includeFencedBrokers: { type: "boolean", since: 2, default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    endpointType: { type: "int8", since: 1, default: 1 },
    clusterId: "string",
    controllerId: { type: "int32", default: -1 },
    brokers: {
      array: {
        brokerId: "int32",
        host: "string",
        port: "int32",
        rack: { type: "string", nullableSince: 0, default: null },
        isFenced: { type: "boolean", since: 2, default: false },
      },
    },
    clusterAuthorizedOperations: { type: "int32", default: -2147483648 },
  },
} as const;

const describeLogDirs = {
  key: 35,
  name: "DescribeLogDirs",
  min: 1,
  max: 5,
  flexibleFrom: 2,
  request: {
    /** Null means all topics. */
    topics: { array: { topic: "string", partitions: { array: "int32" } }, nullableSince: 0 },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: { type: "int16", since: 3, default: 0 },
    results: {
      array: {
        errorCode: "int16",
        logDir: "string",
        topics: {
          array: {
            name: "string",
            partitions: {
              array: {
                partitionIndex: "int32",
                /** In bytes. */
                partitionSize: "int64",
                offsetLag: "int64",
                isFutureKey: "boolean",
              },
            },
          },
        },
        totalBytes: { type: "int64", since: 4, default: -1 },
        usableBytes: { type: "int64", since: 4, default: -1 },
        isCordoned: { type: "boolean", since: 5, default: false },
      },
    },
  },
} as const;

const describeAcls = {
  key: 29,
  name: "DescribeAcls",
  min: 1,
  max: 3,
  flexibleFrom: 2,
  request: {
    resourceTypeFilter: "int8",
    resourceNameFilter: { type: "string", nullableSince: 0 },
    patternTypeFilter: { type: "int8", default: 3 },
    principalFilter: { type: "string", nullableSince: 0 },
    hostFilter: { type: "string", nullableSince: 0 },
    operation: "int8",
    permissionType: "int8",
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    resources: {
      array: {
        resourceType: "int8",
        resourceName: "string",
        patternType: { type: "int8", default: 3 },
        acls: {
          array: {
            principal: "string",
            host: "string",
            operation: "int8",
            permissionType: "int8",
          },
        },
      },
    },
  },
} as const;

const createAcls = {
  key: 30,
  name: "CreateAcls",
  min: 1,
  max: 3,
  flexibleFrom: 2,
  request: {
    creations: {
      array: {
        resourceType: "int8",
        resourceName: "string",
        resourcePatternType: { type: "int8", default: 3 },
        principal: "string",
        host: "string",
        operation: "int8",
        permissionType: "int8",
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    results: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
      },
    },
  },
} as const;

const deleteAcls = {
  key: 31,
  name: "DeleteAcls",
  min: 1,
  max: 3,
  flexibleFrom: 2,
  request: {
    filters: {
      array: {
        resourceTypeFilter: "int8",
        resourceNameFilter: { type: "string", nullableSince: 0 },
        patternTypeFilter: { type: "int8", default: 3 },
        principalFilter: { type: "string", nullableSince: 0 },
        hostFilter: { type: "string", nullableSince: 0 },
        operation: "int8",
        permissionType: "int8",
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    filterResults: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 0, default: null },
        matchingAcls: {
          array: {
            errorCode: "int16",
            errorMessage: { type: "string", nullableSince: 0, default: null },
            resourceType: "int8",
            resourceName: "string",
            patternType: { type: "int8", default: 3 },
            principal: "string",
            host: "string",
            operation: "int8",
            permissionType: "int8",
          },
        },
      },
    },
  },
} as const;

export const CREATE_TOPICS: Api<typeof createTopics> = api(createTopics);
export const DELETE_TOPICS: Api<typeof deleteTopics> = api(deleteTopics);
export const CREATE_PARTITIONS: Api<typeof createPartitions> = api(createPartitions);
export const DELETE_RECORDS: Api<typeof deleteRecords> = api(deleteRecords);
export const DESCRIBE_CONFIGS: Api<typeof describeConfigs> = api(describeConfigs);
export const INCREMENTAL_ALTER_CONFIGS: Api<typeof incrementalAlterConfigs> =
  api(incrementalAlterConfigs);
export const ALTER_CONFIGS: Api<typeof alterConfigs> = api(alterConfigs);
export const DESCRIBE_CLUSTER: Api<typeof describeCluster> = api(describeCluster);
export const DESCRIBE_LOG_DIRS: Api<typeof describeLogDirs> = api(describeLogDirs);
export const DESCRIBE_ACLS: Api<typeof describeAcls> = api(describeAcls);
export const CREATE_ACLS: Api<typeof createAcls> = api(createAcls);
export const DELETE_ACLS: Api<typeof deleteAcls> = api(deleteAcls);
