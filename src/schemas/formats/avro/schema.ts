/** Parses and prints Avro schemas, following "Schema Declaration" in the Avro specification. */
import { checkDepth, checkUnique, reject, within } from "../format.ts";
import type { Schema } from "../format.ts";
import {
  isList,
  isObject,
  isStrings,
  parseExactly,
  printJson,
  withSortedKeys,
} from "../json-text.ts";
import type { JsonObject } from "../json-text.ts";

type Primitive = "null" | "boolean" | "int" | "long" | "float" | "double" | "bytes" | "string";
type Kind = Primitive | "record" | "enum" | "fixed" | "array" | "map" | "union";

/** All kinds of types share one object shape, which keeps property access in the reader fast. */
export interface AvroType {
  readonly kind: Kind;
  /** The full name of a named type. For other types, this equals `kind`. */
  readonly name: string;
  readonly json: JsonObject;
  /** For a named type (record, enum or fixed), the schema in which that type is defined. */
  readonly owner: Schema | undefined;
  /** The branches of a union, or the element type of an array or map. */
  members: readonly AvroType[];
  fields: readonly AvroField[];
}

export interface AvroField {
  readonly name: string;
  readonly type: AvroType;
  readonly json: JsonObject;
}

export interface AvroSchema {
  readonly source: Schema;
  readonly root: AvroType;
}

interface Scope {
  readonly owner: Schema;
  readonly named: Map<string, AvroType>;
  readonly namespace: string;
}

const PRIMITIVE = /^(null|boolean|int|long|float|double|bytes|string)$/;
/** Allows any Unicode letter, like Avro's Java library, so that schemas written for that library can be imported. */
const NAME = /^[\p{L}_][\p{L}\p{N}_]*$/u;
/**
 * Matches a string or a comment in a schema, since Avro's Java parser accepts line and block comments. An unterminated
 * string or block comment matches up to the end of the text, which keeps the scan linear in time.
 */
