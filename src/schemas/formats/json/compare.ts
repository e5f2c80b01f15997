/**
 * Checks whether the reader schema accepts every value that the writer schema accepts. If these rules cannot decide,
 * the change counts as incompatible. As in Confluent's registry, a required property with a default may be missing, and
 * the branches of `oneOf` are assumed to be mutually exclusive.
 */
import { Pairs, reasonAt } from "../format.ts";
import type { Leniency, Path } from "../format.ts";
import * as limits from "../limits.ts";
import { isRespelled, namesOf, withImpliedLimits } from "./generated.ts";
import { Pattern } from "./pattern.ts";
import { ANYTHING, TYPES } from "./schema.ts";
import type { Bound, JsonSchema, Rules } from "./schema.ts";
import { outlineOf, Union } from "./unions.ts";
import { BOUNDS, checkOf, isMultiple } from "./validate.ts";

/**
 * Groups of keywords that a compatible reader schema must either omit or keep identical to the writer schema's. The
 * first element of each group is the JSON type that its keywords apply to, or undefined for all types.
 */
const FIXED: readonly (readonly [string | undefined, keyof Rules, ...(keyof Rules)[]])[] = [
  [undefined, "if", "then", "else"],
  ["array", "uniqueItems"],
  ["array", "contains", "minContains", "maxContains"],
];

export function compareJson(reader: JsonSchema, writer: JsonSchema, leniency: Leniency): string[] {
  const withDefault = new Set([...reader.withDefault, ...writer.withDefault]);
  return new Comparison(withDefault, leniency).of(reader.root, writer.root, []);
}

class Comparison {
  readonly #results = new Pairs<string[]>();
  readonly #withDefault: ReadonlySet<Rules>;
  readonly #leniency: Leniency;
  readonly #differences: Differences = new Map();
  /** For each union of the reader, the branch that matched most recently. */
  readonly #lastFits = new Map<readonly Rules[], Rules>();

  constructor(withDefault: ReadonlySet<Rules>, leniency: Leniency) {
    this.#withDefault = withDefault;
    this.#leniency = leniency;
  }

