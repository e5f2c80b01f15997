/** Turns the text of a `.proto` file into a descriptor. `link.ts` resolves its names and options. */
import { create, ScalarType } from "@bufbuild/protobuf";
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { fromText } from "@bufbuild/protobuf/txtpb";
import * as pb from "@bufbuild/protobuf/wkt";
import { FieldDescriptorProto_Label as Label } from "@bufbuild/protobuf/wkt";
import { checkDepth } from "../format.ts";
import { Tokens } from "./tokens.ts";

export const FIELD_NUMBER_MAX: number = 2 ** 29 - 1;

/** An option from the `.proto` source, not yet resolved. In `names`, an extension's name keeps its parentheses. */
export interface WrittenOption {
  readonly owner: { options?: Message | undefined };
  readonly type: DescMessage;
  /** The names of the enclosing messages. */
  readonly scope: readonly string[];
  readonly names: readonly string[];
  readonly value: string;
}

export interface ParsedFile {
  readonly file: pb.FileDescriptorProto;
  readonly options: readonly WrittenOption[];
}

export function parseProto(text: string): ParsedFile {
  return new ProtoParser(text).parse();
}

export function jsonNameOf(name: string): string {
  return name.replace(/_+(.?)/g, (_, next: string) => next.toUpperCase());
}

class ProtoParser {
  readonly #tokens: Tokens;
  readonly #file = create(pb.FileDescriptorProtoSchema);
  readonly #options: WrittenOption[] = [];
  #scope: readonly string[] = [];

  constructor(text: string) {
    this.#tokens = new Tokens(text);
  }

