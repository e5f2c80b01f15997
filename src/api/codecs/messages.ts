/**
 * Encodes and decodes infrequent messages with the generated code. That has bigints for 64-bit
 * fields; the values of these functions have numbers.
 */
import type { DescField, DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { invalid, ProglogError } from "#base";
import type { Plain } from "#api/methods";
import { create, fromBinary, ScalarType, toBinary } from "./schemas.ts";

type WithNumbers<T> = T extends bigint
  ? number
  : T extends Uint8Array | string | number | boolean | undefined
    ? T
    : { [K in keyof T as Exclude<K, "$typeName" | "$unknown">]: FieldWithNumbers<T[K]> };

type FieldWithNumbers<T> = [T] extends [undefined]
  ? T
  : T extends (infer Item)[]
    ? WithNumbers<Item>[]
    : WithNumbers<NonNullable<T>>;

type Optional<T> = T extends Uint8Array | string | number | boolean | undefined
  ? T
  : { readonly [K in keyof T]?: Optional<T[K]> | undefined };

/** A field that can be absent has no property then. */
export type Decoded<T extends DescMessage> = WithNumbers<MessageShape<T>>;

/** Any field can be left out. Properties that are no fields of the message are ignored. */
export type Encodable<T extends DescMessage> = Optional<Decoded<T>>;

export function encode<T extends DescMessage>(schema: T, message: Encodable<T>): Buffer {
  const fields = converted(schema, message as Plain, (value) => BigInt(value));
  const bytes = toBinary(schema, create(schema, fields as MessageInitShape<T>));
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Throws `INVALID_ARGUMENT`, also for a number that is not a safe integer. */
export function decode<T extends DescMessage>(schema: T, bytes: Uint8Array): Decoded<T> {
  let message: Plain;
  try {
    message = fromBinary(schema, bytes, { readUnknownFields: false });
  } catch (cause) {
    throw new ProglogError("INVALID_ARGUMENT", "malformed message", { cause });
  }
  return converted(schema, message, safe) as Decoded<T>;
}

function safe(value: bigint | number, name: string): number {
  const number = Number(value);
  if (Number.isSafeInteger(number)) return number;
  throw invalid(`${name} is not a safe integer: ${value}`);
}

type Convert = (value: bigint | number, name: string) => bigint | number;

/** A copy of the message's fields, in which each 64-bit number is converted. */
function converted(schema: DescMessage, message: Plain, convert: Convert): Plain {
  const result: Record<string, unknown> = {};
  for (const member of schema.members) {
    const { localName } = member;
    const value = message[localName];
    if (value === undefined || value === null) continue;
    if (member.kind === "oneof") {
      const chosen = value as Plain;
      const field = member.fields.find((each) => each.localName === chosen.case);
      result[localName] = { ...chosen, value: field && valueOf(field, chosen.value, convert) };
    } else if (member.fieldKind === "list") {
      result[localName] = (value as unknown[]).map((each) => valueOf(member, each, convert));
    } else result[localName] = valueOf(member, value, convert);
  }
  return result;
}

/** Maps are not converted: they all have texts. */
function valueOf({ message, scalar, name }: DescField, value: unknown, convert: Convert): unknown {
  if (message !== undefined) return converted(message, value as Plain, convert);
  const isLong = scalar === ScalarType.UINT64 || scalar === ScalarType.INT64;
  return isLong ? convert(value as bigint | number, name) : value;
}
