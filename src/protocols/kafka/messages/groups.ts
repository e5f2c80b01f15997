/** The APIs of consumer groups: membership, committed offsets and administration. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const findCoordinator = {
  key: 10,
  name: "FindCoordinator",
  min: 0,
  max: 6,
  flexibleFrom: 3,
  request: {
    key: { type: "string", until: 3, default: "" },
    keyType: { type: "int8", since: 1, default: 0 },
    coordinatorKeys: { array: "string", since: 4, default: [] },
  },
  /** Up to version 3, the response has one coordinator, and in later versions one for each key. */
  response: {
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
    errorCode: { type: "int16", until: 3, default: 0 },
    errorMessage: { type: "string", since: 1, until: 3, nullableSince: 1, default: null },
    nodeId: { type: "int32", until: 3, default: 0 },
    host: { type: "string", until: 3, default: "" },
    port: { type: "int32", until: 3, default: 0 },
    coordinators: {
      array: {
        key: "string",
        nodeId: "int32",
        host: "string",
        port: "int32",
        errorCode: "int16",
        errorMessage: { type: "string", nullableSince: 4, default: null },
      },
      since: 4,
      default: [],
    },
  },
} as const;

const joinGroup = {
  key: 11,
  name: "JoinGroup",
  min: 0,
  max: 9,
  flexibleFrom: 6,
  request: {
    groupId: "string",
    sessionTimeoutMs: "int32",
    /** Version 0 uses the session timeout instead. */
    rebalanceTimeoutMs: { type: "int32", since: 1, default: -1 },
    memberId: "string",
    groupInstanceId: { type: "string", since: 5, nullableSince: 5, default: null },
    protocolType: "string",
    protocols: { array: { name: "string", metadata: "bytes" } },
    reason: { type: "string", since: 8, nullableSince: 8, default: null },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 2, default: 0 },
    errorCode: "int16",
    generationId: { type: "int32", default: -1 },
    protocolType: { type: "string", since: 7, nullableSince: 7, default: null },
    protocolName: { type: "string", nullableSince: 7 },
    leader: "string",
    skipAssignment: { type: "boolean", since: 9, default: false },
    memberId: "string",
    members: {
      array: {
        memberId: "string",
        groupInstanceId: { type: "string", since: 5, nullableSince: 5, default: null },
        metadata: "bytes",
      },
    },
  },
} as const;

const syncGroup = {
  key: 14,
  name: "SyncGroup",
  min: 0,
  max: 5,
  flexibleFrom: 4,
  request: {
    groupId: "string",
    generationId: "int32",
    memberId: "string",
    groupInstanceId: { type: "string", since: 3, nullableSince: 3, default: null },
    protocolType: { type: "string", since: 5, nullableSince: 5, default: null },
    protocolName: { type: "string", since: 5, nullableSince: 5, default: null },
    assignments: { array: { memberId: "string", assignment: "bytes" } },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
    errorCode: "int16",
    protocolType: { type: "string", since: 5, nullableSince: 5, default: null },
    protocolName: { type: "string", since: 5, nullableSince: 5, default: null },
    assignment: "bytes",
  },
} as const;

const heartbeat = {
  key: 12,
  name: "Heartbeat",
  min: 0,
  max: 4,
  flexibleFrom: 4,
  request: {
    groupId: "string",
    generationId: "int32",
    memberId: "string",
    groupInstanceId: { type: "string", since: 3, nullableSince: 3, default: null },
  },
  response: { throttleTimeMs: { type: "int32", since: 1, default: 0 }, errorCode: "int16" },
} as const;

const leaveGroup = {
  key: 13,
  name: "LeaveGroup",
  min: 0,
  max: 5,
  flexibleFrom: 4,
  request: {
    groupId: "string",
    memberId: { type: "string", until: 2, default: "" },
    members: {
      array: {
        memberId: "string",
        groupInstanceId: { type: "string", nullableSince: 3, default: null },
        reason: { type: "string", since: 5, nullableSince: 5, default: null },
      },
      since: 3,
      default: [],
    },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
    errorCode: "int16",
    members: {
      array: {
        memberId: "string",
        groupInstanceId: { type: "string", nullableSince: 3 },
        errorCode: "int16",
      },
      since: 3,
      default: [],
    },
  },
} as const;

const offsetCommit = {
  key: 8,
  name: "OffsetCommit",
  min: 2,
  max: 10,
  flexibleFrom: 8,
  request: {
    groupId: "string",
    generationIdOrMemberEpoch: { type: "int32", default: -1 },
    memberId: { type: "string", default: "" },
    groupInstanceId: { type: "string", since: 7, nullableSince: 7, default: null },
    retentionTimeMs: { type: "int64", until: 4, default: -1 },
    topics: {
      array: {
        name: { type: "string", until: 9 },
        topicId: { type: "uuid", since: 10, default: "00000000-0000-0000-0000-000000000000" },
        partitions: {
          array: {
            partitionIndex: "int32",
            committedOffset: "int64",
            committedLeaderEpoch: { type: "int32", since: 6, default: -1 },
            committedMetadata: { type: "string", nullableSince: 0 },
          },
        },
      },
    },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 3, default: 0 },
    topics: {
      array: {
        name: { type: "string", until: 9 },
        topicId: { type: "uuid", since: 10, default: "00000000-0000-0000-0000-000000000000" },
        partitions: { array: { partitionIndex: "int32", errorCode: "int16" } },
      },
    },
  },
} as const;

