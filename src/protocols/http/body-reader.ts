/** Reads a JSON request according to its protobuf message definition. Null is treated as a missing field. */
import {
  asObject,
  asWholeNumber,
  bytesOf,
  decodeBase64,
  describe,
  fieldOf,
  rejectUnknownFields,
  wordOf,
} from "#api/codecs";
import type { JsonObject, ListLimit, ListLimits } from "#api/codecs";
import { assert, invalid } from "#base";
import type { ProglogError } from "#base";
import { highestOf, jsonFieldsOf, setWithoutValue } from "#api/methods";
import type { Field, Messages, Plain, ValueOf } from "#api/methods";

const BODY = "the body";

/**
 * The location of an object in the request body, such as `results[2]`. Error messages start with this path. It is
 * undefined for admin methods, whose error messages have no such prefix.
 */
type Path = string | undefined;

/** Reads a field's value, or one item of a list field. `path` is the location of that value. */
type FieldReader<Value> = (json: unknown, path: string, reader: BodyReader) => Value;

export interface BodyRules {
  /** Functions that replace the default parsing of a field, for example to read a record. Keyed by `Message.field`. */
  readonly readers?: { readonly [Key in keyof ValueOf]?: FieldReader<ValueOf[Key]> };
  readonly limits?: ListLimits;
}

/**
 * Converts the JSON body of one request to a request message. All methods throw `INVALID_ARGUMENT` for invalid input.
 */
export class BodyReader {
  readonly #readers: Readonly<Record<string, FieldReader<unknown> | undefined>>;
  readonly #limits: ListLimits;
  /** The number of list items read so far, for each limit with `isTotal`. */
  readonly #totals = new Map<ListLimit, number>();

  constructor({ readers = {}, limits = {} }: BodyRules) {
    this.#readers = readers;
    this.#limits = limits;
  }

  /** Reads a whole body. `others` supplies the fields that do not come from the JSON. */
  body<Name extends keyof Messages>(
    message: Name,
    json: unknown,
    others: Partial<Messages[Name]>,
  ): Messages[Name] {
    return Object.assign(this.object(jsonFieldsOf(message), json, BODY), others) as Messages[Name];
  }

  /** Reads an object, and rejects unknown fields. `name` is used in errors about the object itself. */
  object(fields: readonly Field[], json: unknown, path: Path, name: string = path ?? BODY): Plain {
    const given = asObject(json, name);
    rejectUnknownFields(given, jsonNamesOf(fields), name);
    return this.fields(fields, given, path);
  }

  fields(fields: readonly Field[], given: JsonObject, path?: string): Plain {
    const result: Record<string, unknown> = {};
    for (const field of fields) {
      const value = this.#field(field, given, path);
      // 0 means absent unless the field is optional. This matches gRPC, which cannot distinguish the two.
      const isAbsent = value === undefined || (value === 0 && field.isOptional !== true);
      if (isAbsent) setWithoutValue(result, field);
      else result[field.name] = value;
    }
    return result;
  }

  #field(field: Field, given: JsonObject, path: Path): unknown {
    const { json, type, absent } = field;
    let value = type === "bytes" ? bytesIn(given, json) : fieldOf(given, json);
    if (value === undefined || value === null || value === field.wordForAbsent) {
      const defaultsToEmpty = type === "message" && absent === undefined && field.isList !== true;
      if (defaultsToEmpty) value = {};
      else if (field.isRequired !== true) return undefined;
      // The field is required but missing, so the type check below will throw. If the object has a `path`, replace null
      // with undefined, so that the error message calls a null field "absent" too.
      else if (path !== undefined) value = undefined;
    }
    if (field.isList !== true) return this.#value(field, value, path, "");
    if (!Array.isArray(value)) throw mustBe(path, json, "a list", value);
    const limit = this.#limits[field.key];
    if (limit !== undefined) {
      const count = value.length + (this.#totals.get(limit) ?? 0);
      if (count > limit.max) throw limit.error();
      if (limit.isTotal === true) this.#totals.set(limit, count);
    }
    return value.map((item, at) => this.#value(field, item, path, `[${at}]`));
  }

  /** `path` locates the object that contains the field. `item` is a list index such as `[2]`, or empty. */
  #value(field: Field, value: unknown, path: Path, item: string): unknown {
    const { json, type } = field;
    const hasRule = field.isConverted === true || type === "message" || type === "newRecord";
    const read = hasRule ? this.#readers[field.key] : undefined;
    if (read !== undefined || type === "message") {
      const own = path === undefined || path === BODY ? json + item : `${path}.${json}${item}`;
      if (read !== undefined) return read(value, own, this);
      const fields = jsonFieldsOf(field.message);
      if (path === undefined) return this.object(fields, value, undefined, `"${json}"`);
      return this.object(fields, value, own);
    }
    if (type === "string") return textOf(value, json, path) || (field.fallback ?? "");
    if (type === "uint32" || type === "uint64") {
      if (field.isDelay === true && typeof value === "number" && value < 0) return 0;
      // If the field has a minimum, leave its range check to the validation that is shared with gRPC. `asWholeNumber`
      // would report the wrong range, because its error message always says "from 0".
      const max = field.min === undefined ? field.max : undefined;
      return asWholeNumber(value, json, max ?? highestOf(field), path);
    }
    if (type === "enum") {
      const { words = [] } = field;
      if (path === undefined || words.includes(value as string)) return wordOf(value, field);
      throw mustBe(path, json, `one of ${words.join(", ")}`, value);
    }
    if (type === "double") {
      if (typeof value === "number") return value;
      throw mustBe(path, json, "a number", value);
    }
    if (type === "bytes") return bytesOf(value, field);
    assert(type === "bool", `the route has a reader for ${field.key}`);
    return flagOf(value, json);
  }
}

const knownNames = new WeakMap<readonly Field[], ReadonlySet<string>>();

/** Returns the JSON property names that are valid for `fields`, including `<name>_base64` for each `bytes` field. */
export function jsonNamesOf(fields: readonly Field[]): ReadonlySet<string> {
  let names = knownNames.get(fields);
  if (names === undefined) {
    names = new Set(
      fields.flatMap(({ json, type }) => (type === "bytes" ? [json, `${json}_base64`] : json)),
    );
    knownNames.set(fields, names);
  }
  return names;
}

/** Reads a `bytes` field. The body must supply it either as text in `<name>`, or as base64 in `<name>_base64`. */
function bytesIn(given: JsonObject, name: string): unknown {
  const other = `${name}_base64`;
  const [text, base64] = [name, other].map((each) => fieldOf(given, each) ?? undefined);
  if ((text === undefined) === (base64 === undefined)) {
    throw invalid(`the body must contain either "${name}" or "${other}"`);
  }
  return text === undefined
    ? decodeBase64(textOf(base64, other), `"${other}"`)
    : textOf(text, name);
}

function textOf(value: unknown, name: string, path?: string): string {
  if (typeof value === "string") return value;
  // As in the clients. Parsing may have rounded any other number, which would merge different ids.
  if (name === "job_id" && Number.isSafeInteger(value)) return String(value);
  throw mustBe(path, name, "a string", value);
}

export function flagOf(value: unknown, name: string): boolean {
  if (typeof value === "boolean") return value;
  throw mustBe(undefined, name, "true or false", value);
}

function mustBe(path: Path, name: string, expected: string, value: unknown): ProglogError {
  const where = path === undefined ? "" : `${path}: `;
  return invalid(`${where}"${name}" must be ${expected}, not ${describe(value)}`);
}
