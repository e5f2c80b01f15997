/** The plan that drives a message's encoder and decoder: its shape, combined with the rules of its codec. */
import { assert, invalid } from "#base";
import type { ElementLimit, ProglogError } from "#base";
import { fieldsOf } from "#api/methods";
import type { Field, Plain, ValueOf, WireOf } from "#api/methods";
import { describe } from "../json.ts";
import * as baseLimits from "../../../base/limits.ts";
import type { ProtoReader } from "../protobuf.ts";
import { DECODERS, ENCODERS } from "./gen/compiled.ts";

/**
 * Converts a field between its protobuf value and its application value. Both directions may throw `INVALID_ARGUMENT`.
 */
export interface Conversion<Wire = unknown, Value = unknown> {
  /** Undefined means that the field has no value. */
  fromWire(wire: Wire, field: Field): Value | undefined;
  toWire(value: Value, field: Field): Wire;
  /**
   * Rejects an invalid value even if a later occurrence of the field replaces it. Not supported in messages that have a
   * generated decoder.
   */
  readonly checksEachValue?: boolean;
}

export type ConversionOf<Key extends keyof WireOf> = Conversion<WireOf[Key], ValueOf[Key]>;

/** The decoder rejects the first item beyond the limit without reading it. */
export interface ListLimit extends ElementLimit {
  /** The limit applies to the total of all lists in a message that share it, instead of to each list. */
  readonly isTotal?: boolean;
}

/** Keyed by `Field.key`. */
export type ListLimits = Readonly<Record<string, ListLimit | undefined>>;

