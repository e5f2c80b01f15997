import { rejected } from "../errors.ts";
import { describeType, describeValue } from "../input/describe-value.ts";
import type { RecordInput } from "../field-types.ts";
import type { ProducerRecord } from "./append.ts";
import { isBytes } from "./batch-write.ts";
import type { RecordHeader } from "./batch.ts";

/**
 * A UTF-8 encoder. It is a parameter so that callers on Node can use `Buffer.from`, which is faster than `TextEncoder`
 * but does not exist in browsers.
 */
type Utf8 = (text: string) => Uint8Array;

/**
 * Encodes the record's strings as UTF-8, and its headers as a list. Returns the same object if nothing
 * changes. Throws `INVALID_ARGUMENT`.
 */
export function encodeTexts(record: ProducerRecord, utf8: Utf8): RecordInput {
  checkRecordShape(record);
  const { value, key, timestampMs } = record;
  const headers = headerList(record.headers);
  const hasText =
    isText(value, "value") ||
    (key !== undefined && isText(key, "key")) ||
    headers?.some((header) => isText(header.value, header));
  if (hasText !== true && headers === record.headers) return record as RecordInput;
  return {
    value: toBytes(value, "value", utf8),
    key: key === undefined ? undefined : toBytes(key, "key", utf8),
    headers: headers?.map((header) => ({
      key: header.key,
      value: toBytes(header.value, header, utf8),
    })),
    timestampMs,
  };
}

/** Identifies a record field in an error message. A header is identified by its key. */
type FieldName = "key" | "value" | { readonly key: string };

function describeField(name: FieldName): string {
  return `a record's ${typeof name === "string" ? name : `header ${describeValue(name.key)}`}`;
}

function isText(field: string | Uint8Array | null, name: FieldName): field is string {
  if (typeof field === "string") return true;
  if (isBytes(field)) return false;
  const message = `${describeField(name)} must be a string, a Uint8Array or null, not ${kindOf(field, name)}`;
  throw rejected(message);
}

/** For an error message: describes the type of an invalid record field, and suggests how to convert it. */
function kindOf(field: unknown, name: FieldName): string {
  if (typeof field !== "object") return describeType(field);
  // `instanceof` fails for objects of another realm, as in Jest.
  const tag = Object.prototype.toString.call(field);
  if (tag === "[object Promise]") return "a Promise: await it";
  if (tag.endsWith("ArrayBuffer]")) return "an ArrayBuffer: pass new Uint8Array(buffer)";
  if (ArrayBuffer.isView(field)) {
    return `a ${field.constructor.name}: pass new Uint8Array(view.buffer, view.byteOffset, view.byteLength)`;
  }
  if (tag !== "[object Object]" && !Array.isArray(field)) {
    return `${describeType(field)}: convert it to a string or bytes`;
  }
  const typed = name === "value" ? ", or use the Node client's topic.typed()" : "";
  return `${describeType(field)}: convert it with JSON.stringify()${typed}`;
}

/** UTF-8 cannot encode an unpaired surrogate: it would be stored as U+FFFD. */
const LONE_SURROGATE = /\p{Surrogate}/u;

function toBytes(
  field: string | Uint8Array | null,
  name: FieldName,
  utf8: Utf8,
): Uint8Array | null {
  if (!isText(field, name)) return field;
  const bytes = utf8(field);
  if (bytes.length === field.length || !LONE_SURROGATE.test(field)) return bytes;
  const message = `${describeField(name)} has an unpaired surrogate: the text was cut in the middle of a character`;
  throw rejected(message);
}

/** Throws `INVALID_ARGUMENT` unless the argument can be a record. JavaScript callers can pass anything. */
export function checkRecordShape(record: unknown): void {
  const isArray = Array.isArray(record);
  if (typeof record === "object" && record !== null && !isArray && !ArrayBuffer.isView(record)) {
    return;
  }
  const hint = isArray ? ": pass one record per call" : "";
  throw rejected(`a record must be an object like { value }, not ${describeType(record)}${hint}`);
}

export function headerList(headers: unknown): RecordInput<string | Uint8Array>["headers"] {
  if (headers === undefined) return undefined;
  if (Array.isArray(headers) && headers.every(isHeader)) return headers as RecordHeader[];
  // Accept only plain objects. `Object.entries` returns nothing for a `Map` or a fetch `Headers` object, so their
  // headers would be silently lost.
  if (Object.prototype.toString.call(headers) !== "[object Object]") {
    throw rejected(
      'a record\'s headers must be an array of { key, value } with string keys, or a plain object like { kind: "a" }',
    );
  }
  return Object.entries(headers as Record<string, Uint8Array | undefined>).flatMap(
    ([key, value]) => (value === undefined ? [] : [{ key, value }]),
  );
}

function isHeader(header: unknown): boolean {
  return typeof (header as Partial<RecordHeader> | null | undefined)?.key === "string";
}