const STRING_OR_COMMENT = /"[^"\\]*(?:\\[^][^"\\]*)*"?|(\/\/[^\n\r]*|\/\*[^]*?\*\/)|\/\*[^]*/g;

/**
 * Caches the parsed types of referenced schemas, so that schemas with the same `references` array parse them only once.
 * `named` holds the types by name, and `roots` holds each schema's top-level type by schema text.
 */
const referenced = new WeakMap<object, Record<"named" | "roots", ReadonlyMap<string, AvroType>>>();

export function parseAvro(source: Schema): AvroSchema {
  const before = referenced.get(source.references);
  const named = new Map(before?.named);
  const roots = new Map(before?.roots);
  const load = (owner: Schema): AvroType => {
    const known = roots.get(owner.text);
    if (known !== undefined) return known;
    for (const { schema } of owner.references) load(schema);
    const root = parseType(
      parseExactly(withoutComments(owner.text)),
      { owner, named, namespace: "" },
      0,
    );
    roots.set(owner.text, root);
    return root;
  };
  if (before === undefined) {
    for (const { schema } of source.references) load(schema);
    referenced.set(source.references, { named: new Map(named), roots: new Map(roots) });
  }
  return { source, root: load(source) };
}

/** Replaces comments with spaces, so that positions in error messages match the original text. */
function withoutComments(text: string): string {
  return text.replace(
    STRING_OR_COMMENT,
    (token, comment?: string) => comment?.replace(/./g, " ") ?? token,
  );
}

function typeOf(kind: Kind, json: JsonObject, members: readonly AvroType[] = []): AvroType {
  return { kind, name: kind, json, owner: undefined, members, fields: [] };
}

function parseType(given: unknown, scope: Scope, depth: number): AvroType {
  checkDepth(depth);
  if (isList(given)) {
    const branches = given.map((branch) => parseType(branch, scope, depth + 1));
    if (branches.some(({ kind }) => kind === "union")) {
      reject("a union cannot directly contain another union");
    }
    checkUnique(
      "branch",
      branches.map(({ name }) => name),
    );
    return typeOf("union", {}, branches);
  }
  const json = isObject(given) ? given : { type: given };
  const { type } = json;
  if (typeof type !== "string") reject(`"type" must be a type name, not ${printJson(type)}`);
  if (PRIMITIVE.test(type)) return typeOf(type as Primitive, json);
  if (json === given && (type === "array" || type === "map")) {
    const member = json[memberKey(type)] ?? reject(`the ${type} has no "${memberKey(type)}"`);
    return typeOf(type, json, [parseType(member, scope, depth + 1)]);
  }
  if (json === given && /^(record|error|enum|fixed)$/.test(type)) {
    return parseNamed(type === "error" ? "record" : (type as Kind), json, scope, depth);
  }
  const known = scope.named.get(fullName(type, scope.namespace)) ?? scope.named.get(type);
  return known ?? reject(`the type "${type}" is not defined in this schema or its references`);
}

function parseNamed(kind: Kind, json: JsonObject, outer: Scope, depth: number): AvroType {
  const { name: given, size, symbols, fields, default: fallback } = json;
  const namespace = json["namespace"] ?? outer.namespace;
  if (typeof given !== "string") reject(`the ${kind} has no "name"`);
  if (typeof namespace !== "string") reject(`the namespace of "${given}" is not a string`);
  const name = fullName(given, namespace);
  checkName(shortName(name), json);
  if (PRIMITIVE.test(name) || outer.named.has(name)) reject(`the type "${name}" is defined twice`);
  const type: AvroType = { kind, name, json, owner: outer.owner, members: [], fields: [] };
  outer.named.set(name, type);
  if (kind === "fixed") {
    if (!Number.isInteger(size) || (size as number) < 0) {
      reject(`"${name}" must have a non-negative integer "size"`);
    }
  } else if (kind === "enum") {
    if (!isStrings(symbols)) reject(`the enum "${name}" must have a "symbols" array of strings`);
    checkUnique(
      "symbol",
      symbols.map((symbol) => checkName(symbol)),
    );
    if (fallback !== undefined && !symbols.includes(fallback as string)) {
      reject(`the default of the enum "${name}" is not one of its symbols`);
    }
  } else {
    if (!isList(fields) || !fields.every(isObject)) {
      reject(`"${name}" must have a "fields" array of objects`);
    }
    const scope = { ...outer, namespace: namespaceOf(name) };
    type.fields = fields.map((field) => parseField(field, scope, depth));
    checkUnique(
      "field",
      type.fields.map((field) => field.name),
    );
  }
  return type;
}

function parseField(json: JsonObject, scope: Scope, depth: number): AvroField {
  const name = checkName(json["name"], json);
  try {
    return { name, type: parseType(json["type"], scope, depth + 1), json };
  } catch (caught) {
    throw within(name, caught);
  }
}

function checkName(name: unknown, { aliases = [] }: JsonObject = {}): string {
  if (typeof name !== "string" || !NAME.test(name)) {
    reject(`${printJson(name)} is not a valid name`);
  }
  if (!isStrings(aliases)) reject(`the aliases of "${name}" must be an array of strings`);
  return name;
}

function memberKey(kind: Kind): string {
  return kind === "array" ? "items" : "values";
}

function fullName(name: string, namespace: string): string {
  return (name.includes(".") ? name : `${namespace}.${name}`).replace(/^\./, "");
}

function namespaceOf(name: string): string {
  return name.slice(0, Math.max(0, name.lastIndexOf(".")));
}

export function shortName(name: string): string {
  return name.slice(name.lastIndexOf(".") + 1);
}

/**
 * Prints a schema's canonical text. Unlike Avro's "Parsing Canonical Form", it keeps defaults, docs and logical types.
 */
export function printAvro({ source, root }: AvroSchema, isSorted: boolean): string {
  const printed = new Set<AvroType>();
  /** Merges two objects. The keys of `first` come first, and its values take precedence. */
  const merged = (first: JsonObject, json: JsonObject): JsonObject => {
    const rest = Object.fromEntries(
      Object.entries(json).filter(([key]) => !Object.hasOwn(first, key)),
    );
    return { ...first, ...(isSorted ? (withSortedKeys(rest) as JsonObject) : rest) };
  };
  const print = (type: AvroType, outer: string): unknown => {
    const { kind, name, json, owner } = type;
    const members = type.members.map((member) => print(member, outer));
    if (kind === "union") return members;
    if (members.length > 0) return merged({ type: kind, [memberKey(kind)]: members[0] }, json);
    if (owner === undefined) {
      return Object.keys(json).length > 1 ? merged({ type: kind }, json) : kind;
    }
    const namespace = namespaceOf(name);
    const short = shortName(name);
    if (owner !== source || printed.has(type)) {
      return namespace === outer && !PRIMITIVE.test(short) ? short : name;
    }
    printed.add(type);
    const fields = type.fields.map(({ name, type, json }) =>
      merged(
        { name, type: print(type, namespace), doc: json["doc"], default: json["default"] },
        json,
      ),
    );
    const { doc, symbols, size } = json;
    const head = {
      type: json["type"],
      name: short,
      namespace: namespace === outer ? undefined : namespace,
      doc,
    };
    return merged({ ...head, ...(kind === "record" ? { fields } : { symbols, size }) }, json);
  };
  return printJson(print(root, ""));
}
