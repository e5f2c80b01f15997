/**
 * The JSON form of a record, for the HTTP API and the command line. Bytes that are valid UTF-8 are
 * written as text, others as base64 in a field `…_base64`. A record that was read can be appended
 * again unchanged.
 */
import { isUtf8 } from "node:buffer";
import {
  type DecodedRecord,
  invalid,
  looksLikeSeconds,
  type RecordHeader,
  type RecordInput,
  type TopicPartition,
} from "#base";
import { decodeBase64, encodeBase64 } from "./base64.ts";
import {
  asObject,
  asWholeNumber,
  describe,
  fieldOf,
  isJsonSpace,
  isList,
  parseJson,
  quote,
  rejectUnknownFields,
} from "./json.ts";
import type { JsonObject } from "./json.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

export const RECORD_FIELDS: readonly string[] = [
  "value",
  "value_base64",
  "key",
  "key_base64",
  "headers",
  "timestamp_ms",
  // Reads add the following fields to a record. They are accepted and ignored, so that a client can append a record
  // that it has read without removing them first.
  "offset",
  "topic",
  "partition",
];
const RECORD: ReadonlySet<string> = new Set(RECORD_FIELDS);
const ERASED_FIELDS: ReadonlySet<string> = new Set([
  "offset",
  "timestamp_ms",
  "topic",
  "partition",
  "value",
  "erased",
]);
const HEADER_FIELDS: ReadonlySet<string> = new Set(["key", "value", "value_base64"]);
/** Detects unpaired surrogates. UTF-8 cannot encode them, so they would silently be stored as U+FFFD. */
const LONE_SURROGATE = /\p{Surrogate}/u;
const OPEN_LIST = 0x5b;
const BYTE_ORDER_MARK = Buffer.from("\ufeff");

/**
 * Parses one line of JSON as a record, or returns undefined if the line is blank. `path` identifies the line in error
 * messages. The result has `isErased` set if the line was written by `erasedRecordToJson`.
 */
export function readRecordLine(
  line: Uint8Array,
  path: string,
  headersMax: number = baseLimits.recordHeadersMax,
): (RecordInput & { readonly isErased?: true }) | undefined {
  const bytes = Buffer.from(line.buffer, line.byteOffset, line.length);
  const start = startOfRecord(bytes, 0);
  if (start === bytes.length) return undefined;
  if (bytes[start] === OPEN_LIST) {
    throw invalid(`${path} is an array: each line must be one record, as a JSON object`);
  }
  const marksMax = limits.jsonMarksMax * (headersMax / baseLimits.recordHeadersMax);
  const json = parseJson(bytes.subarray(start), limits.jsonDepthMax, path, marksMax);
  const object = asObject(json, path);
  if (fieldOf(object, "erased") !== true || object["value"] !== null) {
    return readRecord(object, path, headersMax);
  }
  rejectUnknownFields(object, ERASED_FIELDS, path);
  return { value: null, timestampMs: readTimestamp(object, path), isErased: true };
}

/** Returns the JSON line that represents an erased record in the output of `log export` and `consume`. */
export function erasedRecordToJson(
  { offset, timestampMs }: Pick<DecodedRecord, "offset" | "timestampMs">,
  source?: TopicPartition,
): string {
  return `${startOfJson(offset, timestampMs, source)},"value":null,"erased":true}`;
}

/**
 * Skips white space and blank lines from `at` on. Byte-order marks count as white space, because
 * several concatenated files may each begin with one.
 */
export function startOfRecord(bytes: Buffer, at: number): number {
  for (;;) {
    while (at < bytes.length && isJsonSpace(bytes[at] as number)) at += 1;
    if (!bytes.subarray(at, at + BYTE_ORDER_MARK.length).equals(BYTE_ORDER_MARK)) return at;
    at += BYTE_ORDER_MARK.length;
  }
}

/** Reads a record. Unknown fields are rejected. Throws `INVALID_ARGUMENT`. */
export function readRecord(value: unknown, path: string, headersMax?: number): RecordInput {
  const object = asObject(value, path);
  rejectUnknownFields(object, RECORD, path);
  return readRecordFields(object, path, headersMax);
}

/** Reads the fields of a record from an object that may have others. Throws `INVALID_ARGUMENT`. */
export function readRecordFields(
  object: JsonObject,
  path: string,
  headersMax: number = baseLimits.recordHeadersMax,
): RecordInput {
  const value = readBytes(object, "value", path);
  if (value === undefined) throw invalid(`${path} has neither "value" nor "value_base64"`);
  if (fieldOf(object, "offset") === undefined) rejectDestination(object, path);
  return {
    value,
    key: readBytes(object, "key", path),
    headers: readHeaders(fieldOf(object, "headers"), path, headersMax),
    timestampMs: readTimestamp(object, path),
  };
}

/**
 * Rejects the fields `topic` and `partition` in a new record. The destination is set for the whole request, so ignoring
 * these fields could append the record somewhere other than the user intended.
 */
function rejectDestination(object: JsonObject, path: string): void {
  for (const name of ["topic", "partition"]) {
    if (fieldOf(object, name) === undefined) continue;
    throw invalid(
      `${path} contains the field "${name}", which cannot be set per record: set it for all records with a query parameter or an option`,
    );
  }
}