  parse(): ParsedFile {
    const tokens = this.#tokens;
    const file = this.#file;
    if (tokens.skip("edition")) tokens.fail("editions are not supported; use proto2 or proto3");
    if (tokens.skip("syntax")) {
      tokens.expect("=");
      const syntax = tokens.take(/^["']proto[23]["']$/, '"proto2" or "proto3"');
      if (syntax.includes("3")) file.syntax = "proto3";
      tokens.expect(";");
    }
    while (tokens.next !== "") {
      if (this.#definition(file, file.messageType)) continue;
      if (tokens.skip("service")) {
        this.#service();
        continue;
      }
      if (file.package === "" && tokens.skip("package")) {
        file.package = tokens.dottedName();
      } else if (tokens.skip("option")) {
        this.#option(file, pb.FileOptionsSchema);
      } else if (tokens.skip("import")) {
        if (tokens.skip("public")) file.publicDependency.push(file.dependency.length);
        else if (tokens.skip("weak")) file.weakDependency.push(file.dependency.length);
        file.dependency.push(this.#string().toString());
      } else if (tokens.next !== ";") {
        tokens.unexpected("a definition");
      }
      tokens.expect(";");
    }
    return { file, options: this.#options };
  }

  #string(): Buffer {
    if (!this.#tokens.isAtString) this.#tokens.unexpected("a string");
    return Buffer.from(fromText(pb.BytesValueSchema, `value: ${this.#tokens.value()}`).value);
  }

  #block(
    owner: WrittenOption["owner"],
    type: DescMessage | undefined,
    statement: () => unknown,
  ): void {
    const tokens = this.#tokens;
    tokens.expect("{");
    while (!tokens.skip("}")) {
      if (type !== undefined && tokens.skip("option")) {
        this.#option(owner, type);
        tokens.expect(";");
      } else if (!tokens.skip(";")) {
        statement();
      }
    }
  }

  #option(owner: WrittenOption["owner"], type: DescMessage): void {
    const tokens = this.#tokens;
    const names: string[] = [];
    do {
      names.push(
        tokens.skip("(") ? `(${tokens.dottedName()}${tokens.take(/^\)$/, '")"')}` : tokens.name(),
      );
    } while (tokens.skip("."));
    tokens.expect("=");
    this.#options.push({ owner, type, scope: this.#scope, names, value: tokens.value() });
  }

  /** Parses the end of a statement: any options in brackets, then the semicolon. */
  #end(option: () => void): void {
    if (this.#tokens.skip("[")) {
      do option();
      while (this.#tokens.skip(","));
      this.#tokens.expect("]");
    }
    this.#tokens.expect(";");
  }

  /** Parses a `message`, `enum` or `extend` block, and returns false if none comes next. */
  #definition(
    parent: pb.FileDescriptorProto | pb.DescriptorProto,
    messages: pb.DescriptorProto[],
  ): boolean {
    const tokens = this.#tokens;
    if (tokens.skip("message")) {
      messages.push(this.#message());
    } else if (tokens.skip("enum")) {
      parent.enumType.push(this.#enum());
    } else if (tokens.skip("extend")) {
      const extendee = tokens.dottedName();
      this.#block({}, undefined, () =>
        parent.extension.push(Object.assign(this.#field(), { extendee })),
      );
    } else {
      return false;
    }
    return true;
  }

  #message(): pb.DescriptorProto {
    const tokens = this.#tokens;
    const outer = this.#scope;
    const message = create(pb.DescriptorProtoSchema, { name: tokens.name() });
    const { field: fields, oneofDecl: oneofs } = message;
    this.#scope = [...outer, message.name];
    checkDepth(this.#scope.length);
    this.#block(message, pb.MessageOptionsSchema, () => {
      if (tokens.skip("oneof")) {
        const oneof = create(pb.OneofDescriptorProtoSchema, { name: tokens.name() });
        const oneofIndex = oneofs.push(oneof) - 1;
        const count = fields.length;
        this.#block(oneof, pb.OneofOptionsSchema, () =>
          fields.push(Object.assign(this.#field(undefined, true), { oneofIndex })),
        );
        if (fields.length === count) tokens.fail(`the oneof "${oneof.name}" has no fields`);
      } else if (tokens.skip("reserved")) {
        for (const range of this.#ranges(FIELD_NUMBER_MAX, 1, message.reservedName)) {
          message.reservedRange.push(create(pb.DescriptorProto_ReservedRangeSchema, range));
        }
      } else if (tokens.skip("extensions")) {
        for (const range of this.#ranges(FIELD_NUMBER_MAX, 1)) {
          message.extensionRange.push(create(pb.DescriptorProto_ExtensionRangeSchema, range));
        }
      } else if (!this.#definition(message, message.nestedType)) {
        fields.push(this.#field(message));
      }
    });
    // In proto3, an optional field is the only member of a hidden oneof.
    const names = new Set([...fields, ...oneofs].map(({ name }) => name));
    for (const field of fields.filter((each) => each.proto3Optional)) {
      let name = field.name.replace(/^_?/, "_");
      while (names.has(name)) name = `X${name}`;
      names.add(name);
      field.oneofIndex = oneofs.push(create(pb.OneofDescriptorProtoSchema, { name })) - 1;
    }
    this.#scope = outer;
    return message;
  }

  /**
   * Parses a list of number ranges such as `2, 9 to 11`. Each range's `end` is its last number plus `past`. Pass 1 for
   * field ranges, whose `end` is exclusive, and 0 for enum ranges, whose `end` is inclusive.
   */
  *#ranges(max: number, past: number, names?: string[]): Generator<{ start: number; end: number }> {
    const tokens = this.#tokens;
    do {
      if (names !== undefined && tokens.isAtString) {
        names.push(this.#string().toString());
      } else {
        const start = tokens.integer();
        const last = !tokens.skip("to") ? start : tokens.skip("max") ? max : tokens.integer();
        if (last < start || last > max) tokens.fail(`${start} to ${last} is not a valid range`);
        yield { start, end: last + past };
      }
    } while (tokens.skip(","));
    tokens.expect(";");
  }

  /**
   * Parses a field. A map field is allowed only if `parent` is given, because its entry type is added to that message.
   */
  #field(parent?: pb.DescriptorProto, isInOneof = false): pb.FieldDescriptorProto {
    const tokens = this.#tokens;
    const isProto3 = this.#file.syntax === "proto3";
    const label = isInOneof
      ? undefined
      : ["optional", "repeated", "required"].find((word) => tokens.skip(word));
    let type = tokens.dottedName();
    let entry: pb.FieldDescriptorProto[] | undefined;
    if (type === "group") tokens.fail("groups are not supported; use a message");
    if (type === "map" && parent !== undefined && label === undefined && tokens.skip("<")) {
      const key = tokens.take(/^(([su]?int|s?fixed)(32|64)|bool|string)$/, "a map key type");
      tokens.expect(",");
      entry = [fieldOf(key, "key", 1), fieldOf(tokens.dottedName(), "value", 2)];
      tokens.expect(">");
    } else if (isProto3 ? label === "required" : label === undefined && !isInOneof) {
      tokens.fail(
        isProto3
          ? "required fields are not allowed in proto3"
          : "in proto2, a field must be declared optional, required or repeated",
      );
    }
    const name = tokens.name();
    if (entry !== undefined) {
      type = `${jsonNameOf(`_${name}`)}Entry`;
      parent?.nestedType.push(
        create(pb.DescriptorProtoSchema, { name: type, field: entry, options: { mapEntry: true } }),
      );
    }
    tokens.expect("=");
    const field = fieldOf(type, name, tokens.integer());
    if (label === "repeated" || entry !== undefined) field.label = Label.REPEATED;
    if (label === "required") field.label = Label.REQUIRED;
    if (label === "optional" && isProto3) field.proto3Optional = true;
    this.#end(() => {
      const key = ["json_name", "default"].find((word) => tokens.skip(word));
      if (key === undefined) {
        this.#option(field, pb.FieldOptionsSchema);
        return;
      }
      tokens.expect("=");
      if (key === "json_name") field.jsonName = this.#string().toString();
      else if (isProto3) tokens.fail("default values are not allowed in proto3");
      else field.defaultValue = this.#default(type);
    });
    return field;
  }

  #default(type: string): string {
    if (type === "string") return this.#string().toString();
    if (type === "bytes") return escapeBytes(this.#string());
    const sign = this.#tokens.skip("-") ? "-" : "";
    let pattern = /^\w+$/;
    if (type === "bool") pattern = /^(true|false)$/;
    if (type === "float" || type === "double") pattern = /^(\.?\d|inf$|nan$)/;
    const text = this.#tokens.take(pattern, `a value of type ${type}`);
    if (!/^([su]?int|s?fixed)(32|64)$/.test(type)) {
      return sign + (/^[\d.]/.test(text) ? String(Number(text)) : text);
    }
    return sign + String(BigInt(text.replace(/^0(?=\d)/, "0o")));
  }

  #enum(): pb.EnumDescriptorProto {
    const tokens = this.#tokens;
    const type = create(pb.EnumDescriptorProtoSchema, { name: tokens.name() });
    this.#block(type, pb.EnumOptionsSchema, () => {
      if (tokens.skip("reserved")) {
        for (const range of this.#ranges(2 ** 31 - 1, 0, type.reservedName)) {
          type.reservedRange.push(create(pb.EnumDescriptorProto_EnumReservedRangeSchema, range));
        }
        return;
      }
      const value = create(pb.EnumValueDescriptorProtoSchema, { name: tokens.name() });
      tokens.expect("=");
      value.number = tokens.integer();
      this.#end(() => this.#option(value, pb.EnumValueOptionsSchema));
      type.value.push(value);
    });
    return type;
  }

  #service(): void {
    const tokens = this.#tokens;
    const service = create(pb.ServiceDescriptorProtoSchema, { name: tokens.name() });
    this.#file.service.push(service);
    this.#block(service, pb.ServiceOptionsSchema, () => {
      tokens.expect("rpc");
      const method = create(pb.MethodDescriptorProtoSchema, { name: tokens.name() });
      tokens.expect("(");
      if (tokens.skip("stream")) method.clientStreaming = true;
      method.inputType = tokens.dottedName();
      for (const token of [")", "returns", "("]) tokens.expect(token);
      if (tokens.skip("stream")) method.serverStreaming = true;
      method.outputType = tokens.dottedName();
      tokens.expect(")");
      if (!tokens.skip(";")) {
        this.#block(method, pb.MethodOptionsSchema, () => tokens.unexpected("an option"));
      }
      service.method.push(method);
    });
  }
}

export function scalarOf(name: string): number | undefined {
  return /^[a-z][a-z\d]+$/.test(name) ? ScalarType[name.toUpperCase() as "BOOL"] : undefined;
}

function fieldOf(typeName: string, name: string, number: number): pb.FieldDescriptorProto {
  const type = scalarOf(typeName);
  const common = { name, number, label: Label.OPTIONAL, jsonName: jsonNameOf(name) };
  return create(
    pb.FieldDescriptorProtoSchema,
    type === undefined ? { ...common, typeName } : { ...common, type },
  );
}

/** Escapes bytes as in C, which is how descriptors store the default of a `bytes` field. */
export function escapeBytes(bytes: Buffer): string {
  return bytes.toString("latin1").replace(/[^ -~]|["'\\]/g, (char) => {
    const short = "nrt\"'\\"["\n\r\t\"'\\".indexOf(char)];
    return `\\${short ?? char.charCodeAt(0).toString(8).padStart(3, "0")}`;
  });
}
