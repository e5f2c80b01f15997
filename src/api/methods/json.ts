/**
 * Encodes messages as JSON and decodes JSON responses, following their shapes. Requests come from untrusted clients, so
 * the server reads them with `protocols/http/body-reader.ts`.
 */
import { ProglogError } from "#base";
import { toBase64 } from "./base64.ts";
import type { Messages, ValueOf } from "./gen/types.ts";
import { fieldsOf, setWithoutValue } from "./messages.ts";
import type { Field, Plain } from "./shape.ts";

/** Custom encoders, keyed by `Field.key`. Each returns the JSON text of a value or a list item. */
export type JsonWriters = { readonly [Key in keyof ValueOf]?: (value: ValueOf[Key]) => string };

/** Custom decoders, keyed by `Field.key`: the inverse of `JsonWriters`. */
export type JsonReaders = {
  readonly [Key in keyof ValueOf]?: (json: unknown) => ValueOf[Key];
};

type Hooks<Hook> = Readonly<Record<string, Hook | undefined>>;

const inJson = new Map<string | undefined, readonly Field[]>();

/** The fields of a message that appear in its JSON form. */
export function jsonFieldsOf(message: string | undefined): readonly Field[] {
  let fields = inJson.get(message);
  if (fields === undefined) {
    fields = fieldsOf(message).filter(({ isNotInJson }) => isNotInJson !== true);
    inJson.set(message, fields);
  }
  return fields;
}

/** Builds the JSON text directly, so that records are not copied into intermediate objects. */
export function toJson<Name extends keyof Messages>(
  message: Name,
  value: { readonly [Key in keyof Messages[Name]]?: Messages[Name][Key] | undefined },
  writers: JsonWriters = {},
): string {
  return `{${membersToJson(message, value, writers)}}`;
}

interface Member {
  readonly field: Field;
  /**
   * The JSON text that precedes the field's value, such as `"lease":`. All but an object's first field use
   * `labelWithComma`.
   */
  readonly label: string;
  readonly labelWithComma: string;
}

const members = new Map<string | undefined, readonly Member[]>();

/**
 * Returns a message's fields with their JSON prefixes, such as `"lease":`. The result is cached, because rebuilding
 * these strings would slow down a response with a thousand leases.
 */
function membersOf(message: string | undefined): readonly Member[] {
  let known = members.get(message);
  if (known === undefined) {
    known = jsonFieldsOf(message).map((field) => {
      const label = `"${field.json}":`;
      return { field, label, labelWithComma: `,${label}` };
    });
    members.set(message, known);
  }
  return known;
}

/** The JSON of an object without its braces. */
export function membersToJson(message: string | undefined, value: object, writers: object): string {
  let text = "";
  for (const { field, label, labelWithComma } of membersOf(message)) {
    let inner = (value as Plain)[field.name];
    if (field.isNullInJson === true) inner ??= null;
    if (inner === undefined) continue;
    const items = field.isList === true && Array.isArray(inner) ? inner : undefined;
    if (field.isSparse === true && (inner === false || items?.length === 0)) continue;
    if (field.type === "bytes" && inner instanceof Uint8Array) {
      text += (text === "" ? "" : ",") + bytesToJson(field.json, inner);
      continue;
    }
    text += text === "" ? label : labelWithComma;
    text += items ? listToJson(field, items, writers) : valueToJson(field, inner, writers);
  }
  return text;
}

/** Encodes bytes as in records: valid UTF-8 as a string in `name`, anything else as base64 in `name_base64`. */
function bytesToJson(name: string, bytes: Uint8Array): string {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return `"${name}":${JSON.stringify(text)}`;
  } catch {
    return `"${name}_base64":"${toBase64(bytes)}"`;
  }
}

/** Uses concatenation, because `join` would copy each item's text once per enclosing list. */
function listToJson(field: Field, items: readonly unknown[], writers: object): string {
  let text = "";
  for (const item of items) text += (text === "" ? "" : ",") + valueToJson(field, item, writers);
  return `[${text}]`;
}

function valueToJson(field: Field, value: unknown, writers: object): string {
  // Most values are plain numbers or strings, so they skip the lookup of a custom writer.
  if (field.isConverted !== true) {
    if (Number.isFinite(value)) return String(value);
    if (typeof value === "string") return JSON.stringify(value);
  }
  const write = (writers as Hooks<(value: unknown) => string>)[field.key];
  if (write !== undefined) return write(value);
  if (field.type !== "message" || field.isConverted === true || value === null) {
    return JSON.stringify(value);
  }
  return `{${membersToJson(field.message, value as object, writers)}}`;
}

/**
 * Decodes a JSON response, skipping unknown fields and those marked `isNotInJson`. As in protobuf, a missing number,
 * string or boolean defaults to zero, empty or false.
 *
 * Throws `INTERNAL` if a value has the wrong type, or if a list, an object or a required field is missing. If you add a
 * list or an object to a released response, mark it `absent` or `isSparse`. Otherwise responses from the previous
 * release fail to decode.
 */
export function fromJson<Name extends keyof Messages>(
  message: Name,
  json: unknown,
  readers: JsonReaders = {},
): Messages[Name] {
  return objectFromJson(message, json, readers) as Messages[Name];
}

function objectFromJson(message: string | undefined, json: unknown, readers: object): object {
  if (typeof json !== "object" || json === null) throw unreadable();
  const result: Record<string, unknown> = {};
  for (const field of jsonFieldsOf(message)) {
    const { name, isList = false } = field;
    const inner = (json as Plain)[field.json] ?? undefined;
    if (inner === undefined) {
      const isScalar = !isList && typeOf(field) !== "object" && field.isRequired !== true;
      if (!isScalar && isAlwaysSent(field)) throw unreadable();
      setWithoutValue(result, field);
    } else if (!isList) {
      result[name] = valueFromJson(field, inner, readers);
    } else if (!Array.isArray(inner)) {
      throw unreadable();
    } else {
      result[name] = inner.map((item) => valueFromJson(field, item, readers));
    }
  }
  return result;
}

function valueFromJson(field: Field, json: unknown, readers: object): unknown {
  const read = (readers as Hooks<(json: unknown) => unknown>)[field.key];
  if (read !== undefined) return read(json);
  if (field.type === "message") return objectFromJson(field.message, json, readers);
  if (typeof json !== typeOf(field)) throw unreadable();
  return field.words?.includes(json as string) === false ? (field.fallback ?? json) : json;
}

/** Whether the JSON of a response always has the field. */
export function isAlwaysSent({ absent, isSparse, isNullInJson }: Field): boolean {
  return isNullInJson ?? ((absent === undefined || absent === "null") && isSparse !== true);
}

function typeOf({ type }: Field): string {
  if (type === "string" || type === "enum") return "string";
  if (type === "bool") return "boolean";
  return type === "map" || type === "message" || type === "record" ? "object" : "number";
}

export function unreadable(cause?: unknown): ProglogError {
  return new ProglogError("INTERNAL", "the server's response cannot be decoded", { cause });
}
