/** Codecs of Search. */
import type { MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { ALL_PARTITIONS, ProglogError, SEARCH_FIELDS, searchQueryOf } from "../base/index.ts";
import type {
  FoundRecord,
  SearchBound,
  SearchField,
  SearchLimit,
  SearchPage,
  SearchRequest,
} from "../base/index.ts";
import { heldBackOfMessage, heldBackToMessage } from "./held-back-codec.ts";
import * as limits from "./limits.ts";
import { decode, encode, safe } from "./messages.ts";
import { create, RecordSchema, SearchRequestSchema, SearchResponseSchema } from "./schemas.ts";
import type { FoundRecordSchema, SearchRequest_BoundSchema } from "./schemas.ts";

/** By the values of their enums. */
const EDGES = ["start", "end"] as const;
const LIMITS: readonly (SearchLimit | undefined)[] = [undefined, "answer", "bytes", "time"];
const CONSISTENCY_LINEARIZABLE = 1;
const NO_BYTES = new Uint8Array(0);

export function encodeSearchRequest(request: SearchRequest): Buffer {
  const { log, partition, text, ignoreCase, newestFirst } = request;
  return encode(SearchRequestSchema, {
    log,
    text,
    ignoreCase,
    newestFirst,
    partition: partition === ALL_PARTITIONS ? 0 : partition,
    allPartitions: partition === ALL_PARTITIONS,
    topicEpoch: BigInt(request.topicEpoch ?? 0),
    consistency: request.linearizable ? CONSISTENCY_LINEARIZABLE : 0,
    fields: request.fields.map((field) => (SEARCH_FIELDS.indexOf(field) + 1) as 1 | 2 | 3),
    from: encodeBound(request.from),
    to: encodeBound(request.to),
    maxRecords: Math.min(request.limit, limits.searchRecordsMax),
    maxRecordBytes: request.recordBytesMax,
  });
}

export function decodeSearchRequest(bytes: Uint8Array): SearchRequest {
  // The generated code would take long for a list of two million offsets.
  if (bytes.length > limits.searchRequestBytesMax) {
    throw invalid(`a search request has at most ${limits.searchRequestBytesMax} bytes`);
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
    topicEpoch: safe(message.topicEpoch, "topic_epoch") || undefined,
    linearizable: consistency === CONSISTENCY_LINEARIZABLE,
  };
}

function encodeBound(bound: SearchBound): MessageInitShape<typeof SearchRequest_BoundSchema> {
  if (typeof bound === "string") return { at: { case: "edge", value: bound === "end" ? 1 : 0 } };
  if (typeof bound === "number") return { at: { case: "offset", value: BigInt(bound) } };
  if (bound instanceof Date) return { at: { case: "timestampMs", value: BigInt(bound.getTime()) } };
  return { at: { case: "offsets", value: { offsets: bound.map(BigInt) } } };
}

function decodeBound(
  bound: MessageShape<typeof SearchRequest_BoundSchema> | undefined,
): SearchBound | undefined {
  const at = bound?.at;
  switch (at?.case) {
    case undefined:
      return undefined;
    case "edge":
      // `searchQueryOf` rejects an unknown one.
      return (EDGES as readonly SearchBound[])[at.value] ?? NaN;
    case "offset":
      return safe(at.value, "offset");
    case "timestampMs":
      return new Date(safe(at.value, "timestamp_ms"));
    case "offsets":
      return offsetsOf(at.value.offsets);
  }
}

export function encodeSearchResponse(page: SearchPage): Buffer {
  return encode(SearchResponseSchema, {
    records: page.records.map(encodeFound),
    from: page.from.map(BigInt),
    to: page.to.map(BigInt),
    end: page.end.map(BigInt),
    searched: BigInt(page.searched),
    remaining: BigInt(page.remaining),
    deleted: BigInt(page.deleted),
    ...(page.heldBack && { heldBack: heldBackToMessage(page.heldBack) }),
    stoppedBy: LIMITS.indexOf(page.stoppedBy) as 0 | 1 | 2 | 3,
    topicEpoch: BigInt(page.topicEpoch ?? 0),
  });
}

export function decodeSearchResponse(bytes: Uint8Array): SearchPage {
  const page = decode(SearchResponseSchema, bytes);
  return {
    records: page.records.map(decodeFound),
    from: offsetsOf(page.from),
    to: offsetsOf(page.to),
    end: offsetsOf(page.end),
    searched: safe(page.searched, "searched"),
    remaining: safe(page.remaining, "remaining"),
    deleted: safe(page.deleted, "deleted"),
    ...(page.heldBack && { heldBack: heldBackOfMessage(page.heldBack) }),
    stoppedBy: LIMITS[page.stoppedBy],
    topicEpoch: safe(page.topicEpoch, "topic_epoch") || undefined,
  };
}

function encodeFound(found: FoundRecord): MessageInitShape<typeof FoundRecordSchema> {
  const { partition, key, value, headers } = found;
  return {
    partition,
    sizeBytes: BigInt(found.sizeBytes),
    cut: found.isCut,
    erased: found.isErased,
    record: {
      offset: BigInt(found.offset),
      term: BigInt(found.term),
      timestampMs: BigInt(found.timestampMs),
      ...(key === null ? {} : { key }),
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

function decodeFound(found: MessageShape<typeof FoundRecordSchema>): FoundRecord {
  const record = found.record ?? create(RecordSchema);
  return {
    partition: found.partition,
    offset: safe(record.offset, "offset"),
    term: safe(record.term, "term"),
    timestampMs: safe(record.timestampMs, "timestamp_ms"),
    key: record.key ?? null,
    value: record.nullValue ? null : record.value,
    headers: record.headers.map(({ key, value, nullValue }) => ({
      key,
      value: nullValue ? null : value,
    })),
    sizeBytes: safe(found.sizeBytes, "size_bytes"),
    isCut: found.cut,
    isErased: found.erased,
  };
}

function offsetsOf(offsets: readonly bigint[]): number[] {
  return offsets.map((offset) => safe(offset, "an offset"));
}

function invalid(message: string): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", message);
}
