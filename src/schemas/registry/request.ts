/** Reads the parts of a request. Unknown parameters and fields are ignored, because newer clients add some. */
import { parseBoundedJson, ProglogError } from "#base";
import type { SchemaFormats, SchemaType } from "#schemas/formats";
import { invalidSchema, registryError } from "./errors.ts";
import * as limits from "./limits.ts";
import type { SubjectAccess } from "./permissions.ts";
import { POLICIES } from "./rows.ts";
import type { Config, Reference } from "./rows.ts";
import type { RegistryStore, Writer } from "./store.ts";
import { LATEST } from "./table.ts";

/** One request, with what its handler needs. */
export interface Call extends Writer {
  readonly store: RegistryStore;
  readonly formats: SchemaFormats;
  readonly access: SubjectAccess;
  readonly query: URLSearchParams;
  readonly body: string;
}

export type Fields = Readonly<Record<string, unknown>>;

/** A schema as a client has sent it. */
export interface GivenSchema {
  readonly type: SchemaType;
  readonly text: string;
  readonly references: readonly Reference[];
  readonly metadata: object | undefined;
}

export const SCHEMA_TYPES: readonly SchemaType[] = ["JSON", "PROTOBUF", "AVRO"];

/** Reads a boolean query parameter. Case is ignored, because the Python client sends `True`. */
export function flag({ query }: Call, name: string): boolean {
  return query.get(name)?.toLowerCase() === "true";
}

/** The part of a list that `offset` and `limit` select. A negative limit means no limit. */
export function paged<Item>({ query }: Call, items: readonly Item[]): Item[] {
  const offset = Number(query.get("offset") || 0);
  const limit = Number(query.get("limit") || -1);
  if (!Number.isInteger(offset) || !Number.isInteger(limit) || offset < 0) {
    throw registryError(
      "malformed",
      "offset must be a non-negative integer, and limit must be an integer",
    );
  }
  return items.slice(offset, limit < 0 ? undefined : offset + limit);
}

export function checkSubjectName(name: string): void {
  if (name.length <= limits.subjectCharsMax && !/[\p{Cc}\p{Cs}]/u.test(name)) return;
  const message = `Invalid subject: the name must not exceed ${limits.subjectCharsMax} characters or contain control characters`;
  throw registryError("invalidSubject", message);
}

export function versionNumber(text: string): number {
  if (text === "latest" || text === "-1") return LATEST;
  if (/^\d+$/.test(text) && isId(Number(text))) return Number(text);
  const message = `The specified version '${text.slice(0, 100)}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string "latest"`;
  throw registryError("invalidVersion", message);
}

function isId(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value > 0 && value <= limits.idMax;
}

function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * Parses the body and returns the values that `read` extracts from it. The parsed body can be twenty times larger than
 * its text, so a handler must not keep it while it waits.
 */
export function readBody<T>({ body }: Call, read: (fields: Fields) => T): T {
  let fields: unknown;
  try {
    fields = parseBoundedJson(body);
  } catch (caught) {
    if (caught instanceof ProglogError) throw registryError("invalidRequest", caught.message);
    throw registryError("malformed", "The body is not valid JSON");
  }
  if (isObject(fields)) return read(fields);
  throw registryError("invalidRequest", "The body must be a JSON object");
}

/** Returns the entry of `values` that matches `given`, ignoring case, or undefined if the field is absent. */
export function choice<Value extends string>(
  given: unknown,
  values: readonly Value[],
  kind: Parameters<typeof registryError>[0],
  what: string,
): Value | undefined {
  if (given === undefined || given === null || given === "") return undefined;
  const value = values.find((each) => typeof given === "string" && each === given.toUpperCase());
  if (value !== undefined) return value;
  throw registryError(kind, `Invalid ${what}. Valid values are ${values.join(", ")}`);
}

export function givenPolicy(fields: Fields): Config["compatibilityPolicy"] {
  return choice(fields["compatibilityPolicy"], POLICIES, "invalidLevel", "compatibility policy");
}

/** An id or a version. Clients send 0 or −1 for none. */
export function givenNumber(fields: Fields, name: "id" | "maxId" | "version"): number | undefined {
  const value = fields[name] ?? 0;
  if (value === 0 || value === -1) return undefined;
  if (isId(value)) return value;
  throw registryError("invalidRequest", `"${name}" must be an integer from 1 to ${limits.idMax}`);
}

/**
 * Throws if the request sets any of the unsupported fields in `names`. Ignoring them would mislead the client: for
 * example, it might assume that its encryption rule is in effect.
 */
export function rejectUnsupported(fields: Fields, names: readonly string[]): void {
  const isEmpty = (value: unknown): boolean =>
    !value || (typeof value === "object" && Object.keys(value).length === 0);
  for (const name of names) {
    const value = fields[name];
    if (isObject(value) ? Object.values(value).every(isEmpty) : isEmpty(value)) continue;
    throw registryError("invalidRequest", `This registry does not support "${name}"`);
  }
}

export function givenSchema(fields: Fields): GivenSchema {
  const { schema: text, schemaType, references, metadata } = fields;
  if (typeof text !== "string" || text === "") {
    throw invalidSchema('the field "schema" must be a non-empty string that contains the schema');
  }
  rejectUnsupported(fields, ["ruleSet"]);
  const type = choice(schemaType, SCHEMA_TYPES, "invalidSchema", "schema type") ?? "AVRO";
  return {
    type,
    text,
    references: referencesOf(references ?? []),
    metadata: metadataOf(metadata ?? {}),
  };
}

function referencesOf(list: unknown): Reference[] {
  if (!Array.isArray(list) || list.length > limits.referencesMax) {
    throw invalidSchema(
      `"references" must be an array of at most ${limits.referencesMax} references`,
    );
  }
  return list.map((each: unknown) => {
    const { name, subject, version } = isObject(each) ? each : ({} as Fields);
    const isVersion = isId(version) || version === LATEST;
    if (typeof name === "string" && typeof subject === "string" && isVersion) {
      return { name, subject, version };
    }
    throw invalidSchema('each reference must have a "name", a "subject" and a numeric "version"');
  });
}

/**
 * Validates a schema's metadata, sorts it, and drops its empty parts. Metadata is included in the schema's hash, so
 * equivalent metadata must always have the same form.
 */
function metadataOf(given: unknown): object | undefined {
  const isText = (value: unknown): boolean => typeof value === "string";
  const isTexts = (value: unknown): value is string[] =>
    Array.isArray(value) && value.every(isText);
  const invalid = (): never => {
    throw invalidSchema(
      '"metadata" must be an object in which "properties" maps names to strings, "tags" maps paths to lists of strings, and "sensitive" is a list of strings',
    );
  };
  const sorted = (part: unknown, isValid: (value: unknown) => boolean): object =>
    isObject(part) && Object.values(part).every(isValid)
      ? Object.fromEntries(Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1)))
      : invalid();
  const fields = isObject(given) ? given : invalid();
  const sensitive = fields["sensitive"] ?? [];
  const parts = Object.entries({
    tags: sorted(fields["tags"] ?? {}, isTexts),
    properties: sorted(fields["properties"] ?? {}, isText),
    sensitive: isTexts(sensitive) ? sensitive.toSorted() : invalid(),
  }).filter(([, part]) => Object.keys(part).length > 0);
  return parts.length === 0 ? undefined : Object.fromEntries(parts);
}
