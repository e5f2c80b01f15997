/** The types of codec rules and plans, which `plan.ts` shares with the generated codecs that it imports. */
import type { ElementLimit } from "#base";
import type { Field, Plain, ValueOf, WireOf } from "#api/methods";
import type { ProtoReader } from "../protobuf.ts";

/**
 * Converts a field between its protobuf value and its application value. Both directions may throw `INVALID_ARGUMENT`.
 */
export interface Conversion<Wire = unknown, Value = unknown> {
  /** Returns undefined if the field has no value. */
  fromWire(wire: Wire, field: Field): Value | undefined;
  toWire(value: Value, field: Field): Wire;
  /**
   * Rejects an invalid value even if a later occurrence of the field replaces it. Not supported in messages that have a
   * generated decoder.
   */
  readonly checksEachValue?: boolean;
}

export type ConversionOf<Key extends keyof WireOf> = Conversion<WireOf[Key], ValueOf[Key]>;

/**
 * A limit on the length of a list. The decoder throws as soon as it reaches an excess item, before decoding that item.
 */
export interface ListLimit extends ElementLimit {
  /** The limit applies to the total of all lists in a message that share it, instead of to each list. */
  readonly isTotal?: boolean;
}

/** Keyed by `Field.key`. */
export type ListLimits = Readonly<Record<string, ListLimit | undefined>>;

export interface CodecRules {
  /** A conversion for each converted field in the message, at any depth. */
  readonly conversions?: { readonly [Key in keyof WireOf]?: ConversionOf<Key> };
  readonly limits?: ListLimits;
  /**
   * Decodes like the codecs of records and batches: invalid UTF-8 becomes U+FFFD instead of an error, a number above
   * 2^53−1 is rejected immediately, and a member of a `oneof` replaces even an earlier occurrence of itself. Released
   * versions decode `Work`, `Schedule` and `ConsumeTopic` in this way, and all other calls strictly. The generated
   * decoders are lenient, so only a lenient codec uses them.
   */
  readonly isLenient?: boolean;
}

/**
 * Generated code that decodes a whole message. It reads simple scalars itself, and delegates other fields to
 * `MessageDecoder`.
 */
export type CompiledDecoder = (
  reader: ProtoReader,
  decoder: {
    readField(planned: PlannedField, reader: ProtoReader, earlier: unknown): unknown;
    finish(planned: PlannedField, raw: unknown): unknown;
  },
  fields: readonly PlannedField[],
) => object;

/** Generated code that passes each field of a message to `MessageEncoder`, and returns their total size. */
export type CompiledEncoder = (
  message: Plain,
  encoder: { field(planned: PlannedField, value: unknown): number },
  fields: readonly PlannedField[],
) => number;

export interface MessagePlan {
  /** The fields in the order of the proto file. A decoded object has its properties in the same order. */
  readonly fields: PlannedField[];
  readonly inWireOrder: PlannedField[];
  /** The fields, indexed by field number. A `oneof` is represented by its members. */
  readonly byNumber: (PlannedField | undefined)[];
  readonly isLenient: boolean;
  /** Generated code, which replaces the loops over `fields`. */
  readonly decode: CompiledDecoder | undefined;
  readonly encode: CompiledEncoder | undefined;
}

/** A field of a shape, with precomputed properties so that the codec need not derive them for each value. */
export interface PlannedField {
  readonly field: Field;
  /** The field's type, or `message` for a list in a wrapper message. */
  readonly type: Field["type"];
  readonly isList: boolean;
  /** The list holds numbers, and uses protobuf's packed encoding. */
  readonly isPacked: boolean;
  /** The field's index in `MessagePlan.fields`. A member of a `oneof` has the index of the `oneof`. */
  readonly position: number;
  readonly isMember: boolean;
  /** The field has explicit presence: protobuf distinguishes zero from unset. */
  readonly hasPresence: boolean;
  /** The plan of the embedded message, or of the members of a `oneof`. */
  readonly plan: MessagePlan | undefined;
  readonly conversion: Conversion | undefined;
  readonly limit: ListLimit | undefined;
}
