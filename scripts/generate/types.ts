/** Writes the TypeScript types of shapes. */
import type { DescField } from "@bufbuild/protobuf";
import type { FieldType } from "../../src/api/methods/shape.ts";
import { TYPE_NAMES, UNWRAPPED } from "./exceptions.ts";
import { commentOf } from "./shapes.ts";
import type { Comments, Shape, ShapeField } from "./shapes.ts";

const TYPES: Readonly<Record<Exclude<FieldType, "enum" | "message" | "oneof">, string>> = {
  bool: "boolean",
  bytes: "Uint8Array",
  double: "number",
  int64: "number",
  map: "Readonly<Record<string, string>>",
  newRecord: "RecordInput",
  record: "LeasedRecord",
  string: "string",
  uint32: "number",
  uint64: "number",
};

export function doc(comment: string | undefined, indent = ""): string {
  return comment === undefined ? "" : `${indent}/** ${comment} */\n`;
}

/** The name under which `#base` exports the type of a message or an enum, if it does. */
export function exportedName(name: string, isControl: boolean): string | undefined {
  return TYPE_NAMES[name] ?? (isControl ? name : undefined);
}

/** The declarations of the shapes and of their enums that have an `exportedName`. */
export function exportedTypes(shapes: readonly Shape[], comments: Comments): string[] {
  const enums = new Map<string, string>();
  const messages: string[] = [];
  for (const shape of shapes) {
    for (const field of shape.fields) {
      const { name = "" } = (field.member as DescField).enum ?? {};
      const exported = exportedName(name, shape.isControl);
      if (name === "" || exported === undefined) continue;
      enums.set(name, `${doc(comments.get(name))}export type ${exported} = ${unionOf(field)};\n`);
    }
    const name = exportedName(shape.name, shape.isControl);
    if (name === undefined) continue;
    const body = bodyOf(shape, comments);
    const type = body.startsWith("{") ? `interface ${name} ${body}` : `type ${name} = ${body};`;
    messages.push(`${doc(comments.get(shape.name))}export ${type}\n`);
  }
  return [...enums.values(), ...messages];
}

export function bodyOf(shape: Shape, comments: Comments, indent = ""): string {
  if (UNWRAPPED.includes(shape.name)) return valueTypeOf(shape.fields[0] as ShapeField, true);
  // `ControlRequest` gives each request of an operator the field `log`.
  const fields = shape.fields.filter(({ name }) => name !== "log" || !shape.isControl);
  const lines = fields.map((field) => {
    const comment = doc(commentOf(field, comments), `${indent}  `);
    return `${comment}${indent}  readonly ${declarationOf(field, shape)};\n`;
  });
  return lines.length === 0 ? "object" : `{\n${lines.join("")}${indent}}`;
}

function declarationOf(field: ShapeField, { name: owner, isRequest, isControl }: Shape): string {
  const { name, absent } = field;
  const one = valueTypeOf(field, isControl);
  const value = field.isList === true ? `readonly ${one.includes("|") ? `(${one})` : one}[]` : one;
  if (field.isRequired === true || field.isRequiredInType === true) return `${name}: ${value}`;
  // Callers write such requests themselves, and must be able to leave out what they do not need.
  const isWritten = isRequest && (isControl || (absent !== undefined && owner in TYPE_NAMES));
  if (isWritten || field.mayBeLeftOut === true) return `${name}?: ${value} | undefined`;
  if (absent === "omitted") return `${name}?: ${value}`;
  return absent === undefined ? `${name}: ${value}` : `${name}: ${value} | ${absent}`;
}

/** The type that programs get for a value of the field, or for an item of its list. */
export function valueTypeOf(field: ShapeField, isControl: boolean): string {
  if (field.convertedTo !== undefined) return field.convertedTo;
  // In a request, a text stands for its bytes.
  if (field.type === "bytes" && isControl && field.key.includes("Request.")) {
    return "Uint8Array | string";
  }
  if (field.type !== "enum") return wireTypeOf(field, isControl);
  const name = (field.member as DescField).enum?.name;
  return (name && exportedName(name, isControl)) ?? unionOf(field);
}

/** The type that a conversion of the field gets from protobuf. */
export function wireTypeOf(field: ShapeField, isControl: boolean): string {
  const { type, message = "", members = [] } = field;
  if (type === "enum") return "number";
  if (type === "message") return exportedName(message, isControl) ?? `Messages["${message}"]`;
  if (type !== "oneof") return TYPES[type];
  const cases = members.map((member) => {
    const one = wireTypeOf(member, isControl);
    const value = member.isList === true ? `readonly ${one}[]` : one;
    return `{ readonly case: "${member.name}"; readonly value: ${value} }`;
  });
  return cases.join(" | ");
}

function unionOf({ words = [] }: ShapeField): string {
  return words.map((word) => `"${word}"`).join(" | ");
}
