/** Links a file with its imports, and performs the semantic checks that the parser cannot. */
import { create, createFileRegistry, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescFile, FileRegistry } from "@bufbuild/protobuf";
import { mergeFromText } from "@bufbuild/protobuf/txtpb";
import * as pb from "@bufbuild/protobuf/wkt";
import { checkUnique, reject, within } from "../format.ts";
import type { Schema } from "../format.ts";
import { builtInFile, isMetaOption, META_FILE } from "./built-in.ts";
import { Names, rejectUndefined, scopesOf } from "./names.ts";
import { FIELD_NUMBER_MAX, parseProto } from "./parse.ts";
import type { ParsedFile, WrittenOption } from "./parse.ts";

export interface ProtoSchema {
  readonly file: DescFile;
  readonly registry: FileRegistry;
  readonly names: Names;
}

/**
 * The file name given to the top-level schema, which is registered without one. Confluent's clients expect "default".
 */
const ROOT_NAME = "default";

type Linked = Map<string, ProtoSchema | undefined>;

/**
 * Caches linked imports, so that schemas with the same imports do not parse them again. Keyed by the schema's
 * `references` array, then by its list of import paths.
 */
const imported = new WeakMap<object, Map<string, Linked>>();

export function parseProtobuf(root: Schema): ProtoSchema {
  let linked: Linked = new Map();
  const byImports = imported.get(root.references) ?? new Map<string, Linked>();
  imported.set(root.references, byImports);
  const load = (name: string, schema: Schema | undefined): ProtoSchema => {
    if (linked.has(name)) return linked.get(name) ?? reject(`"${name}" imports itself`);
    linked.set(name, undefined);
    const text =
      schema?.text ??
      builtInFile(name) ??
      reject(`the imported file "${name}" is not listed in the schema's references`);
    const parsed = readFile(text);
    parsed.file.name = name;
    checkUnique("import", parsed.file.dependency);
    const loadImport = (path: string): ProtoSchema =>
      load(path, schema?.references.find((each) => each.name === path)?.schema);
    const key = JSON.stringify(parsed.file.dependency);
    if (name === ROOT_NAME) linked = new Map(byImports.get(key) ?? linked);
    const imports = parsed.file.dependency.map(loadImport);
    if (name === ROOT_NAME) byImports.set(key, new Map(linked));
    if (lacksMetaImport(parsed, imports)) {
      parsed.file.dependency.push(META_FILE);
      imports.push(loadImport(META_FILE));
    }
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
  if (text.trim() === "") reject("it is empty");
  if (!/^[\w+/]+=*$/.test(text)) return parseProto(text);
  let file: pb.FileDescriptorProto;
  try {
    file = fromBinary(pb.FileDescriptorProtoSchema, Buffer.from(text, "base64"));
  } catch {
    reject("it is neither the text of a .proto file nor a descriptor in base64");
  }
  if (file.syntax === "editions") reject("editions are not supported; use proto2 or proto3");
  return { file, options: [] };
}

/**
 * Confluent's converter for Kafka Connect uses the options of `META_FILE` without importing it, and Confluent's
 * registry accepts that. Adding the import makes the stored text valid for `protoc` too.
 */
function lacksMetaImport({ file, options }: ParsedFile, imports: readonly ProtoSchema[]): boolean {
  const used = options.filter(({ names: [first = ""] }) => isMetaOption(first.slice(1, -1)));
  if (used.length === 0 || file.dependency.includes(META_FILE)) return false;
  const names = namesFor(file, imports);
  return used.some(
    (option) => findOption(option.names[0] as string, option, file, names) === undefined,
  );
}

function filesOf(imports: readonly ProtoSchema[]): Map<string, pb.FileDescriptorProto> {
  return new Map(
    imports.flatMap(({ registry }) =>
      [...registry.files].map(({ proto }) => [proto.name, proto] as const),
    ),
  );
}

function namesFor(file: pb.FileDescriptorProto, imports: readonly ProtoSchema[]): Names {
  const files = filesOf(imports);
  const visible = new Set(imports.map((each) => each.file.proto));
  for (const { dependency, publicDependency } of visible) {
    for (const at of publicDependency) {
      visible.add(files.get(dependency[at] as string) as typeof file);
    }
  }
  return new Names([...visible, file]);
}

function link({ file, options }: ParsedFile, imports: readonly ProtoSchema[]): ProtoSchema {
  const names = namesFor(file, imports);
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
  // Apply standard options now, because they affect how the message types are built. Custom options are applied
  // afterwards, because parsing their values requires those types.
  const isCustom = (option: WrittenOption): boolean =>
    option.names.some((name) => name.startsWith("("));
  for (const option of options) if (!isCustom(option)) setOption(option, file, names);
  for (const [, of] of scopesOf(file)) {
    if ("field" in of) checkMembers(of, of.field, [...of.reservedRange, ...of.extensionRange], 1);
    for (const type of of.enumType) {
      const first = type.value[0] ?? reject(`the enum "${type.name}" has no values`);
      if (file.syntax === "proto3" && first.number !== 0) {
        reject(`the first value of the enum "${type.name}" must be 0 in proto3`);
      }
      checkMembers(type, type.value, type.reservedRange, 0);
    }
  }
  const registry = createFileRegistry(file, (name) => describedImport(imports, name));
  for (const option of options) if (isCustom(option)) setOption(option, file, names, registry);
  return { file: registry.getFile(file.name) as DescFile, registry, names };
}

/**
 * Returns the descriptor of an already linked import, so that the importing file can reuse its types. The import's
 * transitive dependencies are flattened into one list. Otherwise the Protobuf library would visit a file once for every
 * chain of imports that reaches it.
 */
function describedImport(imports: readonly ProtoSchema[], name: string): DescFile {
  const { file, registry } = imports.find((each) => each.file.proto.name === name) as ProtoSchema;
  const others = [...registry.files].filter(({ proto }) => proto.name !== name);
  return { ...file, dependencies: others.map((each) => ({ ...each, dependencies: [] })) };
}

function linkField(field: pb.FieldDescriptorProto, scope: string, names: Names): void {
  const { ENUM, GROUP, MESSAGE } = pb.FieldDescriptorProto_Type;
  const { number } = field;
  if (number < 1 || number > FIELD_NUMBER_MAX || (number >= 19_000 && number < 20_000)) {
    reject(`${number} is not a valid field number`);
  }
  if (field.type === GROUP) reject("groups are not supported; use a message");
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
      reject(`the name or the number of "${type.name}.${name}" is reserved`);
    }
  }
}

