/**
 * Whether the reader accepts every value that the writer accepts. A change that these rules cannot
 * judge is incompatible. As in Confluent's registry, a required property with a default may be missing,
 * and the branches of `oneOf` are taken to exclude each other.
 */
import { Pairs, reasonAt } from "../format.ts";
import type { Path } from "../format.ts";
import * as limits from "../limits.ts";
import { ANYTHING, patternOf, TYPES } from "./schema.ts";
import type { Bound, JsonSchema, Rules } from "./schema.ts";
import { BOUNDS, checkOf, isMultiple } from "./validate.ts";

/** Keywords that a reader may drop, but not add or change, after the type to which they apply. */
const FIXED: readonly (readonly [string | undefined, keyof Rules, ...(keyof Rules)[]])[] = [
  [undefined, "if", "then", "else"],
  ["string", "pattern"],
  ["array", "uniqueItems"],
  ["array", "contains", "minContains", "maxContains"],
];

export function compareJson(reader: JsonSchema, writer: JsonSchema, isLenient: boolean): string[] {
  const withDefault = new Set([...reader.withDefault, ...writer.withDefault]);
  return new Comparison(withDefault, isLenient).of(reader.root, writer.root, []);
}

class Comparison {
  readonly #results = new Pairs<string[]>();
  readonly #withDefault: ReadonlySet<Rules>;
  readonly #isLenient: boolean;

  constructor(withDefault: ReadonlySet<Rules>, isLenient: boolean) {
    this.#withDefault = withDefault;
    this.#isLenient = isLenient;
  }

  of(reader: Rules = ANYTHING, writer: Rules = ANYTHING, path: Path = []): string[] {
    if (isEmpty(reader)) return [];
    return this.#results.once(reader, writer, [], () => {
      const reasons = isSame(reader, writer) ? [] : this.#ofWriter(reader, writer, path);
      return [...new Set(reasons)].slice(0, limits.reasonsMax);
    });
  }

  /** Takes the writer apart, until it has no alternatives. */
  #ofWriter(reader: Rules, writer: Rules, path: Path): string[] {
    const { $ref, allOf = [], ...own } = writer;
    const parts = $ref === undefined ? allOf : [$ref, ...allOf];
    if (parts.length > 0) return this.of(reader, parts.reduce(both, own), path);
    const values = writer.const ?? writer.enum;
    if (values !== undefined) {
      const takes = (rules: Rules, text: string): boolean => !checkOf(rules)(JSON.parse(text));
      const lost = values.filter((text) => takes(writer, text) && !takes(reader, text));
      return lost.map((text) => reasonAt(path, `the reader does not accept ${text}`));
    }
    const key = writer.anyOf === undefined ? "oneOf" : "anyOf";
    const { [key]: branches, ...rest } = writer;
    if (branches) return branches.flatMap((branch) => this.of(reader, both(rest, branch), path));
    const { type: types = TYPES } = writer;
    if (types.length === 1) return [...this.#ofType(reader, writer, types[0] as string, path)];
    return types.flatMap((type) => this.of(reader, { ...writer, type: [type] }, path));
  }

  *#ofType(reader: Rules, writer: Rules, type: string, path: Path): Generator<string> {
    const kind = type === "integer" ? "number" : type;
    if (reader.type?.some((each) => each === type || each === kind) === false) {
      const reason = `${type} cannot be read as ${reader.type.join(" or ")}`;
      yield reasonAt(
        path,
        reader.type.length > 0 ? reason : "the writer allows it, and the reader does not",
      );
      return;
    }
    for (const part of [reader.$ref, ...(reader.allOf ?? [])]) yield* this.of(part, writer, path);
    for (const branches of [reader.anyOf, reader.oneOf]) {
      const fitting = branches?.filter(
        (branch) => branch.type?.some((each) => each === type || each === kind) ?? true,
      );
      const results = (fitting?.length ? fitting : branches)?.map((branch) =>
        this.of(branch, writer, path),
      );
      yield* results?.sort((a, b) => a.length - b.length)[0] ?? [];
    }
    for (const key of narrowedKeys(reader, writer, type)) {
      yield reasonAt(path, `the reader's "${key}" may refuse values of the writer`);
    }
    if (
      reader.not &&
      (!writer.not || new Comparison(new Set(), false).of(writer.not, reader.not).length > 0)
    ) {
      yield reasonAt(path, `the reader's "not" may refuse values of the writer`);
    }
    if (type === "object") yield* this.#ofObjects(reader, writer, path);
    if (type !== "array") return;
    const count = Math.max(reader.prefixItems?.length ?? 0, writer.prefixItems?.length ?? 0);
    for (let at = 0; at <= count && at < (writer.maxItems ?? Infinity); at++) {
      const read = reader.prefixItems?.[at] ?? reader.items;
      yield* this.of(read, writer.prefixItems?.[at] ?? writer.items, [...path, at]);
    }
  }

  *#ofObjects(reader: Rules, writer: Rules, path: Path): Generator<string> {
    const written = new Set(writer.required);
    for (const name of reader.required ?? []) {
      if (written.has(name) || this.#withDefault.has(reader.properties?.get(name) ?? ANYTHING))
        continue;
      yield reasonAt([...path, name], "the reader requires it, and the writer does not");
    }
    const keysOf = (key: "properties" | "patternProperties"): Set<string> =>
      new Set([reader, writer].flatMap((rules) => [...(rules[key]?.keys() ?? [])]));
    for (const name of keysOf("properties")) {
      const [own, at] = [rulesFor(writer, name).reduce(both), [...path, name]];
      const reasons = rulesFor(reader, name).flatMap((rules) => this.of(rules, own, at));
      if (writer.properties?.has(name) === true || !isEmpty(own)) yield* reasons;
      else if (reasons.length > 0 && !this.#isLenient) {
        const reason =
          'only the reader declares it, and the writer allows any value there; use "additionalProperties": false, or the compatibilityPolicy LENIENT';
        yield reasonAt(at, reason);
      }
    }
    for (const pattern of keysOf("patternProperties")) {
      const [read, own] = [reader, writer].map(
        (rules) => rules.patternProperties?.get(pattern) ?? othersOf(rules),
      );
      yield* this.of(read, own, [...path, pattern]);
    }
    yield* this.of(othersOf(reader), othersOf(writer), [...path, "*"]);
    yield* this.of(
      reader.propertyNames,
      both({ type: ["string"] }, writer.propertyNames ?? ANYTHING),
      [...path, "*"],
    );
    for (const [name, rules] of reader.dependentSchemas ?? []) {
      yield* this.of(rules, both(writer.dependentSchemas?.get(name) ?? ANYTHING, writer), path);
    }
  }
}

