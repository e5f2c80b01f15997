/** The plan that drives a message's encoder and decoder: its shape, combined with the rules of its codec. */
import { assert, invalid } from "#base";
import type { ProglogError } from "#base";
import { fieldsOf } from "#api/methods";
import type { Field, Plain, WireOf } from "#api/methods";
import { describe } from "../json.ts";
import * as baseLimits from "../../../base/limits.ts";
import { DECODERS, ENCODERS } from "./gen/compiled.ts";
import type { CodecRules, Conversion, MessagePlan, PlannedField } from "./plan-types.ts";

export function planOf(message: string, rules: CodecRules): MessagePlan {
  // Cache the plans by message name. Otherwise a message type that contains itself would cause infinite recursion.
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
  // The members of a `oneof` stay unconverted, because the `oneof` has its own conversion.
  if (isMember) return undefined;
  if (field.type === "enum") return WORD;
  return field.type === "bytes" ? { fromWire: bytesOf, toWire: bytesOf } : undefined;
}

/** An enum is a number in protobuf, and a string such as "key" (its *word*) in the application. */
const WORD: Conversion<number> = {
  fromWire: (number, field) => wordAt(number, field) ?? field.fallback ?? wordOf(number, field),
  toWire: numberOfWord,
};

/** Returns the string for an enum number, or undefined if the field's enum has no string for it. */
export function wordAt(number: number, { words, hasZeroWord }: Field): string | undefined {
  return words?.[hasZeroWord === true ? number : number - 1];
}

export function numberOfWord(word: unknown, field: Field): number {
  const position = field.words?.indexOf(word as string) ?? -1;
  if (position < 0) throw unknownWord(word, field);
  return field.hasZeroWord === true ? position : position + 1;
}

/** Throws `INVALID_ARGUMENT` unless the value is one of the strings of the field's enum. */
export function wordOf(value: unknown, field: Field): string {
  if (field.words?.includes(value as string) === true) return value as string;
  throw unknownWord(value, field);
}

function unknownWord(value: unknown, field: Field): ProglogError {
  const { words = [] } = field;
  const choices = `${words.slice(0, -1).join(", ")} or ${words.at(-1) ?? ""}`;
  return wrongField(field, choices, describe(value));
}

/**
 * Validates the value of a bytes field, converting a string to UTF-8. Such fields carry part of a record, so a value
 * above the record size limit is rejected.
 */
export function bytesOf(value: unknown, field: Field): Uint8Array {
  const bytes = typeof value === "string" ? Buffer.from(value) : value;
  if (!ArrayBuffer.isView(bytes)) throw wrongField(field, "a string or bytes", describe(value));
  if (bytes.byteLength <= baseLimits.recordBytesMax) return bytes as Uint8Array;
  const text = `"${field.json}" is ${bytes.byteLength} bytes, but the record size limit is ${baseLimits.recordBytesMax} bytes`;
  throw invalid(text);
}

export function tooDeep(): ProglogError {
  return invalid("malformed message: the nesting is too deep");
}

export function missingField({ json }: Field): ProglogError {
  return invalid(`"${json}" is missing, but this method requires it`);
}

export function wrongField({ json }: Field, wanted: string, given: string): ProglogError {
  return invalid(`"${json}" must be ${wanted}, not ${given}`);
}
