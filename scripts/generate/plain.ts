/**
 * Derives the plain form of the methods of `cluster.v1.Cluster`: TypeScript types, the shapes that
 * codecs and routes follow, and the comments for the OpenAPI document.
 *
 * - A number is a safe `number`, and an enum is the end of its name in lower case.
 * - A field of a request can be missing, unless its comment begins with "Required".
 * - An `optional` field of an answer is null if it has no value.
 */
import { ScalarType } from "@bufbuild/protobuf";
import type { DescEnum, DescField, DescMessage, DescOneof, DescService } from "@bufbuild/protobuf";
import type { Field } from "../../src/api/methods/shape.ts";
import { ENUM_FALLBACKS, FIELDS, REQUEST_PARTS, TYPE_NAMES, UNWRAPPED } from "./exceptions.ts";

const HEADER =
  "// Generated from proto/cluster/v1/cluster.proto by `npm run generate`. Do not edit.\n";

const SCALARS: Partial<Record<ScalarType, Field["type"]>> = {
  [ScalarType.BOOL]: "bool",
  [ScalarType.BYTES]: "bytes",
  [ScalarType.DOUBLE]: "double",
  [ScalarType.STRING]: "string",
  [ScalarType.UINT32]: "uint32",
  [ScalarType.UINT64]: "uint64",
};

const TYPES: Readonly<Record<Exclude<Field["type"], "enum" | "message">, string>> = {
  bool: "boolean",
  bytes: "Uint8Array | string",
  double: "number",
  map: "Readonly<Record<string, string>>",
  position: 'GroupPosition | "none"',
  severity: '"warning" | "critical"',
  string: "string",
  uint32: "number",
  uint64: "number",
};

type Member = DescField | DescOneof;

/** The generated files by their paths. `source`: the text of the proto file. */
export function plainFiles(service: DescService, source: string): Map<string, string> {
  const comments = commentsIn(source);
  const messages = new Set<DescMessage>();
  const add = (message: DescMessage): void => {
    for (const field of message.fields) if (field.message !== undefined) add(field.message);
    messages.add(message);
  };
  for (const { input, output } of service.methods) [input, output].forEach(add);
  const requests = new Set(service.methods.map(({ input }) => input));

  const doc = (name: string, indent = ""): string =>
    comments.has(name) ? `${indent}/** ${comments.get(name) ?? ""} */\n` : "";
  const allFields = [...messages].flatMap(({ fields }) => fields);
  const enums = new Set(allFields.flatMap((field) => (field.oneof ? [] : (field.enum ?? []))));
  const types = [...enums].map((each) => {
    const words = wordsOf(each).map((word) => `"${word}"`);
    return `${doc(each.name)}export type ${each.name} = ${words.join(" | ")};\n`;
  });
  const shapes: string[] = [];
  for (const message of messages) {
    const isRequest = requests.has(message) || REQUEST_PARTS.includes(message.name);
    const fields = message.members.map((member) => {
      const name = `${message.name}.${member.name}`;
      const field = { ...fieldOf(member, isRequest, comments.get(name)), ...FIELDS[name] };
      const line = `${doc(name, "  ")}  readonly ${declarationOf(member, field, isRequest)};\n`;
      if (comments.has(name))
        comments.set(`${message.name}.${field.json}`, comments.get(name) ?? "");
      return { field, line };
    });
    const rows = fields.map(({ field }) => `    ${JSON.stringify(field)},\n`);
    shapes.push(`  ${message.name}: [\n${rows.join("")}  ],\n`);
    // `ControlRequest` gives each request the field `log`.
    const lines = fields.filter(({ field }) => field.name !== "log").map(({ line }) => line);
    const name = typeNameOf(message);
    const type = UNWRAPPED.includes(message.name)
      ? `type ${name} = ${typeNameOf(message.fields[0]?.message as DescMessage)};`
      : lines.length === 0
        ? `type ${name} = object;`
        : `interface ${name} {\n${lines.join("")}}`;
    types.push(`${doc(message.name)}export ${type}\n`);
  }

  const typesOfMethods = service.methods.map(({ name, input, output }) => {
    const sides = `readonly request: ${typeNameOf(input)}; readonly response: ${typeNameOf(output)}`;
    return `${doc(name, "  ")}  ${name}: { ${sides} };\n`;
  });
  types.push(
    `/** The request and the response of each method. */\nexport interface ControlMethods {\n${typesOfMethods.join("")}}\n`,
  );
  const signatures = service.methods.map(({ name, input, output }) => {
    const isUnwrapped = UNWRAPPED.includes(output.name) || undefined;
    return `  ${name}: ${JSON.stringify({ request: input.name, response: output.name, isUnwrapped })},\n`;
  });
  const texts = [...comments].map(
    (entry) => `  ${entry.map((each) => JSON.stringify(each)).join(": ")},\n`,
  );
  return new Map([
    [
      "src/base/gen/messages.ts",
      [HEADER, 'import type { GroupPosition } from "../topic.ts";\n', ...types].join("\n"),
    ],
    [
      "src/api/methods/gen/shapes.ts",
      [
        HEADER,
        'import type { ControlMethods } from "#base";\nimport type { Field, Signature } from "../shape.ts";\n',
        `export const SIGNATURES: Readonly<Record<keyof ControlMethods, Signature>> = {\n${signatures.join("")}};\n`,
        `export const SHAPES: Readonly<Record<string, readonly Field[]>> = {\n${shapes.join("")}};\n`,
      ].join("\n"),
    ],
    [
      "src/protocols/http/openapi/gen/comments.ts",
      `${HEADER}\nexport const COMMENTS: Readonly<Record<string, string>> = {\n${texts.join("")}};\n`,
    ],
  ]);
}