/**
 * Reads a record's timestamp. A negative timestamp is normally rejected. However, records in a log can have one, such
 * as Kafka's −1 for "none", and it must be possible to append them again. So if the record has an `offset` field, which
 * shows that it was read from a log, a negative timestamp is dropped and the append time is used.
 */
function readTimestamp(object: JsonObject, path: string): number | undefined {
  const timestamp = fieldOf(object, "timestamp_ms");
  const wasRead = fieldOf(object, "offset") !== undefined;
  if (timestamp === undefined) return undefined;
  if (wasRead && Number.isSafeInteger(timestamp) && (timestamp as number) < 0) return undefined;
  if (looksLikeSeconds(timestamp) && !Number.isInteger(timestamp)) {
    throw invalid(
      `${path}: "timestamp_ms" must be a whole number, not ${describe(timestamp)}, which looks like seconds: multiply it by 1000 and round it to get milliseconds`,
    );
  }
  return asWholeNumber(timestamp, "timestamp_ms", Number.MAX_SAFE_INTEGER, path);
}

/** Reads `name` as text, or `name_base64` as base64. Undefined if both are absent. */
function readBytes(object: JsonObject, name: string, path: string): Uint8Array | null | undefined {
  const text = fieldOf(object, name);
  const base64 = fieldOf(object, `${name}_base64`);
  if (base64 !== undefined) {
    const field = `${path}: "${name}_base64"`;
    if (text !== undefined) throw invalid(`${path} has both "${name}" and "${name}_base64"`);
    if (typeof base64 === "string") return decodeBase64(base64, field);
    throw invalid(`${field} must be a string, not ${describe(base64)}`);
  }
  if (text === undefined || text === null) return text;
  return readText(text, `${path}: "${name}"`);
}

function readText(text: unknown, field: string): Uint8Array {
  if (typeof text !== "string") {
    const remedy = typeof text === "object" ? "; serialize JSON values to a string first" : "";
    throw invalid(`${field} must be a string or null, not ${describe(text)}${remedy}`);
  }
  rejectLoneSurrogates(text, field);
  return Buffer.from(text);
}

function readHeaders(value: unknown, path: string, headersMax: number): RecordHeader[] | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "object" || value === null) {
    throw invalid(
      `${path}: "headers" must be an object, or an array of objects with "key" and "value", not ${describe(value)}`,
    );
  }
  if ((isList(value) ? value : Object.keys(value)).length > headersMax) {
    throw invalid(`${path} has more than ${headersMax} headers`);
  }
  if (!isList(value)) {
    return Object.entries(value as JsonObject).map(([key, text]) => {
      const field = `${path}: the header ${quote(key)}`;
      rejectLoneSurrogates(key, field);
      return { key, value: text === null ? null : readText(text, field) };
    });
  }
  return Array.from({ length: value.length }, (_, index) => {
    const entry: unknown = value.at(index);
    const name = `${path}: headers[${index}]`;
    const header = asObject(entry, name);
    rejectUnknownFields(header, HEADER_FIELDS, name);
    const key = readHeaderKey(header, name);
    const bytes = readBytes(header, "value", name);
    if (bytes === undefined) throw invalid(`${name} has neither "value" nor "value_base64"`);
    return { key, value: bytes };
  });
}

/** Reads the key of a record header. `path` identifies the header in error messages. */
export function readHeaderKey(header: JsonObject, path: string): string {
  const key = fieldOf(header, "key");
  const field = `${path}: "key"`;
  if (typeof key !== "string") throw invalid(`${field} must be a string, not ${describe(key)}`);
  rejectLoneSurrogates(key, field);
  return key;
}

function rejectLoneSurrogates(text: string, field: string): void {
  if (!LONE_SURROGATE.test(text)) return;
  throw invalid(
    `${field} contains an unpaired surrogate: the text was cut in the middle of a character`,
  );
}

/**
 * Formats a record as one line of JSON, without a trailing newline. If `source` is given, the JSON includes the fields
 * `topic` and `partition`. If `valueField` is given, it is written instead of the value and its name.
 */
export function recordToJson(
  record: DecodedRecord,
  source?: TopicPartition,
  valueField?: string,
): string {
  const { offset, timestampMs, key, value, headers } = record;
  let json = startOfJson(offset, timestampMs, source);
  if (key !== null) json += `,${bytesToJson("key", key)}`;
  json += `,${valueField ?? bytesToJson("value", value)}`;
  if (headers.length > 0) json += `,"headers":[${headers.map(headerToJson).join()}]`;
  return `${json}}`;
}

/** Returns the part of a record's JSON that precedes the key. */
export function startOfJson(
  offset: number,
  timestampMs: number,
  source: TopicPartition | undefined,
): string {
  const start = `{"offset":${offset},"timestamp_ms":${timestampMs}`;
  // A topic name cannot contain characters that need escaping in JSON.
  return source === undefined
    ? start
    : `${start},"topic":"${source.topic}","partition":${source.partition}`;
}

function headerToJson({ key, value }: RecordHeader): string {
  return `{"key":${JSON.stringify(key)},${bytesToJson("value", value)}}`;
}

function bytesToJson(name: string, bytes: Uint8Array | null): string {
  if (bytes === null) return `"${name}":null`;
  if (!isUtf8(bytes)) return `"${name}_base64":"${encodeBase64(bytes)}"`;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();
  return `"${name}":${JSON.stringify(text)}`;
}
