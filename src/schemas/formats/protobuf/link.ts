/** Joins a file with its imports, and checks what the grammar cannot. */
import { create, createFileRegistry, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescFile, FileRegistry } from "@bufbuild/protobuf";
import { mergeFromText } from "@bufbuild/protobuf/txtpb";
import * as pb from "@bufbuild/protobuf/wkt";
import { checkUnique, refuse, within } from "../format.ts";
import type { Schema } from "../format.ts";
import { builtInFile } from "./built-in.ts";
import { Names, scopesOf } from "./names.ts";
import { FIELD_NUMBER_MAX, parseProto } from "./parse.ts";
import type { ParsedFile, WrittenOption } from "./parse.ts";

export interface ProtoSchema {
  readonly file: DescFile;
  readonly registry: FileRegistry;
  readonly names: Names;
}

/** Text has no file name. Confluent's clients expect this one. */
const ROOT_NAME = "default";

export function parseProtobuf(root: Schema): ProtoSchema {
  const linked = new Map<string, ProtoSchema | undefined>();
  const load = (name: string, schema: Schema | undefined): ProtoSchema => {
    if (linked.has(name)) return linked.get(name) ?? refuse(`"${name}" imports itself`);
    linked.set(name, undefined);
    const text =
      schema?.text ??
      builtInFile(name) ??
      refuse(`the import "${name}" is not among the references`);
    const parsed = readFile(text);
    parsed.file.name = name;
    checkUnique("import", parsed.file.dependency);
    const imports = parsed.file.dependency.map((path) =>
      load(path, schema?.references.find((each) => each.name === path)?.schema),
    );
    const result = link(parsed, imports);
    linked.set(name, result);
    return result;
  };
  return load(ROOT_NAME, root);
}

export function serializeProtobuf({ file }: ProtoSchema): string {
  return Buffer.from(toBinary(pb.FileDescriptorProtoSchema, file.proto)).toString("base64");
}

function readFile(text: string): ParsedFile {
  if (text.trim() === "") refuse("it is empty");
  if (!/^[\w+/]+=*$/.test(text)) return parseProto(text);
  let file: pb.FileDescriptorProto;
  try {
    file = fromBinary(pb.FileDescriptorProtoSchema, Buffer.from(text, "base64"));
  } catch {
    refuse("it is neither the text of a .proto file nor a descriptor in base64");
  }
  if (file.syntax === "editions") refuse("editions are not supported; use proto2 or proto3");
  return { file, options: [] };
}

function link({ file, options }: ParsedFile, imports: readonly ProtoSchema[]): ProtoSchema {
  // Each file comes after its imports.
  const files = new Map(
    imports.flatMap(({ registry }) =>
      [...registry.files].map(({ proto }) => [proto.name, proto] as const),
    ),
  );
  const visible = new Set(imports.map((each) => each.file.proto));
  for (const { dependency, publicDependency } of visible) {
    for (const at of publicDependency)
      visible.add(files.get(dependency[at] as string) as typeof file);
  }
  const names = new Names([...visible, file]);
  const top = file.package && `.${file.package}`;
  for (const [scope, of] of scopesOf(file)) {
    for (const field of [...of.extension, ...("field" in of ? of.field : [])]) {
      try {
        linkField(field, scope, names);
      } catch (caught) {
        throw within(`${scope}.${field.name}`.slice(1), caught);
      }
    }
  }
  for (const method of file.service.flatMap((service) => service.method)) {
    method.inputType = names.resolve(method.inputType, top, ["message"]);
    method.outputType = names.resolve(method.outputType, top, ["message"]);
  }
  // Standard options shape the types, and custom options need the types.
  const isCustom = (option: WrittenOption): boolean =>
    option.names.some((name) => name.startsWith("("));
  for (const option of options) if (!isCustom(option)) setOption(option, top, names);
  for (const [, of] of scopesOf(file)) {
    if ("field" in of) checkMembers(of, of.field, [...of.reservedRange, ...of.extensionRange], 1);
    for (const type of of.enumType) {
      const first = type.value[0] ?? refuse(`the enum "${type.name}" has no values`);
      if (file.syntax === "proto3" && first.number !== 0)
        refuse(`the enum "${type.name}" must begin with 0`);
      checkMembers(type, type.value, type.reservedRange, 0);
    }
  }
  const registry = createFileRegistry(
    create(pb.FileDescriptorSetSchema, { file: [...files.values(), file] }),
  );
  for (const option of options) if (isCustom(option)) setOption(option, top, names, registry);
  return { file: registry.getFile(file.name) as DescFile, registry, names };
}

function linkField(field: pb.FieldDescriptorProto, scope: string, names: Names): void {
  const { ENUM, GROUP, MESSAGE } = pb.FieldDescriptorProto_Type;
  const { number } = field;
  if (number < 1 || number > FIELD_NUMBER_MAX || (number >= 19_000 && number < 20_000)) {
    refuse(`${number} is not a valid number for a field`);
  }
  if (field.type === GROUP) refuse("groups are not supported; use a message");
  if (field.extendee !== "") field.extendee = names.resolve(field.extendee, scope, ["message"]);
  if (field.typeName === "") return;
  field.typeName = names.resolve(field.typeName, scope);
  field.type = names.isA(field.typeName, ["enum"]) ? ENUM : MESSAGE;
}

function checkMembers(
  type: pb.DescriptorProto | pb.EnumDescriptorProto,
  members: readonly { name: string; number: number }[],
  ranges: readonly { start: number; end: number }[],
  past: number,
): void {
  if ("field" in type || type.options?.allowAlias !== true) {
    checkUnique(
      `${type.name}'s number`,
      members.map(({ number }) => number),
    );
  }
  for (const { name, number } of members) {
    if (
      type.reservedName.includes(name) ||
      ranges.some(({ start, end }) => number >= start && number <= end - past)
    ) {
      refuse(`the name or the number of "${type.name}.${name}" is reserved`);
    }
  }
}

/** `option (a).b = 1` means `[a] { b: 1 }` in the text format. */
function setOption(
  option: WrittenOption,
  top: string,
  names: Names,
  registry?: FileRegistry,
): void {
  const scope = [top, ...option.scope].join(".");
  const path = option.names.map((name) =>
    name.startsWith("(")
      ? `[${names.resolve(name.slice(1, -1), scope, ["extension"]).slice(1)}]`
      : name,
  );
  const text = `${path.join(" { ")}: ${option.value}${" }".repeat(path.length - 1)}`;
  mergeFromText(option.type, (option.owner.options ??= create(option.type)), text, { registry });
}
