/** Codecs of Search. */
import { ALL_PARTITIONS, invalid, SEARCH_FIELDS, searchQueryOf } from "#base";
import type {
  FoundRecord,
  SearchBound,
  SearchField,
  SearchLimit,
  SearchPage,
  SearchRequest,
} from "#base";
import * as baseLimits from "../../base/limits.ts";
import { decode, encode } from "./messages.ts";
import type { Decoded, Encodable } from "./messages.ts";
import { RecordSchema, SearchRequestSchema, SearchResponseSchema } from "./schemas.ts";
import type { FoundRecordSchema, SearchRequest_BoundSchema } from "./schemas.ts";

/** By the values of their enums. */
const EDGES = ["start", "end"] as const;
const LIMITS: readonly (SearchLimit | undefined)[] = [undefined, "answer", "bytes", "time"];
const CONSISTENCY_LINEARIZABLE = 1;
const NO_BYTES = new Uint8Array(0);

export function encodeSearchRequest(request: SearchRequest): Buffer {
  const { partition } = request;
  return encode(SearchRequestSchema, {
    ...request,
    partition: partition === ALL_PARTITIONS ? 0 : partition,
    allPartitions: partition === ALL_PARTITIONS,
    consistency: request.linearizable ? CONSISTENCY_LINEARIZABLE : 0,
    fields: request.fields.map((field) => (SEARCH_FIELDS.indexOf(field) + 1) as 1 | 2 | 3),
    from: encodeBound(request.from),
    to: encodeBound(request.to),
    maxRecords: Math.min(request.limit, baseLimits.searchRecordsMax),
    maxRecordBytes: request.recordBytesMax,
  });
}

export function decodeSearchRequest(bytes: Uint8Array): SearchRequest {
  // The generated code would take long for a list of two million offsets.
  if (bytes.length > baseLimits.searchRequestBytesMax) {
    throw invalid(`a search request has at most ${baseLimits.searchRequestBytesMax} bytes`);
  }
  const message = decode(SearchRequestSchema, bytes);
  const { log, text, ignoreCase, newestFirst, allPartitions, partition } = message;
  const consistency: number = message.consistency;
  if (consistency > CONSISTENCY_LINEARIZABLE) throw invalid(`unknown consistency ${consistency}`);
  if (allPartitions && partition !== 0) throw invalid("give partition or all_partitions, not both");
  const fields = message.fields.map((field) => SEARCH_FIELDS[field - 1] as SearchField);
  const query = searchQueryOf({
    text,
    ignoreCase,
    newestFirst,
    fields: fields.length === 0 ? undefined : fields,
    from: decodeBound(message.from),
    to: decodeBound(message.to),
    limit: message.maxRecords || undefined,
    recordBytesMax: message.maxRecordBytes || undefined,
  });
  return {
    ...query,
    log,
    partition: allPartitions ? ALL_PARTITIONS : partition,
    topicEpoch: message.topicEpoch || undefined,
    linearizable: consistency === CONSISTENCY_LINEARIZABLE,
    ...(message.decode && { decode: true }),
  };
}

function encodeBound(bound: SearchBound): Encodable<typeof SearchRequest_BoundSchema> {
  if (typeof bound === "string") return { at: { case: "edge", value: bound === "end" ? 1 : 0 } };
  if (typeof bound === "number") return { at: { case: "offset", value: bound } };
  if (bound instanceof Date) return { at: { case: "timestampMs", value: bound.getTime() } };
  return { at: { case: "offsets", value: { offsets: bound } } };
}

function decodeBound(
  bound: Decoded<typeof SearchRequest_BoundSchema> | undefined,
): SearchBound | undefined {
  const at = bound?.at;
  switch (at?.case) {
    case undefined:
      return undefined;
    case "edge":
      // `searchQueryOf` rejects an unknown one.
      return (EDGES as readonly SearchBound[])[at.value] ?? NaN;
    case "offset":
      return at.value;
    case "timestampMs":
      return new Date(at.value);
    case "offsets":
      return at.value.offsets;
  }
}

export function encodeSearchResponse(page: SearchPage): Buffer {
  return encode(SearchResponseSchema, {
    ...page,
    records: page.records.map(encodeFound),
    heldBack: page.heldBack && { ranges: page.heldBack },
    stoppedBy: LIMITS.indexOf(page.stoppedBy) as 0 | 1 | 2 | 3,
  });
}

export function decodeSearchResponse(bytes: Uint8Array): SearchPage {
  const { heldBack, ...page } = decode(SearchResponseSchema, bytes);
  return {
    ...page,
    records: page.records.map(decodeFound),
    ...(heldBack && { heldBack: heldBack.ranges }),
    stoppedBy: LIMITS[page.stoppedBy],
    topicEpoch: page.topicEpoch || undefined,
  };
}

function encodeFound(found: FoundRecord): Encodable<typeof FoundRecordSchema> {
  const { partition, key, value, headers } = found;
  return {
    partition,
    sizeBytes: found.sizeBytes,
    cut: found.isCut,
    erased: found.isErased,
    record: {
      offset: found.offset,
      term: found.term,
      timestampMs: found.timestampMs,
      key: key ?? undefined,
      value: value ?? NO_BYTES,
      nullValue: value === null,
      headers: headers.map((header) => ({
        key: header.key,
        value: header.value ?? NO_BYTES,
        nullValue: header.value === null,
      })),
    },
  };
}

function decodeFound(found: Decoded<typeof FoundRecordSchema>): FoundRecord {
  const record = found.record ?? decode(RecordSchema, NO_BYTES);
  return {
    partition: found.partition,
    offset: record.offset,
    term: record.term,
    timestampMs: record.timestampMs,
    key: record.key ?? null,
    value: record.nullValue ? null : record.value,
    headers: record.headers.map(({ key, value, nullValue }) => ({
      key,
      value: nullValue ? null : value,
    })),
    sizeBytes: found.sizeBytes,
    isCut: found.cut,
    isErased: found.erased,
  };
}
