/** One codec for all methods of `cluster.v1.Cluster`. It follows the shapes of their messages. */
import type { DescMessage } from "@bufbuild/protobuf";
import { invalid, UINT32_MAX } from "#base";
import type { ProglogError } from "#base";
import { checkedRequest, fieldsOf, mapMethods, SIGNATURES, withoutValue } from "#api/methods";
import type {
  ControlMethodName,
  ControlRequest,
  ControlResponse,
  Field,
  Plain,
} from "#api/methods";
import { describe } from "./json.ts";
import * as baseLimits from "../../base/limits.ts";
import { decode, encode } from "./messages.ts";
import type { Decoded } from "./messages.ts";
import * as wire from "./schemas.ts";

/** All four throw `INVALID_ARGUMENT`. */
export interface MethodCodec<Name extends ControlMethodName> {
  readonly encodeRequest: (request: ControlRequest<Name>) => Buffer;
  readonly decodeRequest: (bytes: Uint8Array) => ControlRequest<Name>;
  readonly encodeResponse: (response: ControlResponse<Name>) => Buffer;
  readonly decodeResponse: (bytes: Uint8Array) => ControlResponse<Name>;
}

type WirePosition = Decoded<typeof wire.ResetGroupRequestSchema>["to"];

/** The values of the enum `GroupPosition` from 1 on. */
const POSITIONS: readonly unknown[] = ["start", "end", "none"];

export const CONTROL_METHODS = mapMethods(codecOf) as {
  readonly [Name in ControlMethodName]: MethodCodec<Name>;
};

function codecOf(name: ControlMethodName): MethodCodec<ControlMethodName> {
  const { request, response, isUnwrapped = false } = SIGNATURES[name];
  const only = isUnwrapped ? fieldsOf(response)[0]?.name : undefined;
  return {
    encodeRequest: (value) => encode(schemaOf(request), toWire(request, value as Plain)),
    decodeRequest: (bytes) =>
      checkedRequest(name, fromWire(request, decode(schemaOf(request), bytes))),
    encodeResponse: (value) =>
      encode(
        schemaOf(response),
        toWire(response, only === undefined ? (value as Plain) : { [only]: value }),
      ),
    decodeResponse: (bytes) => {
      const value = fromWire(response, decode(schemaOf(response), bytes));
      return only === undefined ? value : (value[only] as Plain);
    },
  };
}

function schemaOf(message: string): DescMessage {
  return wire.file_cluster_v1_cluster.messages.find(({ name }) => name === message) as DescMessage;
}

function toWire(message: string | undefined, plain: Plain): Plain {
  const result: Record<string, unknown> = {};
  for (const field of fieldsOf(message)) {
    const value = plain[field.name];
    if (value === undefined || value === null) {
      if (field.isRequired === true) throw missing(field);
    } else if (field.isList === true) {
      result[field.wire] = Array.from(value as unknown[], (each) => valueToWire(field, each));
    } else result[field.wire] = valueToWire(field, value);
  }
  return result;
}

function valueToWire(field: Field, value: unknown): unknown {
  switch (field.type) {
    case "bool":
    case "double":
    case "map":
    case "string":
      return value;
    case "uint32":
      return whole(field, value, UINT32_MAX);
    case "uint64":
      return whole(field, value, Number.MAX_SAFE_INTEGER);
    case "bytes":
      return bytesOf(field, value);
    case "enum":
      return (field.words ?? []).indexOf(wordOf(field, value)) + 1;
    case "message":
      return toWire(field.message, value as Plain);
    case "position":
      return positionToWire(field, value);
    case "severity":
      return value === "critical";
  }
}

function fromWire(message: string | undefined, decoded: Plain): Plain {
  const result: Record<string, unknown> = {};
  for (const field of fieldsOf(message)) {
    const value = decoded[field.wire];
    const isAbsent =
      field.isOptional === true ? isUnset(value) : field.absent !== undefined && isZero(value);
    if (isAbsent && field.isRequired === true) throw missing(field);
    if (isAbsent) Object.assign(result, withoutValue(field));
    else if (field.isList === true) {
      result[field.name] = (value as unknown[]).map((each) => valueFromWire(field, each));
    } else result[field.name] = valueFromWire(field, value);
  }
  return result;
}

function valueFromWire(field: Field, value: unknown): unknown {
  switch (field.type) {
    case "bool":
    case "double":
    case "map":
    case "string":
    case "uint32":
    case "uint64":
      return value;
    case "bytes":
      return bytesOf(field, value);
    case "enum":
      return wordOf(field, field.words?.[(value as number) - 1] ?? field.fallback ?? value);
    case "message":
      return fromWire(field.message, value ?? decode(schemaOf(field.message ?? ""), Buffer.of()));
    case "position":
      return positionFromWire(field, value as WirePosition);
    case "severity":
      return value === true ? "critical" : "warning";
  }
}

/** A `oneof` without a value is an object without a case. */
function isUnset(value: unknown): boolean {
  return (
    value === undefined ||
    (typeof value === "object" && "case" in (value as Plain) && (value as Plain).case === undefined)
  );
}

function isZero(value: unknown): boolean {
  return Array.isArray(value) ? value.length === 0 : !value;
}

/** Programs without types also pass bigints and digits. */
function whole(field: Field, value: unknown, max: number): number {
  const number = field.isMeasured === true ? Math.max(0, Math.floor(Number(value))) : Number(value);
  if (Number.isInteger(number) && number >= 0 && number <= max) return number;
  throw wrong(field, `a whole number from 0 to ${max}`, String(value));
}

/** A text stands for its bytes in UTF-8. Such a field is a part of a record, so it has the same limit. */
export function bytesOf(field: Field, value: unknown): Uint8Array {
  const bytes = typeof value === "string" ? Buffer.from(value) : value;
  if (!ArrayBuffer.isView(bytes)) throw wrong(field, "a text or bytes", describe(value));
  if (bytes.byteLength <= baseLimits.recordBytesMax) return bytes as Uint8Array;
  const text = `"${field.json}" has ${bytes.byteLength} bytes, and a record has at most ${baseLimits.recordBytesMax}`;
  throw invalid(text);
}

/** Throws `INVALID_ARGUMENT` unless the value is a word of the field's enum. */
export function wordOf(field: Field, value: unknown): string {
  const { words = [] } = field;
  const word = words.find((each) => each === value);
  if (word !== undefined) return word;
  throw wrong(field, `${words.slice(0, -1).join(", ")} or ${words.at(-1) ?? ""}`, describe(value));
}

function positionToWire(field: Field, to: unknown): Plain {
  if (POSITIONS.includes(to)) return { case: "position", value: POSITIONS.indexOf(to) + 1 };
  const number = Number(to);
  if (!Number.isSafeInteger(number) || (typeof to === "number" && number < 0)) {
    throw wrong(field, "a position, an offset or a time", String(to));
  }
  // All records are newer than 1970.
  return {
    case: typeof to === "number" ? "offset" : "timestampMs",
    value: Math.max(0, number),
  };
}

function positionFromWire(field: Field, to: WirePosition): unknown {
  if (to.case === "offset") return to.value;
  if (to.case === "timestampMs") return new Date(Math.min(to.value, baseLimits.dateMsMax));
  const position = POSITIONS[(to.value ?? 0) - 1];
  if (position === undefined) throw missing(field);
  return position;
}

function missing({ json }: Field): ProglogError {
  return invalid(`"${json}" is missing, and the method needs it`);
}

function wrong({ json }: Field, wanted: string, given: string): ProglogError {
  return invalid(`"${json}" must be ${wanted}, not ${given}`);
}