  of(reader: Rules = ANYTHING, writer: Rules = ANYTHING, path: Path = []): string[] {
    if (isEmpty(reader)) return [];
    // Resolve a bare `$ref` before the cache lookup. Each branch of a recursive union has its own `$ref` object for the
    // same target, so caching by target lets them share one result.
    if (reader.$ref && Object.keys(reader).length === 1) return this.of(reader.$ref, writer, path);
    return this.#results.once(reader, writer, [], () => {
      const reasons = isSame(reader, writer, this.#differences)
        ? []
        : this.#compareAlternatives(reader, writer, path);
      return [...new Set(reasons)].slice(0, limits.reasonsMax);
    });
  }

  /** Splits the writer schema recursively into its alternatives, and compares each one with the reader. */
  #compareAlternatives(reader: Rules, writer: Rules, path: Path): string[] {
    const { $ref, allOf = [], ...own } = writer;
    const parts = $ref === undefined ? allOf : [$ref, ...allOf];
    if (parts.length > 0) return this.of(reader, parts.reduce(both, own), path);
    const values = writer.const ?? writer.enum;
    if (values !== undefined) {
      const lost = values.filter((text) => takes(writer, text) && !takes(reader, text));
      return lost.map((text) => reasonAt(path, `the reader schema does not accept ${text}`));
    }
    const key = writer.anyOf === undefined ? "oneOf" : "anyOf";
    const { [key]: branches, ...rest } = writer;
    if (branches) return branches.flatMap((branch) => this.of(reader, both(rest, branch), path));
    const { type: types = TYPES } = writer;
    if (types.length === 1) return [...this.#compareType(reader, writer, types[0] as string, path)];
    return types.flatMap((type) => this.of(reader, { ...writer, type: [type] }, path));
  }

  *#compareType(reader: Rules, writer: Rules, type: string, path: Path): Generator<string> {
    const kind = type === "integer" ? "number" : type;
    if (reader.type?.some((each) => each === type || each === kind) === false) {
      const reason = `${type} cannot be read as ${reader.type.join(" or ")}`;
      yield reasonAt(
        path,
        reader.type.length > 0
          ? reason
          : "the writer schema allows a value here, but the reader schema does not",
      );
      return;
    }
    for (const part of [reader.$ref, ...(reader.allOf ?? [])]) yield* this.of(part, writer, path);
    for (const branches of [reader.anyOf, reader.oneOf]) {
      if (branches !== undefined) yield* this.#compareUnion(branches, writer, kind, path);
    }
    const isStrict = this.#leniency === "none";
    if (!isStrict) writer = withImpliedLimits(writer, reader);
    const isKept = (pattern: Pattern): boolean =>
      (writer.patterns ?? []).some(
        (own) => own.source === pattern.source || (!isStrict && isRespelled(own, pattern)),
      );
    if (type === "string" && reader.patterns?.every(isKept) === false) {
      yield reasonAt(
        path,
        `"pattern" in the reader schema may reject values that the writer schema allows`,
      );
    }
    for (const key of narrowedKeys(reader, writer, type)) {
      yield reasonAt(
        path,
        `"${key}" in the reader schema may reject values that the writer schema allows`,
      );
    }
    if (
      reader.not &&
      (!writer.not || new Comparison(new Set(), "none").of(writer.not, reader.not).length > 0)
    ) {
      yield reasonAt(
        path,
        `"not" in the reader schema may reject values that the writer schema allows`,
      );
    }
    if (type === "object") yield* this.#compareObjects(reader, writer, path);
    if (type !== "array") return;
    const count = Math.max(reader.prefixItems?.length ?? 0, writer.prefixItems?.length ?? 0);
    for (let at = 0; at <= count && at < (writer.maxItems ?? Infinity); at++) {
      const read = reader.prefixItems?.[at] ?? reader.items;
      yield* this.of(read, writer.prefixItems?.[at] ?? writer.items, [...path, at]);
    }
  }

  /** Returns the incompatibilities of the reader's best-matching branch. */
  #compareUnion(branches: readonly Rules[], writer: Rules, kind: string, path: Path): string[] {
    const union = Union.of(branches);
    // For each property that the writer restricts to fixed values, pick one of those values. A compatible reader branch
    // must accept all of them, so any branch that rejects the picked value can be ruled out.
    const constants = new Map<string, string | undefined>();
    for (const [name, rules] of kind === "object" ? (writer.properties ?? []) : []) {
      const isWritten = (text: string): boolean =>
        rulesFor(writer, name).every((each) => takes(each, text));
      constants.set(name, [...(outlineOf(rules).values ?? [])].find(isWritten));
    }
    let candidates = union.candidates(kind, (name) => constants.get(name));
    if (candidates.length === 0) {
      const { tag } = union;
      if (tag !== undefined && union.lacks(constants.get(tag))) {
        return [
          reasonAt([...path, tag], `the reader schema does not accept ${constants.get(tag)}`),
        ];
      }
      const sameKindBranches = union.candidates(kind);
      candidates = sameKindBranches.length > 0 ? sameKindBranches : branches;
    }
    // Schema versions usually keep their branch order. If no constants distinguish the branches, the one after the
    // previous match is the most likely, so try it first.
    const first = candidates.indexOf(this.#lastFits.get(branches) ?? ANYTHING) + 1;
    let best: string[] | undefined;
    for (const branch of [...candidates.slice(first), ...candidates.slice(0, first)]) {
      const reasons = this.of(branch, writer, path);
      if (reasons.length < (best?.length ?? Infinity)) best = reasons;
      if (reasons.length > 0) continue;
      this.#lastFits.set(branches, branch);
      break;
    }
    return best ?? [];
  }

  *#compareObjects(reader: Rules, writer: Rules, path: Path): Generator<string> {
    const written = new Set(writer.required);
    for (const name of reader.required ?? []) {
      if (written.has(name) || this.#withDefault.has(reader.properties?.get(name) ?? ANYTHING)) {
        continue;
      }
      yield reasonAt(
        [...path, name],
        "the reader schema requires this property, but the writer schema does not",
      );
    }
    const keysOf = (key: "properties" | "patternProperties"): Set<string> =>
      new Set([reader, writer].flatMap((rules) => [...(rules[key]?.keys() ?? [])]));
    for (const name of keysOf("properties")) {
      const own = rulesFor(writer, name).reduce(both);
      const at = [...path, name];
      const reasons = rulesFor(reader, name).flatMap((rules) => this.of(rules, own, at));
      if (writer.properties?.has(name) === true || !isEmpty(own)) {
        yield* reasons;
      } else if (reasons.length > 0 && this.#leniency !== "all") {
        const reason =
          'only the reader schema declares this property, and the writer schema allows any value for it; use "additionalProperties": false, or set compatibilityPolicy to LENIENT';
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
    const [readNames, ownNames = ANYTHING] = [reader, writer].map((rules) =>
      this.#leniency === "none" ? rules.propertyNames : namesOf(rules),
    );
    yield* this.of(readNames, both({ type: ["string"] }, ownNames), [...path, "*"]);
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
  if (kind === "number" && reader.multipleOf && !isMultiple(step, reader.multipleOf)) {
    yield "multipleOf";
  }
}

function takes(rules: Rules, text: string): boolean {
  return checkOf(rules)(JSON.parse(text)) === undefined;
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
    new Pattern(source).test(name),
  );
  const found = [rules.properties?.get(name) ?? [], matching.map(([, each]) => each)].flat();
  return found.length > 0 ? found : [othersOf(rules)];
}

