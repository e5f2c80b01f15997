/** The OpenAPI description of searches. */
import { SEARCH_FIELDS } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { responseSchemaOf, bodyOf } from "./messages.ts";
import { json, operation, WHOLE } from "./parts.ts";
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
      "`start`, `end`, an offset, an append time such as `2026-01-31T12:00:00Z`, or one offset for each partition. Partitions beyond the list use their start offset.",
    oneOf: [{ type: "string" }, WHOLE, OFFSETS],
  },
  SearchRequest: bodyOf("SearchRequest", {
    ignore_case: { default: false },
    fields: {
      description: "The record fields to search. `headers` covers header names and values.",
      minItems: 1,
      default: SEARCH_FIELDS,
    },
    newest_first: { default: false },
    limit: {
      type: "integer",
      minimum: 1,
      description: `The most records in the response, which never has more than ${baseLimits.searchRecordsMax}.`,
    },
    record_bytes_max: {
      type: "integer",
      minimum: 1,
      maximum: baseLimits.recordBytesMax,
      default: baseLimits.recordBytesMax,
      description: "Larger records are truncated to about this size.",
    },
  }),
  SearchPage: responseSchemaOf("SearchResponse", { from: OFFSETS, to: OFFSETS, end: OFFSETS }),
};

/** Builds the OpenAPI operation for searches. `parameters` are the query parameters for the topic and partitions. */
export function searchOperation(parameters: readonly unknown[]): Json {
  return operation("searchRecords", {
    tag: "Records",
    summary: "Search records, or get the newest ones",
    description:
      "Returns one page. While `remaining` is above 0, repeat the request with `from`, `to` and `topic_epoch` of the response.",
    parameters,
    requestBody: { required: false, content: json("SearchRequest") },
    content: json("SearchPage"),
    errors: {
      404: "The topic or the partition does not exist, or `from` is beyond the end.",
      429: "The client has too many queued searches.",
    },
  });
}
