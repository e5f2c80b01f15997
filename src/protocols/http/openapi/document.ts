/**
 * The HTTP API as an OpenAPI 3.1 document. Tests compare its routes and statuses with the gateway.
 */
import { ERROR_CODES } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { responseSchemaOf } from "./messages.ts";
import { withMethods } from "./methods.ts";
import {
  complete,
  described,
  inQuery,
  json,
  NOT_APPENDED,
  operation,
  ref,
  WHOLE,
} from "./parts.ts";
import type { Json } from "./parts.ts";
import { SCHEDULE_PATHS, SCHEDULE_SCHEMAS } from "./schedule.ts";
import { SEARCH_SCHEMAS, searchOperation } from "./search.ts";
import { TOPIC_PATHS, TOPIC_SCHEMAS } from "./topics.ts";
import { WORK_PATHS, WORK_SCHEMAS } from "./work.ts";

/** JSON Schemas (2020-12) of the requests and responses. */

const offset = {
  description: "The position of a record in the log: 0, 1, 2, …",
  ...WHOLE,
};

const wholeNumber = {
  description: "A whole number, or its decimal digits as a string.",
  oneOf: [WHOLE, { type: "string", pattern: "^(0|[1-9][0-9]{0,15})$" }],
};

const base64 = {
  type: "string",
  contentEncoding: "base64",
  description: "Standard base64 (RFC 4648, section 4). Padding is optional in requests.",
};

const valueFields = {
  value: {
    type: ["string", "null"],
    description: "The bytes as UTF-8 text, or null for a record without a value.",
  },
  value_base64: described("The value as base64, instead of `value`.", ref("Base64")),
} as const;

const keyFields = {
  key: { type: ["string", "null"], description: "The bytes as UTF-8 text." },
  key_base64: described("The key as base64, instead of `key`.", ref("Base64")),
} as const;

const oneOfValue = [{ required: ["value"] }, { required: ["value_base64"] }] as const;

const header = {
  type: "object",
  description: "Metadata of a record. Keys may repeat.",
  required: ["key"],
  properties: { key: described("The header name.", { type: "string" }), ...valueFields },
  oneOf: oneOfValue,
};

const recordProperties = {
  ...valueFields,
  ...keyFields,
  headers: {
    description:
      "The record headers: a list, in which names may repeat, or an object of text values.",
    oneOf: [
      { type: "array", maxItems: baseLimits.recordHeadersMax, items: ref("Header") },
      {
        type: "object",
        maxProperties: baseLimits.recordHeadersMax,
        additionalProperties: { type: ["string", "null"] },
      },
    ],
  },
  timestamp_ms: {
    description: "Milliseconds since 1970. If absent or 0, the server's clock is used.",
    ...ref("WholeNumber"),
  },
  offset: {
    description:
      "Ignored: the log assigns a new offset. It is accepted so that a record can be appended as it was read.",
    ...ref("Offset"),
  },
  topic: { type: "string", description: "Ignored, and accepted only together with `offset`." },
  partition: { description: "Ignored, and accepted only together with `offset`.", ...WHOLE },
} as const;

const conditions = {
  expected_offset: {
    description: "The first record must get this offset; otherwise nothing is appended.",
    ...ref("WholeNumber"),
  },
  producer: described(
    "Makes the append idempotent, so that it is safe to retry.",
    ref("ProducerStamp"),
  ),
} as const;

const newRecord = {
  type: "object",
  description:
    "A record to append. Key, value and headers together have at most 1 MiB, unless the topic raises `max.message.bytes`.",
  properties: recordProperties,
  oneOf: oneOfValue,
  additionalProperties: false,
};

const produceRequest = {
  description: "One record or several, with optional conditions for the append.",
  oneOf: [
    {
      type: "object",
      properties: { ...recordProperties, ...conditions },
      oneOf: oneOfValue,
      additionalProperties: false,
    },
    {
      type: "object",
      required: ["records"],
      properties: {
        records: {
          description: "The records, which are appended atomically and in order.",
          type: "array",
          minItems: 1,
          maxItems: limits.httpRecordsMax,
          items: ref("NewRecord"),
        },
        ...conditions,
      },
      additionalProperties: false,
    },
  ],
};