/** Up to version 7, a request covers one group. Later versions cover several. */
const offsetFetch = {
  key: 9,
  name: "OffsetFetch",
  min: 1,
  max: 10,
  flexibleFrom: 6,
  request: {
    groupId: { type: "string", until: 7, default: "" },
    /** Null means all topics with a committed offset. */
    topics: {
      array: { name: "string", partitionIndexes: { array: "int32" } },
      until: 7,
      nullableSince: 2,
      default: [],
    },
    groups: {
      array: {
        groupId: "string",
        /** The server validates the member id and epoch only for groups that use the KIP-848 protocol. */
        memberId: { type: "string", since: 9, nullableSince: 9, default: null },
        memberEpoch: { type: "int32", since: 9, default: -1 },
        topics: {
          array: {
            name: { type: "string", until: 9 },
            topicId: { type: "uuid", since: 10, default: "00000000-0000-0000-0000-000000000000" },
            partitionIndexes: { array: "int32" },
          },
          nullableSince: 8,
        },
      },
      since: 8,
      default: [],
    },
    requireStable: { type: "boolean", since: 7, default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 3, default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: {
          array: {
            partitionIndex: "int32",
            committedOffset: "int64",
            committedLeaderEpoch: { type: "int32", since: 5, default: -1 },
            metadata: { type: "string", nullableSince: 0 },
            errorCode: "int16",
          },
        },
      },
      until: 7,
      default: [],
    },
    errorCode: { type: "int16", since: 2, until: 7, default: 0 },
    groups: {
      array: {
        groupId: "string",
        topics: {
          array: {
            name: { type: "string", until: 9 },
            topicId: { type: "uuid", since: 10, default: "00000000-0000-0000-0000-000000000000" },
            partitions: {
              array: {
                partitionIndex: "int32",
                committedOffset: "int64",
                committedLeaderEpoch: { type: "int32", default: -1 },
                metadata: { type: "string", nullableSince: 8 },
                errorCode: "int16",
              },
            },
          },
        },
        errorCode: { type: "int16", default: 0 },
      },
      since: 8,
      default: [],
    },
  },
} as const;

const offsetDelete = {
  key: 47,
  name: "OffsetDelete",
  min: 0,
  max: 0,
  request: {
    groupId: "string",
    topics: { array: { name: "string", partitions: { array: { partitionIndex: "int32" } } } },
  },
  response: {
    errorCode: "int16",
    throttleTimeMs: { type: "int32", default: 0 },
    topics: {
      array: {
        name: "string",
        partitions: { array: { partitionIndex: "int32", errorCode: "int16" } },
      },
    },
  },
} as const;

const describeGroups = {
  key: 15,
  name: "DescribeGroups",
  min: 0,
  max: 6,
  flexibleFrom: 5,
  request: {
    groups: { array: "string" },
    includeAuthorizedOperations: { type: "boolean", since: 3, default: false },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
    groups: {
      array: {
        errorCode: "int16",
        errorMessage: { type: "string", since: 6, nullableSince: 6, default: null },
        groupId: "string",
        groupState: "string",
        protocolType: "string",
        protocolData: "string",
        members: {
          array: {
            memberId: "string",
            groupInstanceId: { type: "string", since: 4, nullableSince: 4, default: null },
            clientId: "string",
            clientHost: "string",
            memberMetadata: "bytes",
            memberAssignment: "bytes",
          },
        },
        authorizedOperations: { type: "int32", since: 3, default: -2147483648 },
      },
    },
  },
} as const;

const listGroups = {
  key: 16,
  name: "ListGroups",
  min: 0,
  max: 5,
  flexibleFrom: 3,
  request: {
    statesFilter: { array: "string", since: 4, default: [] },
    typesFilter: { array: "string", since: 5, default: [] },
  },
  response: {
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
    errorCode: "int16",
    groups: {
      array: {
        groupId: "string",
        protocolType: "string",
        groupState: { type: "string", since: 4 },
        groupType: { type: "string", since: 5 },
      },
    },
  },
} as const;

const deleteGroups = {
  key: 42,
  name: "DeleteGroups",
  min: 0,
  max: 3,
  flexibleFrom: 2,
  request: { groupsNames: { array: "string" } },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    results: {
      array: {
        groupId: "string",
        errorCode: "int16",
        errorMessage: { type: "string", since: 3, nullableSince: 3, default: null },
      },
    },
  },
} as const;

export const FIND_COORDINATOR: Api<typeof findCoordinator> = api(findCoordinator);
export const JOIN_GROUP: Api<typeof joinGroup> = api(joinGroup);
export const SYNC_GROUP: Api<typeof syncGroup> = api(syncGroup);
export const HEARTBEAT: Api<typeof heartbeat> = api(heartbeat);
export const LEAVE_GROUP: Api<typeof leaveGroup> = api(leaveGroup);
export const OFFSET_COMMIT: Api<typeof offsetCommit> = api(offsetCommit);
export const OFFSET_FETCH: Api<typeof offsetFetch> = api(offsetFetch);
export const OFFSET_DELETE: Api<typeof offsetDelete> = api(offsetDelete);
export const DESCRIBE_GROUPS: Api<typeof describeGroups> = api(describeGroups);
export const LIST_GROUPS: Api<typeof listGroups> = api(listGroups);
export const DELETE_GROUPS: Api<typeof deleteGroups> = api(deleteGroups);
