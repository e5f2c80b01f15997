/** Generates JSON Schemas for the protobuf messages from their field definitions and their `.proto` comments. */
import { isAlwaysSent, jsonFieldsOf } from "#api/methods";
import type { Field } from "#api/methods";
import { COMMENTS } from "./gen/comments.ts";
import { ref, TEXT, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

/**
 * Integer fields that were released with the OpenAPI type `number`. They keep it, so that the types in generated
 * clients do not change.
 */
const RELEASED_AS_NUMBER: readonly string[] = [
  "Archive.lag_ms",
  "MemberStatus.behind_entries",
  "TopicTotals.size_bytes",
];

/** Maps a protobuf message to its OpenAPI schema name. These messages are referenced with `$ref` instead of inlined. */
const REFERRED: Readonly<Record<string, string>> = {
  Bound: "SearchBound",
  DurationCounts: "DurationCounts",
  HeldBack: "HeldBack",
  Server: "Server",
  Topic: "Topic",
};

/** Where a value appears. In a request body, numbers can also be decimal strings. */
type Usage = "query" | "body" | "answer";

/**
 * Additions to the generated JSON Schema of each property, keyed by property name. They cover details that the field
 * definitions cannot express. A refinement with `type`, `$ref` or `oneOf` replaces the generated schema instead, and
 * only the generated description is kept.
 */
type Refinements = Readonly<Record<string, Json>>;

export function bodyOf(
  message: string,
  refined: Refinements = {},
  fields: readonly Field[] = jsonFieldsOf(message),
): Json {
  const properties = propertiesOf(fields, "body", refined);
  const required = fields.filter(({ isRequired, type }) => isRequired === true && type !== "bytes");
  return {
    type: "object",
    description: COMMENTS[message],
    required: required.length === 0 ? undefined : required.map(({ json }) => json),
    properties,
    additionalProperties: false,
  };
}

export function responseSchemaOf(message: string, refined: Refinements = {}, echo?: string): Json {
  const fields = jsonFieldsOf(message);
  const required = fields.filter((field) => isAlwaysSent(field) && field.type !== "bytes");
  const echoed =
    echo === undefined ? {} : { [echo]: { description: "The name in the request.", ...TEXT } };
  return {
    type: "object",
    description: COMMENTS[message],
    required: [...Object.keys(echoed), ...required.map(({ json }) => json)],
    properties: { ...echoed, ...propertiesOf(fields, "answer", refined) },
  };
}

function propertiesOf(
  fields: readonly Field[],
  usage: Usage,
  refined: Refinements,
): Record<string, Json> {
  const entries = fields.map((field): [string, Json] => {
    const own = refined[field.json] ?? {};
    const isReplaced = "type" in own || "$ref" in own || "oneOf" in own;
    const derived = isReplaced ? {} : schemaOf(field, usage);
    const description = COMMENTS[field.key];
    return [field.json, { ...derived, ...(description && { description }), ...own }];
  });
  for (const { json } of fields.filter(({ type }) => type === "bytes")) {
    const description = `As base64, instead of \`${json}\`.`;
    entries.push([`${json}_base64`, { description, ...TEXT }]);
  }
  return Object.fromEntries(entries);
}

function schemaOf(field: Field, usage: Usage): Json {
  const wrapper = REFERRED[field.wrapper ?? ""];
  if (wrapper !== undefined) return ref(wrapper);
  const one = RELEASED_AS_NUMBER.includes(field.key) ? { type: "number" } : valueOf(field, usage);
  const value = field.isList === true ? { type: "array", items: one } : one;
  const others = [
    ...(field.absent === "null" || field.isNullInJson === true ? [{ type: "null" }] : []),
    ...(field.wordForAbsent === undefined ? [] : [{ const: field.wordForAbsent }]),
  ];
  return others.length === 0 ? value : { oneOf: [value, ...others] };
}

/** The schema of a field's value, or of an item of its list. */
export function valueOf(field: Field, usage: Usage): Json {
  const { type, words, message = "", min = 0, max } = field;
  const range = max === undefined ? undefined : { minimum: min, maximum: max };
  switch (type) {
    case "bool":
      return field.isSparse === true ? { const: true } : { type: "boolean" };
    case "bytes":
    case "string":
      return TEXT;
    case "double":
      return { type: "number", ...range };
    case "int64":
      return { type: "integer" };
    case "uint32":
    case "uint64":
      // A delay can be negative. If it has no range, only its description says so.
      if (field.isDelay === true && max !== undefined) return { type: "integer", maximum: max };
      return usage === "body" && range === undefined ? ref("WholeNumber") : { ...WHOLE, ...range };
    case "enum":
      return { enum: words };
    case "map":
      return { type: "object", additionalProperties: TEXT };
    case "message":
      return message in REFERRED ? ref(REFERRED[message] ?? "") : responseSchemaOf(message);
    case "newRecord":
      return ref("NewRecord");
    case "record":
      return ref("Record");
    case "oneof":
      return { oneOf: [WHOLE, TEXT] };
  }
}
