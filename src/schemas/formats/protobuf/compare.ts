/** The rules of "Updating A Message Type" in Protobuf's language guide. Fields match by their numbers. */
import { ScalarType } from "@bufbuild/protobuf";
import type { DescField, DescMessage } from "@bufbuild/protobuf";
import { FieldDescriptorProto_Label as Label } from "@bufbuild/protobuf/wkt";
import { Pairs, reasonAt } from "../format.ts";
import type { ProtoSchema } from "./link.ts";

/** Groups of wire-compatible types. A field may change to another type in the same group. */
const ALIKE = [
  /^(u?int\d+|bool|enum)$/,
  /^sint\d+$/,
  /^s?fixed32$/,
  /^s?fixed64$/,
  /^(string|bytes)$/,
];

export function compareProtobuf(
  { file: readerFile }: ProtoSchema,
  { file: writerFile }: ProtoSchema,
): string[] {
  const from = writerFile.proto.package;
  const to = readerFile.proto.package;
  if (from !== to) return [`the writer's package is "${from}", but the reader's is "${to}"`];
  const reasons: string[] = [];
  const compared = new Pairs<void>();
  const report = ({ parent, name }: DescField, reason: string): void =>
    void reasons.push(reasonAt([parent.typeName, name], reason));

  function compareAll(readers: readonly DescMessage[], writers: readonly DescMessage[]): void {
    const byName = new Map(readers.map((reader) => [reader.name, reader]));
    for (const writer of writers) {
      const reader = byName.get(writer.name);
      if (reader === undefined) {
        reasons.push(`the reader schema does not define the message ${writer.typeName}`);
      } else {
        compared.once(reader, writer, undefined, () => compareFields(reader, writer));
        compareAll(reader.nestedMessages, writer.nestedMessages);
      }
    }
  }

  function compareFields(reader: DescMessage, writer: DescMessage): void {
    const written = new Map(writer.fields.map((field) => [field.number, field]));
    for (const { name, fields } of reader.oneofs) {
      const [first, ...others] = fields.flatMap(({ number }) => written.get(number) ?? []);
      const other = others.find(({ oneof }) => oneof === undefined || oneof !== first?.oneof);
      if (other) {
        report(
          other,
          `the writer can set this field together with "${first?.name}", but the reader schema puts both in the oneof "${name}"`,
        );
      }
    }
    for (const field of reader.fields) {
      const old = written.get(field.number);
      written.delete(field.number);
      if (field.proto.label === Label.REQUIRED && old?.proto.label !== Label.REQUIRED) {
        report(field, "the reader schema requires this field, but the writer schema does not");
      }
      if (old !== undefined) compareTypes(field, old);
    }
    for (const old of written.values()) {
      if (old.proto.label === Label.REQUIRED) {
        report(old, "this required field is missing from the reader schema");
      } else if (reader.oneofs.some(({ name }) => name === old.oneof?.name)) {
        report(old, `this field is missing from the reader's oneof "${old.oneof?.name}"`);
      }
    }
  }

  function compareTypes(reader: DescField, writer: DescField): void {
    const read = typesOf(reader);
    const own = typesOf(writer);
    const fits =
      read.length === own.length &&
      read.every(
        (type, at) =>
          type === own[at] ||
          ALIKE.some((group) => group.test(type) && group.test(own[at] as string)),
      );
    const label = (types: string[]): string =>
      types.length > 1 ? `map<${types.join(", ")}>` : types.join();
    if (!fits) {
      report(reader, `${label(own)} cannot be read as ${label(read)}`);
    } else if (writer.fieldKind === "list" && writer.packed && reader.fieldKind !== "list") {
      report(reader, "a packed list cannot be read as a single value");
    } else if (reader.message && writer.message) {
      const pair = [reader.message, writer.message] as const;
      compared.once(...pair, undefined, () => compareFields(...pair));
    }
  }

  compareAll(readerFile.messages, writerFile.messages);
  return reasons;
}

/** The type of a field, or those of a map's keys and values. */
function typesOf(field: DescField): string[] {
  const nameOf = (scalar: ScalarType | undefined): string =>
    scalar ? ScalarType[scalar].toLowerCase() : "enum";
  const type = field.message ? `message ${field.message.typeName}` : nameOf(field.scalar);
  return field.fieldKind === "map" ? [nameOf(field.mapKey), type] : [type];
}
