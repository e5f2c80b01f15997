/**
 * Prints a descriptor as canonical `.proto` text. Message definitions are never reordered, because a record identifies
 * its message type by that type's position in the file.
 */
import { ScalarType } from "@bufbuild/protobuf";
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { toText } from "@bufbuild/protobuf/txtpb";
import * as pb from "@bufbuild/protobuf/wkt";
import {
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from "@bufbuild/protobuf/wkt";
import type { ProtoSchema } from "./link.ts";
import { escapeBytes, FIELD_NUMBER_MAX, jsonNameOf, scalarOf } from "./parse.ts";

type Field = pb.FieldDescriptorProto;
type Lines = readonly string[];

/** A type name must not be shortened to start with one of these words, because a parser would read it as a keyword. */
const KEYWORD =
  /^(message|enum|extend|extensions|reserved|oneof|option|optional|repeated|required|group|stream)\b/;

export function printProtobuf(
  { file: { proto: file }, registry, names }: ProtoSchema,
  isSorted: boolean,
): string {
  const top = file.package && `.${file.package}`;
  const byNumber = <Item extends { number: number }>(items: Item[]): Item[] =>
    isSorted ? items.toSorted((a, b) => a.number - b.number) : items;

  /** The shortest name that resolves to the type. A type from another package keeps its full package name. */
  function nameOf(full: string, scope: string, kinds?: ["extension"]): string {
    const parts = full.split(".").slice(1);
    const isNear = registry.get(full.slice(1))?.file.proto.package === file.package;
    const endings = parts.map((_, at) => parts.slice(isNear ? -at - 1 : 0).join("."));
    return (
      endings.find(
        (name) => names.find(name, scope, kinds) === full && !KEYWORD.test(name) && !scalarOf(name),
      ) ?? full
    );
  }

  function optionsOf(type: DescMessage, options: Message | undefined, scope: string): Lines {
    const text = options === undefined ? "" : toText(type, options, { registry });
    // Split the text into individual options. An option can span several lines, and each continuation line starts with
    // a space or a closing brace.
    return [...text.matchAll(/(\S+): ([^\n]*(?:\n[ }][^\n]*)*)/g)].map(
      ([, key = "", value = ""]) => {
        const name = key.startsWith("[")
          ? `(${nameOf(`.${key.slice(1, -1)}`, scope, ["extension"])})`
          : key;
        return `${name} = ${value.replace(/\n */g, " ")}`;
      },
    );
  }

  const optionLines: typeof optionsOf = (...given) =>
    optionsOf(...given).map((option) => `option ${option};`);

  function fieldLine(field: Field, scope: string, entry?: pb.DescriptorProto): string {
    const typeOf = ({ type, typeName }: Field): string =>
      typeName === "" ? String(ScalarType[type as number]).toLowerCase() : nameOf(typeName, scope);
    const { name, jsonName, defaultValue: value } = field;
    const options = [...optionsOf(pb.FieldOptionsSchema, field.options, scope)];
    if (jsonName !== "" && jsonName !== jsonNameOf(name)) {
      options.unshift(`json_name = ${quote(jsonName)}`);
    }
    if (Object.hasOwn(field, "defaultValue")) {
      options.unshift(
        `default = ${field.type === Type.STRING ? quote(value) : field.type === Type.BYTES ? `"${value}"` : value}`,
      );
    }
    const hasLabel =
      field.label !== Label.OPTIONAL ||
      (file.syntax === "proto3" ? field.proto3Optional : oneofOf(field) < 0);
    const label = hasLabel ? `${Label[field.label].toLowerCase()} ` : "";
    const type = entry ? `map<${entry.field.map(typeOf).join(", ")}>` : label + typeOf(field);
    return `${type} ${name} = ${field.number}${brackets(options)};`;
  }

  function messageLines(message: pb.DescriptorProto, outer: string): Lines {
    const scope = `${outer}.${message.name}`;
    const nested = [...message.nestedType];
    const lines = [
      ...optionLines(pb.MessageOptionsSchema, message.options, scope),
      ...reservedLines(message, FIELD_NUMBER_MAX, 1),
      ...message.extensionRange.map(
        (range) => `extensions ${rangeText(range, FIELD_NUMBER_MAX, 1)};`,
      ),
    ];
    // Do not sort the fields if the message has both map fields and nested messages. Each map field implicitly defines
    // a nested message type. Moving the field could therefore shift the indexes by which records identify the other
    // types.
    const isMixed = new Set(nested.map((type) => type.options?.mapEntry === true)).size > 1;
    const fields = isMixed ? message.field : byNumber(message.field);
    for (const field of fields) {
      const oneof = message.oneofDecl[oneofOf(field)];
      if (oneof !== undefined) {
        const members = fields.filter((each) => oneofOf(each) === field.oneofIndex);
        if (members[0] !== field) continue;
        const options = optionLines(pb.OneofOptionsSchema, oneof.options, scope);
        lines.push(
          ...block(
            `oneof ${oneof.name}`,
            options,
            members.map((each) => fieldLine(each, scope)),
          ),
        );
        continue;
      }
      const at = nested.findIndex(
        ({ name, options }) =>
          options?.mapEntry === true &&
          field.typeName === `${scope}.${name}` &&
          name === `${jsonNameOf(`_${field.name}`)}Entry`,
      );
      const before = at < 0 ? [] : isMixed ? nested.splice(0, at + 1) : nested.splice(at, 1);
      const entry = before.pop();
      lines.push(
        ...before.flatMap((type) => messageLines(type, scope)),
        fieldLine(field, scope, entry),
      );
    }
    return block(
      `message ${message.name}`,
      paragraphs(lines, definitionLines(message, nested, scope)),
    );
  }

  function enumLines(type: pb.EnumDescriptorProto, scope: string): Lines {
    // The first value is the default, so it must stay first.
    const values = [...type.value.slice(0, 1), ...byNumber(type.value.slice(1))].map(
      ({ name, number, options }) =>
        `${name} = ${number}${brackets(optionsOf(pb.EnumValueOptionsSchema, options, scope))};`,
    );
    const options = optionLines(pb.EnumOptionsSchema, type.options, scope);
    return block(`enum ${type.name}`, options, reservedLines(type, 2 ** 31 - 1, 0), values);
  }

  function definitionLines(
    of: pb.FileDescriptorProto | pb.DescriptorProto,
    messages: pb.DescriptorProto[],
    scope: string,
  ): Lines {
    return [
      ...messages.flatMap((message) => messageLines(message, scope)),
      ...of.enumType.flatMap((type) => enumLines(type, scope)),
      ...of.extension.flatMap((field) =>
        block(`extend ${nameOf(field.extendee, scope)}`, [fieldLine(field, scope)]),
      ),
    ];
  }

  function methodLines(method: pb.MethodDescriptorProto): Lines {
    const side = (isStream: boolean, type: string): string =>
      `(${isStream ? "stream " : ""}${nameOf(type, top)})`;
    const input = side(method.clientStreaming, method.inputType);
    const head = `rpc ${method.name}${input} returns ${side(method.serverStreaming, method.outputType)}`;
    const options = optionLines(pb.MethodOptionsSchema, method.options, top);
    return options.length === 0 ? [`${head};`] : block(head, options);
  }

  const imports = file.dependency.map((path, at) => {
    if (file.publicDependency.includes(at)) return `import public ${quote(path)};`;
    if (file.weakDependency.includes(at)) return `import weak ${quote(path)};`;
    return `import ${quote(path)};`;
  });
  const lines = paragraphs(
    [`syntax = "${file.syntax || "proto2"}";`, ...(top === "" ? [] : [`package ${file.package};`])],
    isSorted ? imports.sort() : imports,
    optionLines(pb.FileOptionsSchema, file.options, top),
    definitionLines(file, file.messageType, top),
    file.service.flatMap(({ name, options, method }) =>
      block(
        `service ${name}`,
        optionLines(pb.ServiceOptionsSchema, options, top),
        method.flatMap(methodLines),
      ),
    ),
  );
  return `${lines.join("\n")}\n`;
}

