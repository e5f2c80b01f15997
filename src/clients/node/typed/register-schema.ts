import {
  checkTopicName,
  headerList,
  invalid,
  type ProducerRecord,
  ProglogError,
  registryJson,
  type SchemaVersion,
  versionsPath,
} from "#base";
import { CONTROL_METHODS } from "#api/codecs";
import type { Calls } from "../calls.ts";
import { type Codec, json } from "./codec.ts";
import type { InputOf, OutputOf, StandardJsonSchema } from "./standard-schema.ts";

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
  // The objects of these libraries are open, and the strict rules allow no new property in such an object.
  const body = JSON.stringify({
    schemaType: "JSON",
    schema: jsonSchemaOf(schema),
    compatibilityPolicy: "LENIENT",
  });
  const { encodeRequest, decodeResponse } = CONTROL_METHODS.CallSchemaRegistry;
  const request = encodeRequest({ method: "POST", path: versionsPath(`${topic}-value`), body });
  // It is retried like a read, because a repeated registration finds its version.
  const answer = await calls.reading(signal, (timeoutMs) =>
    calls.connection.unary("CallSchemaRegistry", request, decodeResponse, { signal, timeoutMs }),
  );
  const { id, version, guid } = registryJson(answer) as Required<SchemaVersion>;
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