/** Resolves a custom option name such as `(my.option)` to the full name of the extension that defines it. */
function findOption(
  written: string,
  { scope }: WrittenOption,
  file: pb.FileDescriptorProto,
  names: Names,
): string | undefined {
  const name = written.slice(1, -1);
  const found = names.find(name, [file.package && `.${file.package}`, ...scope].join("."), [
    "extension",
  ]);
  // Fall back to the root scope for Confluent's own options. Inside a package such as `io.confluent.shop`, Protobuf
  // resolves `confluent` to `io.confluent` and misses the option, but Confluent's parser accepts it.
  return found ?? (isMetaOption(name) ? names.find(name, "", ["extension"]) : undefined);
}

/**
 * Sets an option by converting it to Protobuf's text format and parsing that text. For example, `option (a).b = 1`
 * becomes `[a] { b: 1 }`.
 */
function setOption(
  option: WrittenOption,
  file: pb.FileDescriptorProto,
  names: Names,
  registry?: FileRegistry,
): void {
  const path = option.names.map((name) => {
    if (!name.startsWith("(")) return name;
    const full = findOption(name, option, file, names) ?? rejectUndefined(name.slice(1, -1));
    return `[${full.slice(1)}]`;
  });
  const text = `${path.join(" { ")}: ${option.value}${" }".repeat(path.length - 1)}`;
  mergeFromText(option.type, (option.owner.options ??= create(option.type)), text, { registry });
}