function oneofOf(field: Field): number {
  return Object.hasOwn(field, "oneofIndex") && !field.proto3Optional ? field.oneofIndex : -1;
}

function quote(text: string): string {
  return `"${escapeBytes(Buffer.from(text))}"`;
}

function brackets(options: Lines): string {
  return options.length === 0 ? "" : ` [${options.join(", ")}]`;
}

function block(head: string, ...parts: Lines[]): Lines {
  const lines = parts.flat().map((line) => line && `  ${line}`);
  return lines.length === 0 ? [`${head} {}`] : [`${head} {`, ...lines, "}"];
}

function paragraphs(...parts: Lines[]): Lines {
  return parts.flatMap((lines) => (lines.length === 0 ? [] : ["", ...lines])).slice(1);
}

function rangeText(
  { start, end }: { start: number; end: number },
  max: number,
  past: number,
): string {
  const last = end - past;
  return last === start ? String(start) : `${start} to ${last >= max ? "max" : last}`;
}

function reservedLines(
  type: pb.DescriptorProto | pb.EnumDescriptorProto,
  max: number,
  past: number,
): Lines {
  const lists = [
    type.reservedRange.map((range) => rangeText(range, max, past)),
    type.reservedName.map(quote),
  ];
  return lists.filter((list) => list.length > 0).map((list) => `reserved ${list.join(", ")};`);
}
