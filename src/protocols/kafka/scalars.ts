/** Codecs for scalar values. */
import type { Scalar } from "./fields.ts";
import type { Records, WireReader, WireWriter } from "./wire.ts";

/** The array elements that have been decoded since the last yield. */
export interface DecodeStep {
  elements: number;
}

export interface Codec<Value = unknown> {
  /** The size of the smallest value in bytes. */
  readonly bytesMin: number;
  read(reader: WireReader): Value;
  write(writer: WireWriter, value: Value): void;
  /** Like `read`, for a value that may be large: yields whenever `step` is used up. */
  readInSteps?(reader: WireReader, step: DecodeStep): Generator<void, Value>;
  /** Whether the value has a long array, so that `write` would take too long. */
  isLong?(value: Value): boolean;
  /** Like `write`, for a value that may be large: yields between steps, so that other work can run. */
  writeInSteps?(writer: WireWriter, value: Value): Generator<void, void>;
}

export const EMPTY_VALUES: Readonly<Record<Scalar, unknown>> = {
  int8: 0,
  int16: 0,
  uint16: 0,
  int32: 0,
  int64: 0,
  float64: 0,
  boolean: false,
  uuid: "00000000-0000-0000-0000-000000000000",
  string: "",
  bytes: new Uint8Array(),
  records: new Uint8Array(),
};

/** Values whose format is the same in all versions. */
type FixedScalar = Exclude<Scalar, "string" | "bytes" | "records">;

const FIXED: Readonly<Record<FixedScalar, Codec>> = {
  int8: codec(
    1,
    (reader) => reader.int8(),
    (writer, value) => writer.int8(value),
  ),
  int16: codec(
    2,
    (reader) => reader.int16(),
    (writer, value) => writer.int16(value),
  ),
  uint16: codec(
    2,
    (reader) => reader.int16() & 0xffff,
    (writer, value) => writer.int16((value << 16) >> 16),
  ),
  int32: codec(
    4,
    (reader) => reader.int32(),
    (writer, value) => writer.int32(value),
  ),
  int64: codec(
    8,
    (reader) => reader.int64(),
    (writer, value) => writer.int64(value),
  ),
  float64: codec(
    8,
    (reader) => reader.float64(),
    (writer, value) => writer.float64(value),
  ),
  boolean: codec(
    1,
    (reader) => reader.boolean(),
    (writer, value) => writer.boolean(value),
  ),
  uuid: codec(
    16,
    (reader) => reader.uuid(),
    (writer, value) => writer.uuid(value),
  ),
};

function codec<Value>(
  bytesMin: number,
  read: (reader: WireReader) => Value,
  write: (writer: WireWriter, value: Value) => void,
): Codec<Value> {
  return { bytesMin, read, write };
}

/**
 * Returns the codec for a scalar type. If the field is not nullable in this message version, the codec writes null as
 * an empty value. Handlers can therefore use null without checking the version.
 */
export function scalarCodec(type: Scalar, compact: boolean, nullable: boolean): Codec {
  if (type === "string") return stringCodec(compact, nullable);
  if (type === "bytes" || type === "records") return bytesCodec(compact, nullable);
  return FIXED[type];
}

function stringCodec(compact: boolean, nullable: boolean): Codec<string | null> {
  return codec(
    compact ? 1 : 2,
    (reader) => (nullable ? reader.nullableString(compact) : reader.string(compact)),
    (writer, value) => writer.string(nullable ? value : (value ?? ""), compact),
  );
}

function bytesCodec(compact: boolean, nullable: boolean): Codec<Records | null> {
  return codec<Records | null>(
    compact ? 1 : 4,
    (reader) => (nullable ? reader.nullableBytes(compact) : reader.bytes(compact)),
    (writer, value) => writer.bytes(nullable ? value : (value ?? []), compact),
  );
}
