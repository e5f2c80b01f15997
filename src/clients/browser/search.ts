import {
  DEFAULT_TOPIC,
  type FoundFacts,
  type LeasedRecord,
  limits,
  pause,
  type SearchOptions,
  type SearchPage,
  type SearchRequest,
} from "#base";
import { fromJson, toJson } from "#api/methods";
import { searchPages, type SearchTarget } from "#clients/core";
import { type Endpoint, warn } from "./endpoint.ts";
import { asObject, asObjects, type Json, type ReadRecord, recordFromJson } from "./record-json.ts";

/** A record that a search has found. */
export interface FoundRecord extends ReadRecord, FoundFacts {}

export type SearchPages = AsyncGenerator<SearchPage<FoundRecord>, void, undefined>;

/** `selection` holds the query parameters that select the topic and its partitions. */
export function search(
  endpoint: Endpoint,
  target: SearchTarget,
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
  const limit = Math.min(request.limit, limits.searchRecordsMax);
  // The partition is sent in the query string, so omit it from the body.
  return toJson("SearchRequest", { ...request, limit, partition: undefined });
}

function pageFromJson(json: Json, topic: string): SearchPage<FoundRecord> {
  // `fromJson` cannot decode the records, because the browser client's records have methods and lack a `term` field.
  const records = asObjects(json["records"]).map((found) => foundFromJson(found, topic));
  return { ...fromJson("SearchResponse", { ...json, records: [] }), records };
}

function foundFromJson(json: unknown, topic: string): FoundRecord {
  const { record, ...facts } = fromJson("FoundRecord", json, {
    "FoundRecord.record": (inner) => inner as LeasedRecord,
  });
  const partition = Number(asObject(record)["partition"]);
  const found = Object.assign(recordFromJson(record, { topic, partition }), facts);
  // Make `topic` and `partition` enumerable, as in the Node client, so that a copy of the record keeps them.
  const shown = { enumerable: true };
  return Object.defineProperties(found, { topic: shown, partition: shown });
}