const topicEpoch = {
  type: "integer",
  minimum: 1,
  description:
    "Distinguishes the topic from earlier topics with the same name. A recreated topic has a higher epoch. Absent for `default`.",
};

const produceResponse = {
  type: "object",
  required: ["offsets"],
  properties: {
    offsets: { type: "array", items: ref("Offset"), description: "The offsets, in record order." },
    partitions: {
      type: "array",
      items: WHOLE,
      description:
        "With several partitions, `partition=all` or `priority`: each record's partition, in the same order.",
    },
    duplicate: {
      type: "boolean",
      description:
        "True if an earlier attempt had already appended the records. The offsets are those of that attempt.",
    },
    topic_epoch: topicEpoch,
    receipt: {
      type: "string",
      description:
        "Only for a request with one record. Send it with the offset to `/v1/jobs/state` and `/v1/jobs/wait`.",
    },
  },
};

const record = {
  type: "object",
  description:
    "A record of the log. Key, value and header values that are not valid UTF-8 are given as base64 in `…_base64`.",
  required: ["offset", "timestamp_ms"],
  properties: {
    offset: described("The record's offset in its partition.", ref("Offset")),
    timestamp_ms: { type: "integer", description: "Milliseconds since 1970." },
    topic: {
      type: "string",
      description:
        "The record's topic. Reads include it only with several partitions or `partition=all`.",
    },
    partition: described(
      "The record's partition. Reads include it only with several partitions or `partition=all`.",
      WHOLE,
    ),
    ...keyFields,
    ...valueFields,
    headers: described("The record headers, in order.", { type: "array", items: ref("Header") }),
  },
  oneOf: oneOfValue,
};

const producerStamp = {
  type: "object",
  description:
    "Identifies the records of an idempotent producer, so that a retry is not appended twice.",
  required: ["id", "epoch", "sequence"],
  properties: {
    id: described("The producer id, from the gRPC method `CreateProducer`.", ref("WholeNumber")),
    epoch: described(
      "The producer epoch, from the same call. Earlier epochs are fenced.",
      ref("WholeNumber"),
    ),
    sequence: described(
      "The sequence number of the first record. It starts at 0 in each partition, and grows by one per record.",
      ref("WholeNumber"),
    ),
  },
  additionalProperties: false,
};

const bookRecordProperties = {
  value: described("The record value as base64, or null.", nullable(ref("Base64"))),
  key: described("The record key as base64, or null.", nullable(ref("Base64"))),
  headers: {
    description: "The record headers, in order.",
    type: "array",
    maxItems: baseLimits.recordHeadersMax,
    items: {
      type: "object",
      required: ["key"],
      properties: {
        key: described("The header name.", { type: "string" }),
        value: described("The header value as base64, or null.", nullable(ref("Base64"))),
      },
    },
  },
} as const;

const bookProduceRequest = complete({
  record: {
    description: "The record to append to the topic `default`.",
    type: "object",
    properties: { ...bookRecordProperties, timestamp_ms: recordProperties.timestamp_ms },
  },
});

const bookConsumeResponse = complete({
  record: {
    description: "The record that was read from the topic `default`.",
    type: "object",
    required: ["value", "offset"],
    properties: {
      ...bookRecordProperties,
      offset: described("The record's offset in its partition.", ref("Offset")),
    },
  },
});

const offsets = {
  type: "object",
  required: ["lowest", "next"],
  properties: {
    lowest: { description: "The lowest offset that can be read.", ...WHOLE },
    next: { description: "One past the highest committed offset.", ...WHOLE },
    last_erasure: {
      description: "Changes after each erasure in the partition; absent if nothing was erased.",
      ...ref("Offset"),
    },
    visible_end: {
      description: "With `stable`: the offset after the last committed record.",
      ...ref("Offset"),
    },
    stable: {
      description: "The offset at which an open transaction blocks reads; absent if there is none.",
      ...WHOLE,
    },
    at_timestamp: {
      description: "The first offset appended at or after the given time; null if there is none.",
      type: ["integer", "null"],
      minimum: 0,
    },
    topic_epoch: topicEpoch,
  },
};

