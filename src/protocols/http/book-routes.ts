/**
 * `POST /` and `GET /`: one record, as in the first chapter of Travis Jeffery's "Distributed
 * Services with Go". The record is the JSON form of the message `Record` in
 * `proto/log/v1/log.proto`: bytes are base64, and names may be in camel case.
 */
import {
  asObject,
  asWholeNumber,
  decodeBase64,
  describe,
  encodeBase64,
  fieldOf,
  parseJson,
  readHeaderKey,
  rejectUnknownFields,
} from "#api/codecs";
import type { JsonObject } from "#api/codecs";
import {
  DEFAULT_TOPIC,
  invalid,
  type RecordCursor,
  type RecordHeader,
  type RecordInput,
} from "#base";
import { readRecord, tailsOf } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { JSON_TYPE, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";

const BODY_FIELDS: ReadonlySet<string> = new Set(["record"]);
/**
 * The accepted record fields. The log assigns `offset`, `term` and `type` itself, but they are listed because the
 * clients from "Distributed Services with Go" send them.
 */
const RECORD_FIELDS: ReadonlySet<string> = new Set([
  "value",
  "key",
  "headers",
  "timestamp_ms",
  "timestampMs",
  "offset",
  "term",
  "type",
]);
const HEADER_FIELDS: ReadonlySet<string> = new Set(["key", "value"]);

/**
 * Appends one record: `{"record":{"value":"…"}}` → `{"offset":0}`. Any content type is accepted.
 */
export async function produceOne(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  readQuery(exchange.search, []);
  const body = await exchange.readBody("RECORD_TOO_LARGE");
  await exchange.admitAppend(body.length);
  exchange.produced(DEFAULT_TOPIC, body.length);
  const record = readBookRecord(parseJson(body, context.limits.jsonDepthMax));
  exchange.proposed = true;
  const { signal, origin, call } = exchange;
  const { baseOffset } = await context.topics.append(record, { signal, origin, span: call.span });
  exchange.respond(200, JSON_TYPE, `{"offset":${baseOffset}}\n`);
}

/** `{"offset":0}`, or `?offset=0` → `{"record":{"value":"…","offset":0}}`. */
export async function consumeOne(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const inQuery = readQuery(exchange.search, ["offset"]).get("offset");
  const body = await exchange.readBody("RECORD_TOO_LARGE");
  if (inQuery !== undefined && body.length > 0) {
    throw invalid("the offset is set in both the query and the body: remove one");
  }
  if (inQuery === undefined && body.length === 0) {
    throw invalid('the offset is missing: send the body {"offset":0}, or request /?offset=0');
  }
  const offset = asWholeNumber(
    inQuery ??
      fieldOf(asObject(parseJson(body, context.limits.jsonDepthMax), "the body"), "offset"),
    "offset",
  );
  await exchange.admitRead();
  const { span } = exchange.call;
  const json = await readRecord(
    await tailsOf(context.tails, { log: "" }, undefined, () => exchange.signal),
    offset,
    () => exchange.signal,
    encodeBookRecord,
    { sender: exchange.sender, span },
  );
  exchange.throwIfRevoked();
  exchange.consumed(DEFAULT_TOPIC, json.length);
  exchange.respond(200, JSON_TYPE, json);
}

function readBookRecord(json: unknown): RecordInput {
  const body = asObject(json, "the body");
  const record = asObject(fieldOf(body, "record"), '"record"');
  rejectUnknownFields(body, BODY_FIELDS, "the body");
  rejectUnknownFields(record, RECORD_FIELDS, '"record"');
  // Accept `{}` as a record with an empty value. If the record has any field, require `value`: its absence probably
  // means that the client misspelled it.
  if (Object.keys(record).length === 0) return { value: new Uint8Array() };
  const value = readBytes(record, "value", "");
  if (value === undefined) {
    throw invalid('"value" is missing: it must be the record\'s bytes as base64');
  }
  const timestamp = fieldOf(record, "timestamp_ms") ?? fieldOf(record, "timestampMs");
  return {
    value,
    key: readBytes(record, "key", ""),
    headers: readHeaders(fieldOf(record, "headers")),
    timestampMs: timestamp === undefined ? undefined : asWholeNumber(timestamp, "timestamp_ms"),
  };
}

/** Undefined if the field is absent. */
function readBytes(object: JsonObject, name: string, path: string): Uint8Array | null | undefined {
  const text = fieldOf(object, name);
  if (text === undefined || text === null) return text;
  if (typeof text === "string") return decodeBase64(text, `${path}"${name}"`);
  throw invalid(`${path}"${name}" must be a base64 string, not ${describe(text)}`);
}

function readHeaders(value: unknown): RecordHeader[] | undefined {
  if (value === undefined || value === null) return undefined;
  if (!Array.isArray(value)) throw invalid(`"headers" must be an array, not ${describe(value)}`);
  return value.map((entry: unknown, index) => {
    const path = `headers[${index}]`;
    const header = asObject(entry, path);
    rejectUnknownFields(header, HEADER_FIELDS, path);
    const bytes = readBytes(header, "value", `${path}: `);
    return {
      key: readHeaderKey(header, path),
      value: bytes === undefined ? new Uint8Array() : bytes,
    };
  });
}

function encodeBookRecord(cursor: RecordCursor): string {
  const key = cursor.key();
  const headers = cursor.headerCount === 0 ? undefined : cursor.headers();
  const record = {
    value: encodeBytes(cursor.value()),
    offset: cursor.offset,
    // JSON omits undefined fields.
    key: key === null ? undefined : encodeBytes(key),
    headers: headers?.map((each) => ({ key: each.key, value: encodeBytes(each.value) })),
  };
  return `${JSON.stringify({ record })}\n`;
}

function encodeBytes(bytes: Uint8Array | null): string | null {
  return bytes === null ? null : encodeBase64(bytes);
}
