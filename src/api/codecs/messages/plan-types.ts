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
  /**
   * If true, the limit applies to the combined length of all lists in a message that use this `ListLimit` object.
   * Otherwise it applies to each list separately.
   */
  readonly isTotal?: boolean;
}

/** Keyed by `Field.key`. */
export type ListLimits = Readonly<Record<string, ListLimit | undefined>>;

export interface CodecRules {
  /** The conversions for all fields marked `isConverted`, including the fields of embedded messages. */
  readonly conversions?: { readonly [Key in keyof WireOf]?: ConversionOf<Key> };
  readonly limits?: ListLimits;
  /**
   * If true, the decoder follows the same rules as the hand-written codecs for records and batches:
   *
   * - Invalid UTF-8 is replaced by U+FFFD instead of causing an error.
   * - A number above 2^53−1 is rejected as soon as it is read.
   * - If the same member of a `oneof` occurs twice, the second value replaces the first instead of being merged.
   *
   * These rules apply only to `Work`, `Schedule` and `ConsumeTopic`. The generated decoders always
   * apply them, and are therefore used only if this option is set.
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
  /**
   * The decoder and encoder generated for this message type, if any. They are used instead of looping over `fields`.
   */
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