const topicOffsets = {
  type: "object",
  required: ["partitions"],
  properties: {
    partitions: {
      description: "The offsets of each partition.",
      type: "array",
      items: {
        allOf: [
          ref("Offsets"),
          {
            required: ["partition"],
            properties: { partition: described("The partition number.", WHOLE) },
          },
        ],
      },
    },
    topic_epoch: topicEpoch,
  },
};

const errorFields = complete({
  code: described("A stable, machine-readable error code.", {
    type: "string",
    enum: Object.keys(ERROR_CODES),
  }),
  message: described("A human-readable explanation. Its wording can change between releases.", {
    type: "string",
  }),
  details: {
    type: "object",
    description: "Details by name, such as the lowest and the next offset.",
    additionalProperties: { type: "string" },
  },
});

const error = complete({ error: described("What went wrong.", errorFields) });

const status = complete({
  status: described("`ok` from `/healthz`, and `ready` from `/readyz`.", { type: "string" }),
});

function nullable(schema: { readonly $ref: string }): Json {
  return { oneOf: [schema, { type: "null" }] };
}

const SCHEMAS: Readonly<Record<string, unknown>> = {
  Base64: base64,
  BookConsumeRequest: complete({
    offset: described("The offset of the record to read.", ref("WholeNumber")),
  }),
  BookConsumeResponse: bookConsumeResponse,
  BookProduceRequest: bookProduceRequest,
  BookProduceResponse: {
    type: "object",
    required: ["offset"],
    properties: {
      offset: described("The record's offset in its partition.", ref("Offset")),
    },
  },
  Error: error,
  Header: header,
  HeldBack: {
    description:
      "Offsets with committed records behind an open transaction, in at most 32 partitions.",
    type: "array",
    items: responseSchemaOf("Range"),
  },
  NewRecord: newRecord,
  Offset: offset,
  Offsets: offsets,
  ProduceRequest: produceRequest,
  ProduceResponse: produceResponse,
  ProducerStamp: producerStamp,
  Record: record,
  Server: responseSchemaOf("Server", { role: { type: "string", enum: ["voter", "learner"] } }),
  Servers: responseSchemaOf("GetServersResponse"),
  Status: status,
  TopicOffsets: topicOffsets,
  WholeNumber: wholeNumber,
  ...SEARCH_SCHEMAS,
  ...TOPIC_SCHEMAS,
  ...WORK_SCHEMAS,
  ...SCHEDULE_SCHEMAS,
};

const READ_ERRORS = { 404: "There is no record at this offset, or no such topic." };

const APPEND_ERRORS = {
  404: "There is no such topic.",
  409: "The producer is unknown, fenced, or out of sequence.",
  412: "The next offset is not the expected one.",
  413: "The body, a record or the batch is too large.",
  429: "Too many records are waiting to be appended, or the disk is full.",
  504: "The request timed out. The records may have been appended.",
};

const TOPIC = [
  inQuery("topic", "The topic. Default: `default`.", { type: "string" }),
  inQuery(
    "partition",
    "The partition of `topic`. Default: the whole topic, and a request with a single offset fails if that has several partitions. With `all`, offsets are lists even for one partition.",
    {
      oneOf: [WHOLE, { const: "all" }],
    },
  ),
];

/** The schema of a single offset or, for several partitions, a dot-separated list with one offset per partition. */
const OFFSET_LIST = { type: "string", pattern: "^-?[0-9]+(\\.-?[0-9]+)*$" };

/** The topic parameters of read requests. */
const TOPIC_TO_READ = [
  ...TOPIC,
  inQuery(
    "topic_epoch",
    "Require this topic epoch. The request fails if the topic has been recreated.",
    ref("Offset"),
  ),
  inQuery(
    "topic_epoch_min",
    "Require this topic epoch or a later one. `min_offset` is ignored if the epoch is later.",
    ref("Offset"),
  ),
  inQuery(
    "linearizable",
    "By default, a read without `follow` includes all writes that were acknowledged before the request. If false, the server reads its own copy and needs no majority. If true, the read also waits for every open transaction.",
    {
      type: "boolean",
    },
  ),
];

