/** The part of the OpenAPI document about the consumer groups of Kafka clients. */
import { inQuery, json, NOT_APPENDED, operation, ref, WHOLE } from "./openapi-parts.ts";
import type { Json } from "./openapi-parts.ts";

const nullableOffset = { ...WHOLE, type: ["integer", "null"] } as const;
const nullableText = { type: ["string", "null"] } as const;

const groupFields = {
  name: { type: "string" },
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
      items: {
        type: "object",
        required: ["name", "state", "members", "lag_records", "owner", "size_bytes"],
        properties: {
          ...groupFields,
          members: { description: "Their number.", ...WHOLE },
          owner: { description: "The subject in whose share it is, if known.", type: "string" },
          size_bytes: { description: "Its size in that share.", ...WHOLE },
        },
      },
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
  required: ["topic", "partition", "committed", "end", "lag_records", "member"],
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
  },
};

const group = {
  type: "object",
  required: ["name", "state", "protocol_type", "lag_records", "members", "partitions", "omitted"],
  properties: {
    ...groupFields,
    protocol_type: { type: "string", description: "`consumer` for consumers." },
    members: { type: "array", items: groupMember },
    partitions: { type: "array", items: groupPartition },
    omitted: {
      description:
        "Members and partitions that are missing here, because the answer would be too large.",
      ...WHOLE,
    },
  },
};

const resetGroupRequest = {
  type: "object",
  required: ["group", "topic", "to"],
  properties: {
    group: { type: "string" },
    topic: { type: "string" },
    partition: { description: "Default: `all`.", oneOf: [ref("WholeNumber"), { const: "all" }] },
    to: {
      description:
        "`start`, `end`, an offset, or a time such as 2026-01-31T12:00:00Z. `none` deletes the offsets.",
      oneOf: [WHOLE, { type: "string" }],
    },
  },
  additionalProperties: false,
};

const resetGroupResponse = {
  type: "object",
  required: ["partitions"],
  properties: {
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
  ResetGroupRequest: resetGroupRequest,
  ResetGroupResponse: resetGroupResponse,
};

const LEADER_ERRORS = { 504: "The leader did not answer in time." };
const GROUP_ERRORS = { 404: "There is no such consumer group.", ...LEADER_ERRORS };
/** Of requests that change a group. */
const GROUP_CHANGE = {
  tag: "Consumer groups",
  errors: {
    ...GROUP_ERRORS,
    404: "There is no such consumer group, topic, partition or offset.",
    409: "The group has members.",
    413: "The body is too large.",
    429: "There is no room for more committed offsets.",
  },
  errorHeaders: NOT_APPENDED,
};

const listGroups = operation("listGroups", {
  tag: "Consumer groups",
  summary: "List the consumer groups of Kafka clients, by name",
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
  summary: "Get the members, the committed offsets and the lag of a group",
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

export const GROUP_PATHS: Json = {
  "/v1/groups": { get: listGroups },
  "/v1/groups/describe": { get: describeGroup },
  "/v1/groups/reset": { post: resetGroup },
  "/v1/groups/delete": { post: deleteGroup },
};
