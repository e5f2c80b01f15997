import { invalid } from "#base";
import {
  type InputOf,
  issuesOf,
  type OutputOf,
  type StandardSchema,
  type Validation,
} from "./standard-schema.ts";

/**
 * Converts values of a type to the bytes of a record and back. Both functions may throw or reject
 * for an invalid value. `decode` must accept everything that `encode` returns.
 */
export interface Codec<Input, Output = Input> {
  encode(value: Input): Uint8Array | Promise<Uint8Array>;
  decode(bytes: Uint8Array): Output | Promise<Output>;
}

/** A value that JSON can represent. */
export type JsonValue =
  string | number | boolean | null | readonly JsonValue[] | { readonly [name: string]: JsonValue };

/** Bytes, unchanged. */
export const bytes: Codec<Uint8Array> = { encode: (value) => value, decode: (value) => value };

/** Text as UTF-8. Decoding throws for bytes that are not valid UTF-8. */
export const text: Codec<string> = {
  encode: (value) => {
    // TextEncoder would encode null as "null".
    if (typeof value === "string") return new TextEncoder().encode(value);
    throw invalid(`a text must be a string, not ${String(value)}`);
  },
  decode: (value) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(value),
};

/** JSON without validation. */
export function json(): Codec<JsonValue>;
/** JSON with a TypeScript type: `json<Order>()`. Values are not checked when they are read. */
export function json<Value>(): Codec<Value>;
/**
 * JSON that is validated with a schema of any library that implements Standard Schema (Zod,
 * Valibot, ArkType). Values are validated before they are sent and after they are read. The value
 * is stored as you pass it; transformations of the schema apply when it is read.
 */
export function json<Schema extends StandardSchema>(
  schema: Schema,
): Codec<InputOf<Schema>, OutputOf<Schema>>;
export function json(schema?: StandardSchema): Codec<unknown> {
  if (schema === undefined) return { encode: stringify, decode: parse };
  const validate = (value: unknown): Validation<unknown> | Promise<Validation<unknown>> =>
    schema["~standard"].validate(value);
  return {
    encode: (value) =>
      after(validate(value), (validation) => {
        valueOf(validation);
        return stringify(value);
      }),
    decode: (read) => after(validate(parse(read)), valueOf),
  };
}

/** Whether the codec is JSON without a schema. */
export function acceptsAnyValue(codec: Codec<never, unknown>): boolean {
  return codec.encode === stringify;
}

/** Synchronous if the value is no promise: most schemas are synchronous. */
function after<T, R>(value: T | Promise<T>, then: (value: T) => R): R | Promise<R> {
  return value instanceof Promise ? value.then(then) : then(value);
}

function valueOf(validation: Validation<unknown>): unknown {
  if (validation.issues === undefined) return validation.value;
  throw invalid(issuesOf(validation.issues));
}

function stringify(value: unknown): Uint8Array {
  const written = JSON.stringify(value) as string | undefined;
  if (written !== undefined) return Buffer.from(written);
  throw invalid(`JSON cannot represent a value of type ${typeof value}`);
}

function parse(read: Uint8Array): JsonValue {
  return JSON.parse(text.decode(read) as string) as JsonValue;
}