const DECODE = inQuery("decode", "Decode keys and values that use a registered schema to JSON.", {
  type: "boolean",
});

const produceOne = operation("produceOne", {
  tag: "Records",
  summary: "Append one record, given as base64",
  description: "The response is sent when the record is durable. Any content type is accepted.",
  requestBody: { required: true, content: json("BookProduceRequest") },
  content: json("BookProduceResponse"),
  errors: APPEND_ERRORS,
  errorHeaders: NOT_APPENDED,
});

const consumeOne = operation("consumeOne", {
  tag: "Records",
  summary: "Read the record at one offset",
  description: 'The offset may also be the body of the request, as `{"offset":0}`.',
  parameters: [inQuery("offset", "The record's offset.", ref("Offset"))],
  requestBody: { required: false, content: json("BookConsumeRequest") },
  content: json("BookConsumeResponse"),
  errors: READ_ERRORS,
});

const produceRecords = operation("produceRecords", {
  tag: "Records",
  summary: "Append records",
  description: [
    "The records of one request are one batch: they get consecutive offsets in their order, and",
    "either all of them are appended or none. In NDJSON each line is a record, and the conditions",
    "are query parameters. Without a partition number, the key of each record chooses its partition as in",
    "Kafka's Java client; the append is still all or nothing, and can have no conditions.",
  ].join(" "),
  parameters: [
    ...TOPIC,
    inQuery("create", "Create `topic` if it does not exist, with one partition.", {
      type: "boolean",
    }),
    inQuery(
      "priority",
      "The priority of the records. A topic without priorities accepts only `normal`.",
      { type: "string", enum: ["high", "normal", "low"] },
    ),
    inQuery(
      "assumes_priorities",
      "Whether the client assumed that the topic has priorities when it chose `partition`. If that is wrong, the request fails with `UNKNOWN_LOG` and the detail `has_priorities`.",
      { type: "boolean" },
    ),
    inQuery("expected_offset", "NDJSON only: see `ProduceRequest`.", ref("Offset")),
    inQuery(
      "producer_id",
      "NDJSON only. Set all three `producer_` parameters or none.",
      ref("Offset"),
    ),
    inQuery("producer_epoch", "NDJSON only. The producer epoch.", {
      type: "integer",
      minimum: 0,
      maximum: 32767,
    }),
    inQuery("producer_sequence", "NDJSON only. The sequence number of the first record.", {
      type: "integer",
      minimum: 0,
      maximum: 2147483647,
    }),
  ],
  requestBody: {
    required: true,
    content: {
      ...json("ProduceRequest"),
      "application/x-ndjson": { schema: ref("NewRecord") },
    },
  },
  content: json("ProduceResponse"),
  errors: APPEND_ERRORS,
  errorHeaders: NOT_APPENDED,
});

const consumeRecords = operation("consumeRecords", {
  tag: "Records",
  summary: "Read records from an offset, and follow the log",
  description: [
    "NDJSON with one record per line, or server-sent events if the client accepts them, with the offset",
    "as the event's id. An error before the first record has an error status, unless the stream has waited",
    "for new records or the client is an `EventSource`. A later error is the last line (an `Error`), or the event",
    "`failure` if a retry cannot succeed. With `from=end`, events begin with an id without data, so that",
    "an `EventSource` that reconnects before its first record continues at the same offset. By default",
    "NDJSON ends at the last committed record, and events continue with new records; see `follow`.",
    "With several partitions, `offset`, `min_offset` and ids have one offset for each partition, joined by",
    "dots, and an id has the next offsets to read.",
  ].join(" "),
  parameters: [
    ...TOPIC_TO_READ,
    inQuery("offset", "The first offset. Default: the start of the log.", OFFSET_LIST),
    inQuery("from", "`start`, `end`, an offset, or a time such as 2026-01-31T12:00:00Z.", {
      type: "string",
    }),
    inQuery("limit", "End after this number of records.", { type: "integer", minimum: 1 }),
    inQuery("follow", "Continue with new records.", { type: "boolean" }),
    DECODE,
    inQuery(
      "min_offset",
      "Wait until this server has the record at this offset. Use it to read your own writes from a server that may be behind.",
      OFFSET_LIST,
    ),
    inQuery(
      "event_ids",
      `For several partitions. If false, events have no ids, which is required above ${limits.eventIdPartitionsMax} partitions.`,
      { type: "boolean" },
    ),
    {
      name: "Last-Event-ID",
      in: "header",
      required: false,
      description:
        "Events only. The id of the last received event: an offset, or -1 for the position before the first record. It overrides `offset` and `from`.",
      schema: OFFSET_LIST,
    },
  ],
  content: {
    "application/x-ndjson": { schema: ref("Record") },
    "text/event-stream": { schema: { type: "string" } },
  },
  noContent: "Events only. The client has received all records up to `limit`.",
  errors: { ...READ_ERRORS, 429: "Too many streams follow the log." },
});

