/** Checks compatibility by the "Schema Resolution" rules of the Avro specification. */
import { Pairs, reasonAt } from "../format.ts";
import type { Path } from "../format.ts";
import { isLargeNumber, isList, isObject } from "../json-text.ts";
import { shortName } from "./schema.ts";
import type { AvroField, AvroSchema, AvroType } from "./schema.ts";

/** For each writer type, the reader types that it can be promoted to. */
const PROMOTIONS: Partial<Record<AvroType["kind"], readonly string[]>> = {
  int: ["long", "float", "double"],
  long: ["float", "double"],
  float: ["double"],
  string: ["bytes"],
  bytes: ["string"],
};

export function compareAvro(readerSchema: AvroSchema, writerSchema: AvroSchema): string[] {
  const reasons: string[] = [];
  const compared = new Pairs<void>();
  const report = (path: Path, reason: string): void => void reasons.push(reasonAt(path, reason));

  function compare(given: AvroType, writer: AvroType, path: Path): void {
    if (writer.kind === "union") {
      for (const branch of writer.members) compare(given, branch, path);
      return;
    }
    const branches = given.kind === "union" ? given.members : [given];
    const fitting = branches.filter((branch) => matches(branch, writer));
    const reader = fitting.find(({ name }) => name === writer.name) ?? fitting[0];
    if (reader === undefined) {
      report(path, `${label(writer)} cannot be read as ${branches.map(label).join(" or ")}`);
    } else if (reader.kind === "record") {
      compared.once(reader, writer, undefined, () => compareFields(reader, writer, path));
    } else if (reader.kind === "enum" && reader.json["default"] === undefined) {
      const known = new Set(reader.json["symbols"] as string[]);
      const missing = (writer.json["symbols"] as string[]).filter((symbol) => !known.has(symbol));
      if (missing.length > 0) {
        report(path, `the reader's ${label(reader)} lacks ${missing.join(", ")}`);
      }
    } else if (reader.members[0] !== undefined) {
      compare(reader.members[0], writer.members[0] as AvroType, path);
    }
  }

  function compareFields(reader: AvroType, writer: AvroType, outer: Path): void {
    const written = new Map(writer.fields.map(({ name, type }) => [name, type]));
    for (const field of reader.fields) {
      const path = [...outer, field.name];
      const type = written.get(namesOf(field).find((name) => written.has(name)) ?? "");
      if (type !== undefined) {
        compare(field.type, type, path);
      } else if (!isDefaultOf(field.type, field.json["default"])) {
        report(
          path,
          "the field is missing from the writer schema, and the reader schema has no valid default for it",
        );
      }
    }
  }

  compare(readerSchema.root, writerSchema.root, []);
  return reasons;
}

function matches(reader: AvroType, writer: AvroType): boolean {
  if (reader.kind !== writer.kind) return PROMOTIONS[writer.kind]?.includes(reader.kind) ?? false;
  if (reader.kind === "fixed" && reader.json["size"] !== writer.json["size"]) return false;
  return (
    reader.owner === undefined || namesOf(reader).map(shortName).includes(shortName(writer.name))
  );
}

function namesOf({ name, json }: AvroType | AvroField): string[] {
  return [name, ...((json["aliases"] ?? []) as string[])];
}

function label({ kind, name, json, owner }: AvroType): string {
  if (kind === "fixed") return `fixed ${name} of ${json["size"] as number} bytes`;
  return owner === undefined ? kind : `${kind} ${name}`;
}

/**
 * Whether `value` is a valid default for the type. Defaults are checked during comparison rather than parsing, because
 * many real schemas have invalid ones, which are harmless until a reader uses them to fill in a missing field.
 */
function isDefaultOf({ kind, members, fields, json }: AvroType, value: unknown): boolean {
  const isMember = (item: unknown): boolean => members.some((member) => isDefaultOf(member, item));
  if (kind === "union") return isMember(value);
  if (isLargeNumber(value)) return kind === "long" || kind === "float" || kind === "double";
  if (kind === "null") return value === null;
  if (kind === "boolean") return typeof value === "boolean";
  if (kind === "int" || kind === "long") return Number.isInteger(value);
  if (kind === "float" || kind === "double") {
    return typeof value === "number" || ["NaN", "Infinity", "-Infinity"].includes(value as string);
  }
  if (kind === "enum") return (json["symbols"] as unknown[]).includes(value);
  if (kind === "array") return isList(value) && value.every(isMember);
  if (kind === "map") return isObject(value) && Object.values(value).every(isMember);
  if (kind !== "record") return typeof value === "string";
  return (
    isObject(value) &&
    fields.every(({ name, type, json }) =>
      isDefaultOf(type, Object.hasOwn(value, name) ? value[name] : json["default"]),
    )
  );
}
