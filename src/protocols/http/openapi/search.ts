/** The OpenAPI description of searches. */
import { SEARCH_FIELDS } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { json, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

const OFFSETS = {
  type: "array",
  items: WHOLE,
  minItems: 1,
  maxItems: baseLimits.topicPartitionsMax,
};

export const SEARCH_SCHEMAS: Json = {
  SearchBound: {
    description:
      "`start`, `end`, an offset, a time of appending such as `2026-01-31T12:00:00Z`, or one offset for each partition. For partitions beyond the list, it is their start.",
    oneOf: [{ type: "string" }, WHOLE, OFFSETS],
  },
  SearchRequest: {
    type: "object",
    additionalProperties: false,
    properties: {
      text: {
        type: "string",
        description: `Records must contain this text of at most ${baseLimits.searchTextBytesMax} bytes. Without it, all records are found.`,
      },
      ignore_case: { type: "boolean", default: false },
      fields: {
        type: "array",
        items: { enum: SEARCH_FIELDS },
        minItems: 1,
        default: SEARCH_FIELDS,
      },
      from: { description: "The first record. Default: `start`.", ...ref("SearchBound") },
      to: { description: "The first one after the range. Default: `end`.", ...ref("SearchBound") },
      newest_first: { type: "boolean", default: false },
      limit: {
        type: "integer",
        minimum: 1,
        description: `The most records in the answer, which never has more than ${baseLimits.searchRecordsMax}.`,
      },
      record_bytes_max: {
        type: "integer",
        minimum: 1,
        maximum: baseLimits.recordBytesMax,
        default: baseLimits.recordBytesMax,
        description: "Larger records are cut to about this size.",
      },
    },
  },
  SearchPage: {
    type: "object",
    required: ["records", "from", "to", "end", "searched", "remaining", "deleted"],
    properties: {
      records: {
        type: "array",
        description: "In the order of their partition; partitions are merged by time.",
        items: {
          type: "object",
          required: ["record", "size_bytes"],
          properties: {
            record: ref("Record"),
            size_bytes: { description: "Key, value and headers in the log.", ...WHOLE },
            cut: {
              const: true,
              description: "Key and value may lack their ends, and headers may be missing.",
            },
            erased: { const: true },
          },
        },
      },
      from: { description: "With `to`: the part that is not searched yet.", ...OFFSETS },
      to: OFFSETS,
      end: { description: "The end of the requested range.", ...OFFSETS },
      searched: { description: "The number of offsets that this answer covers.", ...WHOLE },
      remaining: { description: "The number of offsets that are not searched yet.", ...WHOLE },
      deleted: { description: "Offsets of the range whose records were deleted.", ...WHOLE },
      held_back: ref("HeldBack"),
      stopped_by: {
        enum: ["answer", "bytes", "time"],
        description: "The limit at which the server has stopped. Absent if nothing remains.",
      },
      topic_epoch: WHOLE,
    },
  },
};

/** `parameters` select the topic and its partitions. */
export function searchOperation(parameters: readonly unknown[]): Json {
  return operation("searchRecords", {
    tag: "Records",
    summary: "Search records, or get the newest ones",
    description:
      "Answers with one page. While `remaining` is above 0, repeat the request with `from`, `to` and `topic_epoch` of the answer.",
    parameters,
    requestBody: { required: false, content: json("SearchRequest") },
    content: json("SearchPage"),
    errors: {
      404: "The topic or the partition does not exist, or `from` is beyond the end.",
      429: "Too many searches of this client wait.",
    },
  });
}