export interface CodecRules {
  /** One for each converted field in the message, at any depth. */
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

/** Generated code that decodes a whole message. It leaves the fields that are not plain to `MessageDecoder`. */
export type CompiledDecoder = (
  reader: ProtoReader,
  decoder: {
    readField(planned: PlannedField, reader: ProtoReader, earlier: unknown): unknown;
    finish(planned: PlannedField, raw: unknown): unknown;
  },
  fields: readonly PlannedField[],
) => object;

/** Generated code that passes each field of a message to `MessageEncoder`, and returns the size of all. */
export type CompiledEncoder = (
  message: Plain,
  encoder: { field(planned: PlannedField, value: unknown): number },
  fields: readonly PlannedField[],
) => number;

export interface MessagePlan {
  /** In the order of the proto file, which is that of a decoded object's properties. */
  readonly fields: PlannedField[];
  readonly inWireOrder: PlannedField[];
  /** With the members of each `oneof` instead of the `oneof`. */
  readonly byNumber: (PlannedField | undefined)[];
  readonly isLenient: boolean;
  /** Generated code, which replaces the loops over `fields`. */
  readonly decode: CompiledDecoder | undefined;
  readonly encode: CompiledEncoder | undefined;
}

/** A field of a shape, with what the codec would otherwise derive from it for each value. */
export interface PlannedField {
  readonly field: Field;
  /** The field's type, or `message` for a list in a wrapper message. */
  readonly type: Field["type"];
  readonly isList: boolean;
  /** The list holds numbers, and uses protobuf's packed encoding. */
  readonly isPacked: boolean;
  /** Its position in `fields`; for a member of a `oneof`, that of the `oneof`. */
  readonly position: number;
  readonly isMember: boolean;
  /** The field has explicit presence: protobuf distinguishes zero from unset. */
  readonly hasPresence: boolean;
  /** The plan of the embedded message, or of the members of a `oneof`. */
  readonly plan: MessagePlan | undefined;
  readonly conversion: Conversion | undefined;
  readonly limit: ListLimit | undefined;
}

export function planOf(message: string, rules: CodecRules): MessagePlan {
  // A message can contain itself.
  const plans = new Map<string, MessagePlan>();
  const planFor = (name: string, oneofPosition?: number): MessagePlan => {
    const known = plans.get(name);
    if (known !== undefined) return known;
    const isLenient = rules.isLenient === true;
    const plan: MessagePlan = {
      fields: [],
      inWireOrder: [],
      byNumber: [],
      isLenient,
      decode: isLenient ? DECODERS[name] : undefined,
      encode: ENCODERS[name],
    };
    plans.set(name, plan);
    const isMember = oneofPosition !== undefined;
    for (const [position, field] of fieldsOf(name).entries()) {
      const type = field.wrapper === undefined ? field.type : "message";
      const inner = field.wrapper ?? field.message;
      const isEmbedded = inner !== undefined || type === "record" || type === "newRecord";
      const isList = field.isList === true && field.wrapper === undefined;
      const each: PlannedField = {
        field,
        type,
        isList,
        isPacked: isList && !isEmbedded && type !== "string" && type !== "bytes",
        position: oneofPosition ?? position,
        isMember,
        hasPresence: !isList && (isMember || isEmbedded || field.isOptional === true),
        plan: inner === undefined ? inner : planFor(inner, type === "oneof" ? position : undefined),
        conversion: conversionOf(field, isMember, rules),
        limit: rules.limits?.[field.key],
      };
      assert(
        plan.decode === undefined || each.conversion?.checksEachValue !== true,
        "a generated decoder converts only the last value of a field",
      );
      plan.fields.push(each);
      for (const one of (type === "oneof" ? each.plan?.fields : undefined) ?? [each]) {
        plan.byNumber[one.field.number] = one;
      }
    }
    plan.inWireOrder.push(...plan.fields.toSorted((a, b) => a.field.number - b.field.number));
    return plan;
  };
  return planFor(message);
}

function conversionOf(field: Field, isMember: boolean, rules: CodecRules): Conversion | undefined {
  if (field.isConverted === true) {
    const conversion = rules.conversions?.[field.key as keyof WireOf];
    assert(conversion !== undefined, `the codec has a conversion for ${field.key}`);
    return conversion;
  }
  if (field.wrapper !== undefined) {
    const name = fieldsOf(field.wrapper)[0]?.name ?? "";
    return { fromWire: (wire) => (wire as Plain)[name], toWire: (list) => ({ [name]: list }) };
  }
  // The conversion of a `oneof` gets its members as they are.
  if (isMember) return undefined;
  if (field.type === "enum") return WORD;
  return field.type === "bytes" ? { fromWire: bytesOf, toWire: bytesOf } : undefined;
}

/** An enum is a number in protobuf, and a word such as "key" for programs. */
const WORD: Conversion<number> = {
  fromWire: (number, field) => wordAt(number, field) ?? field.fallback ?? wordOf(number, field),
  toWire: numberOfWord,
};

/** The word for a number of the field's enum, if it has one. */
export function wordAt(number: number, { words, hasZeroWord }: Field): string | undefined {
  return words?.[hasZeroWord === true ? number : number - 1];
}

export function numberOfWord(word: unknown, field: Field): number {
  const position = field.words?.indexOf(word as string) ?? -1;
  if (position < 0) throw unknownWord(word, field);
  return field.hasZeroWord === true ? position : position + 1;
}

/** Throws `INVALID_ARGUMENT` unless the value is a word of the field's enum. */
export function wordOf(value: unknown, field: Field): string {
  if (field.words?.includes(value as string) === true) return value as string;
  throw unknownWord(value, field);
}

function unknownWord(value: unknown, field: Field): ProglogError {
  const { words = [] } = field;
  const choices = `${words.slice(0, -1).join(", ")} or ${words.at(-1) ?? ""}`;
  return wrongField(field, choices, describe(value));
}

/** Encodes a string as UTF-8. A bytes field holds part of a record, so the record size limit applies. */
export function bytesOf(value: unknown, field: Field): Uint8Array {
  const bytes = typeof value === "string" ? Buffer.from(value) : value;
  if (!ArrayBuffer.isView(bytes)) throw wrongField(field, "a text or bytes", describe(value));
  if (bytes.byteLength <= baseLimits.recordBytesMax) return bytes as Uint8Array;
  const text = `"${field.json}" has ${bytes.byteLength} bytes, and a record has at most ${baseLimits.recordBytesMax}`;
  throw invalid(text);
}

export function tooDeep(): ProglogError {
  return invalid("malformed message: it is too deep");
}

export function missingField({ json }: Field): ProglogError {
  return invalid(`"${json}" is missing, and the method needs it`);
}

export function wrongField({ json }: Field, wanted: string, given: string): ProglogError {
  return invalid(`"${json}" must be ${wanted}, not ${given}`);
}