const getServers = operation("getServers", {
  tag: "Cluster",
  summary: "List the servers of the cluster, with the leader",
  content: json("Servers"),
});

const getOffsets = operation("getOffsets", {
  tag: "Records",
  summary: "Get the lowest and the next offset, and the first one at or after a time",
  parameters: [
    ...TOPIC_TO_READ,
    inQuery("timestamp_ms", "Milliseconds since 1970.", ref("Offset")),
  ],
  content: { "application/json": { schema: { oneOf: [ref("Offsets"), ref("TopicOffsets")] } } },
  errors: { 404: "There is no such topic." },
});

const getHealth = operation("getHealth", {
  tag: "Operations",
  summary: "Check that the process is running",
  content: json("Status"),
});

const getReadiness = operation("getReadiness", {
  tag: "Operations",
  summary: "Check that the server can take requests",
  content: json("Status"),
});

const getMetrics = operation("getMetrics", {
  tag: "Operations",
  summary: "Get the metrics in the Prometheus text format",
  content: { "text/plain": { schema: { type: "string" } } },
  errors: { 404: "The server collects no metrics." },
});

const getOpenApi = operation("getOpenApi", {
  tag: "Operations",
  summary: "Get this document",
  content: { "application/json": { schema: { type: "object" } } },
});

const { paths, schemas } = withMethods({
  "/": { get: consumeOne, post: produceOne },
  "/v1/records": { get: consumeRecords, post: produceRecords },
  "/v1/search": {
    post: searchOperation([
      ...TOPIC_TO_READ.filter(({ name }) => name !== "topic_epoch_min"),
      DECODE,
    ]),
  },
  "/v1/servers": { get: getServers },
  "/v1/offsets": { get: getOffsets },
  ...TOPIC_PATHS,
  ...WORK_PATHS,
  ...SCHEDULE_PATHS,
  "/healthz": { get: getHealth },
  "/readyz": { get: getReadiness },
  "/metrics": { get: getMetrics },
  "/openapi.json": { get: getOpenApi },
});

export const OPENAPI: Json = {
  openapi: "3.1.0",
  info: {
    title: "proglog",
    version: "1.0.0",
    summary: "A distributed commit log over HTTP",
    description: [
      "Durable topics, with an order in each partition. Offsets are numbers up to 2^53−1 and are",
      "accepted as decimal strings too. Every error has the form of `Error`. If a failed append has the",
      "header `proglog-not-appended: 1`, the records are not in the log; otherwise the outcome is unknown.",
    ].join(" "),
    license: { name: "Apache-2.0", identifier: "Apache-2.0" },
  },
  servers: [{ url: "/" }],
  security: [],
  tags: [
    { name: "Records", description: "Append and read records." },
    { name: "Topics", description: "Create, change and delete topics." },
    { name: "Cluster", description: "The servers of the cluster." },
    { name: "Consumer groups", description: "proglog and Kafka consumer groups." },
    { name: "Transactions", description: "Open Kafka transactions." },
    { name: "Operations", description: "Health and metrics." },
  ],
  paths,
  components: {
    schemas: { ...SCHEMAS, ...schemas },
    headers: {
      NotAppended: {
        description: "The records were rejected before the append and are not in the log.",
        schema: { type: "string", const: "1" },
      },
    },
  },
};