function fieldOf(member: Member, isRequest: boolean, comment = ""): Field {
  const isOptional = member.kind === "oneof" || member.proto.proto3Optional;
  const names = { name: member.localName, wire: member.localName, json: member.name };
  const presence = {
    ...(isOptional && ({ isOptional, absent: isRequest ? "undefined" : "null" } as const)),
    ...(isRequest && comment.startsWith("Required") && { isRequired: true }),
  };
  // The type of a oneof is one of the exceptions.
  if (member.kind === "oneof") return { ...names, ...presence, type: "position" };
  if (member.fieldKind === "map") return { ...names, type: "map" };
  const field = { ...names, ...presence, ...(member.fieldKind === "list" && { isList: true }) };
  if (member.message !== undefined)
    return { ...field, type: "message", message: member.message.name };
  if (member.enum !== undefined) {
    const fallback = ENUM_FALLBACKS[member.enum.name];
    const words = wordsOf(member.enum);
    return { ...field, type: "enum", words, ...(fallback !== undefined && { fallback }) };
  }
  const type = SCALARS[member.scalar];
  if (type === undefined) throw new Error(`${member.toString()} has a type without a plain form`);
  const isMeasured = !isRequest && type === "uint64" && member.name.endsWith("_ms");
  return { ...field, type, ...(isMeasured && { isMeasured }) };
}

function declarationOf(member: Member, field: Field, isRequest: boolean): string {
  const { name, type, absent } = field;
  const { message, enum: words } = member as DescField;
  const one =
    type === "message" || type === "enum"
      ? typeNameOf((message ?? words) as DescMessage)
      : TYPES[type];
  const value = field.isList === true ? `readonly ${one}[]` : one;
  if (field.isRequired === true) return `${name}: ${value}`;
  if (isRequest) return `${name}?: ${value} | undefined`;
  if (absent === "omitted") return `${name}?: ${value}`;
  return absent === undefined ? `${name}: ${value}` : `${name}: ${value} | ${absent}`;
}

function typeNameOf({ name }: { readonly name: string }): string {
  return TYPE_NAMES[name] ?? name;
}

/** The words for the values from 1 on. */
function wordsOf({ name, values }: DescEnum): string[] {
  if (values.some(({ number }, at) => number !== at))
    throw new Error(`${name} must count from 0 without gaps`);
  return values.slice(1).map(({ localName }) => localName.toLowerCase());
}

/** The comments before methods, messages, enums and fields, by `Name` or `Message.field`. Descriptors lack them. */
function commentsIn(source: string): Map<string, string> {
  const comments = new Map<string, string>();
  let lines: string[] = [];
  let owner = "";
  for (const line of source.split("\n").map((each) => each.trim())) {
    if (line.startsWith("//")) {
      lines.push(line.slice(2).trim());
      continue;
    }
    const declared = /^(?:rpc|message|enum) (\w+)/.exec(line)?.[1];
    const member = /^oneof (\w+)|\b([a-z]\w*) = \d+;/.exec(line);
    owner = declared ?? owner;
    const name = declared ?? (member && `${owner}.${member[1] ?? member[2] ?? ""}`);
    if (name !== null && lines.length > 0) comments.set(name, lines.join(" "));
    lines = [];
  }
  return comments;
}
