/** The part of the OpenAPI document for the routes of `topic-routes.ts`. */
import * as baseLimits from "../../../base/limits.ts";
import { responseSchemaOf } from "./messages.ts";
import { TOPIC_NAME } from "./methods.ts";
import { described, inQuery, json, NOT_APPENDED, operation, ref } from "./parts.ts";
import type { Json } from "./parts.ts";

const settings = { type: "object", additionalProperties: { type: "string" } };

const retentionLimit = {
  description:
    "`unlimited` or -1: no limit. 0 deletes all records, and the response has a warning.",
  oneOf: [{ type: "integer", minimum: -1 }, { const: "unlimited" }],
};

const changeFields = {
  partitions: {
    type: "integer",
    minimum: 1,
    maximum: baseLimits.topicPartitionsMax,
    description: "The number of partitions, which cannot decrease. Default for a new topic: 1.",
  },
  retention: {
    type: "object",
    description: "The settings `retention.ms` and `retention.bytes`, for each partition.",
    properties: {
      ms: retentionLimit,
      bytes: retentionLimit,
      keep_unfinished: {
        type: "boolean",
        description:
          "By default, the limits wait for existing worker groups. With `true`, they also wait for Kafka groups and for the first group. With `false`, they wait for no group.",
      },
    },
    additionalProperties: false,
  },
  backlog_bytes_max: {
    ...retentionLimit,
    description:
      "The setting `backlog.bytes.max`: appends are rejected while the slowest group has more unfinished bytes. `unlimited` or -1: no limit.",
  },
  settings: {
    description:
      "Topic settings, by their Kafka names. In a change, an empty value removes the setting.",
    ...settings,
  },
};

export const TOPIC_SCHEMAS: Json = {
  Topic: responseSchemaOf("Topic", { id: { format: "uuid" } }),
  TopicChange: { type: "object", properties: changeFields, additionalProperties: false },
  TopicCreation: {
    type: "object",
    properties: {
      ...changeFields,
      priorities: {
        type: "boolean",
        description:
          "Lets appends have a `priority`. The topic has one partition for each, and cannot be compacted.",
      },
      if_missing: {
        type: "boolean",
        description:
          "If the topic exists, leave it as it is. The response has a warning if a requested setting differs.",
      },
    },
    additionalProperties: false,
  },
  Topics: responseSchemaOf("ListTopicsResponse"),
};

const NAME = [TOPIC_NAME];
const UNKNOWN = { 404: "There is no such topic." };
const TOO_MANY = { 429: "The cluster has no capacity for more partitions." };

const WARNINGS = {
  warnings: {
    type: "array",
    items: { type: "string" },
    description:
      "Warnings about settings that are stored but have no effect, and about a retention of 0.",
  },
};

function responseWith(required: Json, optional: Json = {}): Json {
  const properties = { ...required, ...optional };
  const schema = { type: "object", required: Object.keys(required), properties };
  return { "application/json": { schema } };
}

const PAGE: readonly Json[] = [
  inQuery("prefix", "Only topics whose names begin with this.", { type: "string" }),
  inQuery("after", "Only topics whose names come after this one, to continue a list.", {
    type: "string",
  }),
  inQuery("limit", "At most this number of topics.", ref("Offset")),
];

const getTopics = operation("getTopics", {
  tag: "Topics",
  summary: "List the topics that the caller may use, except `default`, by name",
  parameters: PAGE,
  content: json("Topics"),
});

const createTopic = operation("createTopic", {
  tag: "Topics",
  summary: "Create a topic",
  parameters: NAME,
  requestBody: { required: false, content: json("TopicCreation") },
  content: responseWith(
    {
      topic: described("The topic name.", { type: "string" }),
      created: described("False if `if_missing` was set and the topic already existed.", {
        type: "boolean",
      }),
    },
    WARNINGS,
  ),
  errors: { 409: "The topic already exists.", ...TOO_MANY },
  errorHeaders: NOT_APPENDED,
});

const describeTopic = operation("describeTopic", {
  tag: "Topics",
  summary: "Get the settings and the partitions of a topic",
  parameters: NAME,
  content: json("Topic"),
  errors: UNKNOWN,
});

const changeTopic = operation("changeTopic", {
  tag: "Topics",
  summary: "Add partitions to a topic, or change some of its settings",
  parameters: NAME,
  requestBody: { required: true, content: json("TopicChange") },
  content: responseWith(
    { changed: described("The name of the changed topic.", { type: "string" }) },
    WARNINGS,
  ),
  errors: { ...UNKNOWN, ...TOO_MANY },
  errorHeaders: NOT_APPENDED,
});

export const TOPIC_PATHS: Readonly<Record<string, Json>> = {
  "/v1/topics": { get: getTopics, post: createTopic },
  "/v1/topics/describe": { get: describeTopic },
  "/v1/topics/change": { post: changeTopic },
};
