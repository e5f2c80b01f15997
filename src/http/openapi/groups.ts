/** The part of the OpenAPI document about consumer groups. */
import { CONSUMER_ORDERS } from "../../api/index.ts";
import { complete, inQuery, json, NOT_APPENDED, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

const nullableOffset = { ...WHOLE, type: ["integer", "null"] } as const;
const nullableText = { type: ["string", "null"] } as const;

const order = {
  description: "Which records wait for each other.",
  enum: CONSUMER_ORDERS,
} as const;
const onlyTopic = {
  type: "string",
  description: "Can be missing if consumers use the name for only one topic.",
} as const;

const laneFigures = {
  waiting_lanes: { description: "Lanes whose first record waits for its next attempt.", ...WHOLE },
  dead_records: { description: "Dead letters that no redrive has covered.", ...WHOLE },
} as const;

/** An object that has all of its properties. */
const groupFields = {
  name: { type: "string" },
  kind: { description: "The clients that use the name.", enum: ["consumer", "kafka"] },
  state: { type: "string", description: "In Kafka's words, such as `Stable` or `Empty`." },
  lag_records: {
    description: "The readable records that are not committed, over all partitions.",
    ...WHOLE,
  },
} as const;

const groups = {
  type: "object",
  required: ["groups", "more"],
  properties: {
    groups: {
      type: "array",
      items: complete({
        ...groupFields,
        members: { description: "The number of members, or of workers.", ...WHOLE },
        owner: { description: "The subject in whose share it is, if known.", type: "string" },
        size_bytes: { description: "Its size in that share.", ...WHOLE },
        ...laneFigures,
      }),
    },
    more: { type: "boolean", description: "There are more groups after the last one." },
  },
};

const groupMember = {
  type: "object",
  required: ["id", "instance_id", "client_id", "client_host"],
  properties: {
    id: { type: "string" },
    instance_id: { description: "The name of a static member.", ...nullableText },
    client_id: { type: "string" },
    client_host: { type: "string" },
  },
};

const groupPartition = {
  type: "object",
  required: ["topic", "partition", "committed", "end", "lag_records", "member", "problem"],
  properties: {
    topic: { type: "string" },
    partition: WHOLE,
    committed: {
      description: "The offset of the next record to process; null if none is committed.",
      ...nullableOffset,
    },
    end: { description: "One past the highest committed record of the partition.", ...WHOLE },
    lag_records: {
      description: "The readable records from `committed` on; all of them if it is null.",
      ...nullableOffset,
    },
    member: { description: "The id of the member that has the partition.", ...nullableText },
    problem: { description: "Why consumers cannot get its records.", ...nullableText },
  },
};

const groupLane = complete({
  partition: WHOLE,
  offset: { description: "Of the first record of the lane.", ...WHOLE },
  redriven: {
    type: "boolean",
    description: "`partition` and `offset` are those of a dead letter that is handled again.",
  },
  worker: { description: "Null if the lane waits.", ...nullableText },
  failures: { description: "Attempts that have failed.", ...WHOLE },
  expiries: { description: "Leases that have expired.", ...WHOLE },
  wait_ms: { description: "The time until the next attempt.", ...WHOLE },
  age_ms: { description: "The time since the record was first leased.", ...WHOLE },
  error: { type: "string", description: "The beginning of the last error of a worker." },
});

const groupTopic = complete({
  topic: { type: "string" },
  order,
  workers: { type: "array", items: { type: "string" } },
  lag_records: WHOLE,
  leased_records: WHOLE,
  ...laneFigures,
  dead_topic: { type: "string" },
  skipped_records: {
    description: "Records that were erased or removed before the group had finished them.",
    ...WHOLE,
  },
  lanes: {
    description: "Leased and waiting ones, the oldest first.",
    type: "array",
    items: groupLane,
  },
});

const group = {
  type: "object",
  required: [
    "name",
    "kind",
    "state",
    "protocol_type",
    "lag_records",
    "members",
    "topics",
    "partitions",
    "omitted",
  ],
  properties: {
    ...groupFields,
    protocol_type: { type: "string", description: "`consumer` for consumers." },
    members: { description: "Only for the kind `kafka`.", type: "array", items: groupMember },
    topics: { description: "Only for the kind `consumer`.", type: "array", items: groupTopic },
    partitions: { type: "array", items: groupPartition },
    omitted: {
      description:
        "The elements of all lists that are missing here, because the answer would be too large.",
      ...WHOLE,
    },
  },
};

const resetGroupRequest = {
  type: "object",
  required: ["group"],
  properties: {
    group: { type: "string" },
    topic: onlyTopic,
    partition: { description: "Default: `all`.", oneOf: [ref("WholeNumber"), { const: "all" }] },
    to: {
      description:
        "`start`, `end`, an offset, or a time such as 2026-01-31T12:00:00Z. `none` deletes the offsets. Required without `order`.",
      oneOf: [WHOLE, { type: "string" }],
    },
    order,
  },
  additionalProperties: false,
};

const resetGroupResponse = {
  type: "object",
  required: ["topic", "partitions"],
  properties: {
    topic: { type: "string" },
    partitions: {
      type: "array",
      items: {
        type: "object",
        required: ["partition", "old_offset", "new_offset"],
        properties: { partition: WHOLE, old_offset: nullableOffset, new_offset: WHOLE },
      },
    },
  },
};

export const GROUP_SCHEMAS: Json = {
  DeleteGroupRequest: {
    type: "object",
    required: ["group"],
    properties: { group: { type: "string" } },
    additionalProperties: false,
  },
  DeleteGroupResponse: {
    type: "object",
    required: ["deleted"],
    properties: { deleted: { type: "string", description: "The name of the group." } },
  },
  Group: group,
  Groups: groups,
  RedriveGroupRequest: {
    type: "object",
    required: ["group"],
    properties: { group: { type: "string" }, topic: onlyTopic },
    additionalProperties: false,
  },
  RedriveGroupResponse: complete({
    topic: { type: "string" },
    records: { description: "The dead letters that the group will handle again.", ...WHOLE },
  }),
  ResetGroupRequest: resetGroupRequest,
  ResetGroupResponse: resetGroupResponse,
  SkipRecordRequest: {
    type: "object",
    required: ["group", "offset"],
    properties: {
      group: { type: "string" },
      topic: onlyTopic,
      partition: { description: "Can be missing if there is only one.", ...ref("WholeNumber") },
      offset: ref("WholeNumber"),
      redriven: { type: "boolean", description: "As in the description of the lane." },
    },
    additionalProperties: false,
  },
  SkipRecordResponse: complete({
    dead_topic: { type: "string", description: "The topic that has the dead letter." },
  }),
};

const LEADER_ERRORS = { 504: "The leader did not answer in time." };
const GROUP_ERRORS = { 404: "There is no such consumer group.", ...LEADER_ERRORS };
/** Of requests that change a group. */
const GROUP_CHANGE = {
  tag: "Consumer groups",
  errors: {
    ...GROUP_ERRORS,
    404: "There is no such consumer group, topic, partition or offset.",
    409: "The group has members or workers.",
    413: "The body is too large.",
    429: "There is no room for more committed offsets.",
  },
  errorHeaders: NOT_APPENDED,
};

const listGroups = operation("listGroups", {
  tag: "Consumer groups",
  summary: "List the groups of consumers and of Kafka clients, by name",
  parameters: [
    inQuery("prefix", "Only groups whose names begin with this.", { type: "string" }),
    inQuery("after", "Only groups whose names come after this one, to continue a list.", {
      type: "string",
    }),
    inQuery("limit", "At most this number of groups.", ref("Offset")),
  ],
  content: json("Groups"),
  errors: LEADER_ERRORS,
});

const describeGroup = operation("describeGroup", {
  tag: "Consumer groups",
  summary: "Get the members, the committed offsets, the lag and the lanes of a group",
  parameters: [
    { ...inQuery("group", "The name of the group.", { type: "string" }), required: true },
  ],
  content: json("Group"),
  errors: GROUP_ERRORS,
});

const resetGroup = operation("resetGroup", {
  ...GROUP_CHANGE,
  summary: "Change the committed offsets of a group without members",
  requestBody: { required: true, content: json("ResetGroupRequest") },
  content: json("ResetGroupResponse"),
});

const deleteGroup = operation("deleteGroup", {
  ...GROUP_CHANGE,
  summary: "Delete a group without members, with its committed offsets",
  requestBody: { required: true, content: json("DeleteGroupRequest") },
  content: json("DeleteGroupResponse"),
});

/** Of requests that are possible while workers run. */
const LANE_CHANGE = {
  ...GROUP_CHANGE,
  errors: { ...GROUP_ERRORS, 413: "The body is too large.", 429: "The log has no room." },
};

const redriveGroup = operation("redriveGroup", {
  ...LANE_CHANGE,
  summary: "Let a group of consumers handle its dead letters again",
  requestBody: { required: true, content: json("RedriveGroupRequest") },
  content: json("RedriveGroupResponse"),
});

const skipRecord = operation("skipRecord", {
  ...LANE_CHANGE,
  summary: "Make the first record of a lane a dead letter now",
  requestBody: { required: true, content: json("SkipRecordRequest") },
  content: json("SkipRecordResponse"),
});

export const GROUP_PATHS: Json = {
  "/v1/groups": { get: listGroups },
  "/v1/groups/describe": { get: describeGroup },
  "/v1/groups/reset": { post: resetGroup },
  "/v1/groups/delete": { post: deleteGroup },
  "/v1/groups/redrive": { post: redriveGroup },
  "/v1/groups/skip": { post: skipRecord },
};
