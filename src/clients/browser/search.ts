import {
  DEFAULT_TOPIC,
  type FoundFacts,
  limits,
  pause,
  type SearchLimit,
  type SearchOptions,
  type SearchPage,
  type SearchRequest,
} from "#base";
import { searchPages } from "#clients/core";
import { type Endpoint, warn } from "./endpoint.ts";
import { heldBackIn } from "./offsets.ts";
import { asObject, type Json, type ReadRecord, recordFromJson, unreadable } from "./record-json.ts";

/** A record that a search has found. */
export interface FoundRecord extends ReadRecord, FoundFacts {}

export type SearchPages = AsyncGenerator<SearchPage<FoundRecord>, void, undefined>;

/** `selection`: the query parameters for the topic and its partitions. */
export function search(
  endpoint: Endpoint,
  target: Pick<SearchRequest, "log" | "partition">,
  selection: string,
  options: SearchOptions,
): SearchPages {
  const { signal, follow = false } = options;
  const ask = async (request: SearchRequest): Promise<SearchPage<FoundRecord>> => {
    const epoch = request.topicEpoch === undefined ? "" : `&topic_epoch=${request.topicEpoch}`;
    const decode = request.decode === true ? "&decode=true" : "";
    const path = `/v1/search?linearizable=${request.linearizable}${selection}${epoch}${decode}`;
    const attempt = (): Promise<Json> => endpoint.postOnce(path, requestToJson(request), signal);
    const json = await endpoint.retrying(attempt, { signal, follow });
    return pageFromJson(json, target.log || DEFAULT_TOPIC);
  };
  return searchPages({ ask, warn, pause: (ms) => pause(ms, signal) }, target, options);
}

function requestToJson(request: SearchRequest): string {
  const { text, fields, from, to } = request;
  return JSON.stringify({
    text,
    fields,
    from,
    to,
    ignore_case: request.ignoreCase,
    newest_first: request.newestFirst,
    limit: Math.min(request.limit, limits.searchRecordsMax),
    record_bytes_max: request.recordBytesMax,
  });
}

function pageFromJson(json: Json, topic: string): SearchPage<FoundRecord> {
  const { records, from, to, end, remaining } = json;
  const areLists = [records, from, to, end].every((list) => Array.isArray(list));
  if (!areLists || typeof remaining !== "number") throw unreadable();
  return {
    records: (records as unknown[]).map((found) => foundFromJson(asObject(found), topic)),
    from: from as number[],
    to: to as number[],
    end: end as number[],
    searched: Number(json["searched"]),
    remaining,
    deleted: Number(json["deleted"]),
    ...heldBackIn(json),
    stoppedBy: json["stopped_by"] as SearchLimit | undefined,
    topicEpoch: json["topic_epoch"] as number | undefined,
  };
}

function foundFromJson(
  { record, size_bytes: size, cut, erased }: Json,
  topic: string,
): FoundRecord {
  const partition = Number(asObject(record)["partition"]);
  const facts = { sizeBytes: Number(size), isCut: cut === true, isErased: erased === true };
  const found = Object.assign(recordFromJson(record, { topic, partition }), facts);
  // As in the Node client, so that a copy of the record says where it is from.
  const shown = { enumerable: true };
  return Object.defineProperties(found, { topic: shown, partition: shown });
}
