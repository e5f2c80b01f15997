import { checkTopicName, headerList, invalid, type ProducerRecord, ProglogError } from "#base";
import type { Calls } from "../calls.ts";
import { type Codec, json } from "./codec.ts";
import { versionFor } from "./find-version.ts";
import type { InputOf, OutputOf, StandardJsonSchema } from "./standard-schema.ts";
import { textsOfZodVersions } from "./zod-versions.ts";

/** A codec whose records name a version of the subject `<topic>-value`. */
export interface RegisteredSchema<Input, Output = Input> extends Codec<Input, Output> {
  readonly id: number;
  readonly version: number;
}

const SCHEMA_HEADER = "__value_schema_id";
/** Confluent's other way to name a schema: a zero, with which no JSON begins, and the id. */
const PREFIX_BYTES = 5;

const headerValues = new WeakMap<object, Uint8Array>();

export async function registerSchema<Schema extends StandardJsonSchema>(
  calls: Calls,
  topic: string,
  schema: Schema,
  signal: AbortSignal | undefined,
): Promise<RegisteredSchema<InputOf<Schema>, OutputOf<Schema>>> {
  checkTopicName(topic);
  const texts = [jsonSchemaOf(schema), ...textsOfZodVersions(schema)] as const;
  const { id, version, guid } = await versionFor(calls, `${topic}-value`, texts, signal);
  const plain = json(schema);
  const codec: RegisteredSchema<InputOf<Schema>, OutputOf<Schema>> = {
    id,
    version,
    encode: (value) => plain.encode(value),
    decode: (bytes) => plain.decode(bytes[0] === 0 ? bytes.subarray(PREFIX_BYTES) : bytes),
  };
  headerValues.set(codec, Buffer.from(`01${guid.replaceAll("-", "")}`, "hex"));
  return codec;
}

/** The headers of a record of this codec. Those that were copied from another record may name another schema. */
export function headersOf(
  codec: object,
  given: ProducerRecord["headers"],
): ProducerRecord["headers"] {
  const value = headerValues.get(codec);
  if (value === undefined) return given;
  return [
    ...(headerList(given) ?? []).filter(({ key }) => key !== SCHEMA_HEADER),
    { key: SCHEMA_HEADER, value },
  ];
}

/** It describes the input, because values are stored as they are passed. All of Confluent's clients know draft 7. */
function jsonSchemaOf(schema: StandardJsonSchema): string {
  const standard = (
    schema as { "~standard"?: Partial<StandardJsonSchema["~standard"]> } | undefined
  )?.["~standard"];
  if (standard?.jsonSchema === undefined) {
    throw invalid(
      "registerSchema() needs a schema that implements Standard JSON Schema, as those of zod and ArkType do. For Valibot, pass toStandardJsonSchema(schema) of @valibot/to-json-schema",
    );
  }
  try {
    return JSON.stringify(standard.jsonSchema.input({ target: "draft-07" }));
  } catch (cause) {
    const message = `JSON Schema cannot express this schema: ${ProglogError.from(cause).message}`;
    throw new ProglogError("INVALID_ARGUMENT", message, { cause });
  }
}