/**
 * Groups of keywords that are interpreted together, such as `if`, `then` and `else`. `both` takes each group from only
 * one of its two schemas, because mixing them would change their meaning.
 */
const GROUPS = [
  /^(if|then|else)$/,
  /contains$/i,
  /^(items|prefixItems)$/,
  /^(pattern|additional)Properties$/,
];

/**
 * Approximates the intersection: the result accepts at least every value that both `a` and `b` accept. If two keywords
 * cannot be merged, the one from `a` wins.
 */
function both(a: Rules, b: Rules): Rules {
  if (isEmpty(a) || isEmpty(b)) return isEmpty(a) ? b : a;
  const taken = GROUPS.filter((group) => Object.keys(a).some((key) => group.test(key)));
  const added = Object.entries(b).filter(([key]) => !taken.some((group) => group.test(key)));
  const joined: Rules = { ...Object.fromEntries(added), ...a };
  delete joined.unevaluatedItems;
  delete joined.unevaluatedProperties;
  if (a.required && b.required) joined.required = [...new Set(a.required.concat(b.required))];
  if (a.patterns && b.patterns) joined.patterns = [...a.patterns, ...b.patterns];
  if (a.type && b.type && b.type.length < a.type.length) joined.type = b.type;
  if (a.$ref ?? a.allOf) {
    joined.allOf = [a.allOf ?? [], b.allOf ?? [], (a.$ref && b.$ref) ?? []].flat();
  }
  if (a.properties && b.properties) {
    const properties = new Map(b.properties);
    for (const [name, rules] of a.properties) {
      properties.set(name, both(rules, properties.get(name) ?? ANYTHING));
    }
    joined.properties = properties;
  }
  return joined;
}

/**
 * Caches the pairs of objects that `isSame` found to differ. The cache lasts for a whole schema comparison, because a
 * recursive union compares the same pairs many times. Equal pairs are not cached: `isSame` provisionally treats a pair
 * as equal when it meets a cycle, and that assumption may turn out to be wrong.
 */
type Differences = Map<object, Set<object>>;

function isSame(
  a: unknown,
  b: unknown,
  differences: Differences = new Map(),
  pairs = new Pairs<boolean>(),
): boolean {
  if (typeof a !== "object" || typeof b !== "object" || !a || !b) return a === b;
  if (differences.get(a)?.has(b)) return false;
  const result = pairs.once(a, b, true, () => {
    const entriesOf = (of: object): Map<unknown, unknown> =>
      of instanceof Map ? of : new Map(Object.entries(of));
    const first = entriesOf(a);
    const second = entriesOf(b);
    return (
      first.size === second.size &&
      [...first].every(([key, value]) => isSame(value, second.get(key), differences, pairs))
    );
  });
  if (!result) differences.set(a, (differences.get(a) ?? new Set<object>()).add(b));
  return result;
}