function* narrowedKeys(reader: Rules, writer: Rules, type: string): Generator<string> {
  const kind = type === "integer" ? "number" : type;
  for (const key of ["enum", "const"] as const) if (reader[key] !== undefined) yield key;
  if (type === "object" && reader.unevaluatedProperties) yield "unevaluatedProperties";
  if (type === "array" && reader.unevaluatedItems) yield "unevaluatedItems";
  for (const [appliesTo = kind, ...keys] of FIXED) {
    if (appliesTo !== kind || reader[keys[0]] === undefined) continue;
    yield* keys.filter((key) => !isSame(reader[key], writer[key]));
  }
  for (const key of Object.keys(BOUNDS) as Bound[]) {
    const bound = reader[key];
    if (bound === undefined || BOUNDS[key] !== kind) continue;
    const isLower = /min/i.test(key);
    const isWithin = (own: number | undefined, mayEqual: boolean): boolean =>
      own !== undefined && (own === bound ? mayEqual : own > bound === isLower);
    const fits =
      kind === "number"
        ? isWithin(isLower ? writer.exclusiveMinimum : writer.exclusiveMaximum, true) ||
          isWithin(isLower ? writer.minimum : writer.maximum, !key.startsWith("exclusive"))
        : isWithin(writer[key] ?? (isLower ? 0 : Infinity), true);
    if (!fits) yield key;
  }
  const step = writer.multipleOf ?? (type === "integer" ? 1 : NaN);
  if (kind === "number" && reader.multipleOf && !isMultiple(step, reader.multipleOf))
    yield "multipleOf";
}

function isEmpty(rules: Rules): boolean {
  return Object.keys(rules).length === 0;
}

function othersOf(rules: Rules): Rules {
  return rules.additionalProperties ?? ANYTHING;
}

/** All rules that apply to a property. */
function rulesFor(rules: Rules, name: string): Rules[] {
  const matching = [...(rules.patternProperties ?? [])].filter(([source]) =>
    patternOf(source).test(name),
  );
  const found = [rules.properties?.get(name) ?? [], matching.map(([, each]) => each)].flat();
  return found.length > 0 ? found : [othersOf(rules)];
}

/** Keywords whose meaning depends on the others of their group. */
const GROUPS = [
  /^(if|then|else)$/,
  /contains$/i,
  /^(items|prefixItems)$/,
  /^(pattern|additional)Properties$/,
];

/** Rules that accept at least what both accept: of two keywords that cannot be joined, the first stays. */
function both(a: Rules, b: Rules): Rules {
  if (isEmpty(a) || isEmpty(b)) return isEmpty(a) ? b : a;
  const taken = GROUPS.filter((group) => Object.keys(a).some((key) => group.test(key)));
  const added = Object.entries(b).filter(([key]) => !taken.some((group) => group.test(key)));
  const joined: Rules = { ...Object.fromEntries(added), ...a };
  delete joined.unevaluatedItems;
  delete joined.unevaluatedProperties;
  if (a.required && b.required) joined.required = [...new Set(a.required.concat(b.required))];
  if (a.type && b.type && b.type.length < a.type.length) joined.type = b.type;
  if (a.$ref ?? a.allOf)
    joined.allOf = [a.allOf ?? [], b.allOf ?? [], (a.$ref && b.$ref) ?? []].flat();
  if (a.properties && b.properties) {
    const properties = new Map(b.properties);
    for (const [name, rules] of a.properties)
      properties.set(name, both(rules, properties.get(name) ?? ANYTHING));
    joined.properties = properties;
  }
  return joined;
}

function isSame(a: unknown, b: unknown, pairs = new Pairs<boolean>()): boolean {
  if (typeof a !== "object" || typeof b !== "object" || !a || !b) return a === b;
  return pairs.once(a, b, true, () => {
    const entriesOf = (of: object): Map<unknown, unknown> =>
      of instanceof Map ? of : new Map(Object.entries(of));
    const [first, second] = [entriesOf(a), entriesOf(b)];
    return (
      first.size === second.size &&
      [...first].every(([key, value]) => isSame(value, second.get(key), pairs))
    );
  });
}
