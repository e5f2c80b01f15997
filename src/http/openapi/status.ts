/** The part of the OpenAPI document for pages that watch a cluster: status, permissions, totals and readers. */
import * as limits from "../limits.ts";
import { inQuery, json, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";
import { COMPACTION_STATE, PAGE } from "./topics.ts";

/** An object that has all its properties. */
function object(properties: Json, description?: string): Json {
  const schema = { type: "object", required: Object.keys(properties), properties };
  return description === undefined ? schema : { ...schema, description };
}

function listOf(items: Json, description?: string): Json {
  return description === undefined
    ? { type: "array", items }
    : { type: "array", items, description };
}

function field(type: string | readonly string[], description: string): Json {
  return { type, description };
}

const TEXT = { type: "string" };
const FLAG = { type: "boolean" };
const NUMBER_OR_NULL = ["number", "null"];

const member = object({
  name: TEXT,
  role: { enum: ["voter", "learner"] },
  is_leader: FLAG,
  rpc_address: TEXT,
  behind_entries: field(
    NUMBER_OR_NULL,
    "The committed entries that it lacks; null without an answer of the leader.",
  ),
  silent_ms: field(NUMBER_OR_NULL, "The time since the leader has heard from it; null likewise."),
});

const activity = object(
  {
    appended_records: field("integer", "Records of clients that were committed in the cluster."),
    appended_bytes: field("integer", "Bytes that this server has written to its log."),
    read_records: field("integer", "Records that this server has sent to readers."),
    append_latency: ref("DurationCounts"),
    fsync_time: ref("DurationCounts"),
  },
  "Totals since the start of the server. Two answers give the rates between them.",
);

const archive = object({
  location: TEXT,
  state: { enum: ["standby", "archiving", "retrying", "stopped"] },
  archived_index: WHOLE,
  lag_ms: field(NUMBER_OR_NULL, "The age of the oldest committed entry that is not archived."),
  problem: field(["string", "null"], "The last failure; null after a success."),
});

const warning = object({
  code: field("string", "Stable, such as `no-leader` or `disk-low`."),
  severity: { enum: ["warning", "critical"] },
  message: field("string", "What is wrong."),
  advice: field("string", "What to do."),
});

const totalsFields = {
  name: TEXT,
  id: { type: "string", format: "uuid" },
  settings: { type: "object", additionalProperties: TEXT },
  is_internal: field("boolean", "The server stores its own state there."),
  partitions: WHOLE,
  records: field("integer", "The offsets that can be read."),
  appended_records: field("integer", "The offsets that were ever assigned."),
  size_bytes: field(NUMBER_OR_NULL, "Null for `default`."),
};
const totals = {
  ...object(totalsFields),
  properties: { ...totalsFields, compaction: COMPACTION_STATE },
};

export const STATUS_SCHEMAS: Json = {
  DurationCounts: object(
    { bounds_ms: listOf({ type: "number" }), counts: listOf({ ...WHOLE }) },
    "A histogram. `bounds_ms` has the upper bounds; `counts` has one more, for longer durations.",
  ),
  ServerStatus: object({
    cluster_name: TEXT,
    cluster_id: TEXT,
    server: field("string", "The server that answers."),
    version: TEXT,
    uptime_ms: WHOLE,
    leader: field(["string", "null"], "Null if no leader is known."),
    term: WHOLE,
    commit_index: WHOLE,
    members: listOf(member),
    topics: WHOLE,
    partitions: WHOLE,
    disk: object({
      log_bytes: WHOLE,
      free_bytes: field("integer", "2^53−1 if the file system does not tell it."),
      reserve_bytes: field("integer", "Appends are rejected below this free space."),
    }),
    activity,
    archive: { oneOf: [archive, { type: "null" }] },
    warnings: listOf(warning, "Those of this server and of the leader, the critical ones first."),
  }),
  Permissions: object({
    subject: field("string", "Empty if clients have no names."),
    monitor: FLAG,
    create_topics: field("boolean", "There is a name with which the caller may create a topic."),
    topics: listOf(
      object({ topic: TEXT, produce: FLAG, consume: FLAG, administer: FLAG, change_groups: FLAG }),
    ),
  }),
  TopicTotals: object({
    topics: listOf(totals),
    more: field("boolean", "There are more topics after the last one."),
  }),
  TopicReaders: object({
    readers: listOf(
      object({
        topic: TEXT,
        group: TEXT,
        kind: { enum: ["consumer", "kafka"] },
        lag_records: WHOLE,
      }),
    ),
    incomplete: listOf(TEXT, "The topics that have more groups than the answer names."),
  }),
};

const NAMES = [
  inQuery(
    "topics",
    `Up to ${limits.topicsNamedMax} names, separated by commas. They need not exist.`,
    TEXT,
  ),
];

export const STATUS_PATHS: Json = {
  "/v1/topics/totals": {
    get: operation("getTopicTotals", {
      tag: "Topics",
      summary:
        "List the topics that the caller may use, with `default`, and with sums over their partitions",
      parameters: PAGE,
      content: json("TopicTotals"),
    }),
  },
  "/v1/topics/readers": {
    get: operation("getTopicReaders", {
      tag: "Consumer groups",
      summary: "List the groups that read some topics, with their lag in each",
      parameters: NAMES,
      content: json("TopicReaders"),
    }),
  },
  "/v1/status": {
    get: operation("getStatus", {
      tag: "Cluster",
      summary: "Get the members of the cluster, the activity of this server, and warnings",
      content: json("ServerStatus"),
    }),
  },
  "/v1/permissions": {
    get: operation("getPermissions", {
      tag: "Operations",
      summary: "Get what the access list allows the caller",
      parameters: NAMES,
      content: json("Permissions"),
    }),
  },
};
