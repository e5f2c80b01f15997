/**
 * Finds the branches of `anyOf` or `oneOf` that a value can match, by its type and its constants, such as `"kind":
 * "refund"`. Otherwise every branch would have to be tried at each level of a recursive union.
 */
import type { Rules } from "./schema.ts";

/** The types and values that a schema can accept. Values are canonical JSON (see `identityOf`). */
interface Outline {
  /** Never contains "integer", which counts as "number". */
  readonly types: ReadonlySet<string> | undefined;
  readonly values: ReadonlySet<string> | undefined;
}

/** For each property that is restricted to constants, the values that it may have if it is present. */
type Constants = ReadonlyMap<string, ReadonlySet<string>>;

interface Branch extends Outline {
  readonly rules: Rules;
  readonly constants: Constants;
}

/** Returns the constant value of an object's property, or undefined if there is none or it is unknown. */
export type ConstantOf = (name: string) => string | undefined;

export class Union {
  static readonly #known = new WeakMap<readonly Rules[], Union>();

  /** The discriminator: the property whose constants distinguish the most branches. */
  readonly tag: string | undefined;
  readonly #branches: readonly Branch[];
  readonly #byType = new Map<string, readonly Rules[]>();
  readonly #byTag = new Map<string, Branch[]>();
  readonly #untagged: Branch[] = [];

  static of(branches: readonly Rules[]): Union {
    return remembered(Union.#known, branches, () => new Union(branches));
  }

  private constructor(branches: readonly Rules[]) {
    this.#branches = branches.map((rules) => ({
      ...outlineOf(rules),
      rules,
      constants: constantsOf(rules),
    }));
    this.tag = tagOf(this.#branches);
    for (const branch of this.#branches) {
      const values = this.tag === undefined ? undefined : branch.constants.get(this.tag);
      if (values === undefined) this.#untagged.push(branch);
      for (const value of values ?? []) remembered(this.#byTag, value, () => []).push(branch);
    }
  }

  /**
   * Returns the branches that may accept a value of the given JSON type. All other branches are certain to reject it.
   * For an object, pass `constantOf` to also rule out branches by the values of its properties.
   */
  candidates(type: string, constantOf?: ConstantOf): readonly Rules[] {
    if (constantOf !== undefined && this.tag !== undefined) return this.#select(type, constantOf);
    return this.#byType.get(type) ?? remembered(this.#byType, type, () => this.#select(type));
  }

  #select(type: string, constantOf?: ConstantOf): Rules[] {
    const tag = this.tag === undefined ? undefined : constantOf?.(this.tag);
    const found: Rules[] = [];
    const lists = tag === undefined ? [this.#branches] : [this.#byTag.get(tag), this.#untagged];
    for (const branches of lists) {
      for (const { rules, types, constants } of branches ?? []) {
        if (types?.has(type) === false) continue;
        if (constantOf === undefined || agrees(constants, constantOf)) found.push(rules);
      }
    }
    return found;
  }

  /** Whether a discriminator value is given, but no branch lists it. */
  lacks(tag: string | undefined): boolean {
    return tag !== undefined && !this.#byTag.has(tag);
  }
}

function agrees(constants: Constants, constantOf: ConstantOf): boolean {
  for (const [name, values] of constants) {
    const value = constantOf(name);
    if (value !== undefined && !values.has(value)) return false;
  }
  return true;
}

function tagOf(branches: readonly Branch[]): string | undefined {
  // Choose the property with the most distinct lists of allowed values across the branches. Duplicates count once,
  // because an enum that all branches share does not help to tell them apart.
  const lists = new Map<string, Set<string>>();
  let tag: string | undefined = undefined;
  let most: number = 0;
  for (const { constants } of branches) {
    for (const [name, values] of constants) {
      const { size } = remembered(lists, name, () => new Set<string>()).add([...values].join());
      if (size > most) [tag, most] = [name, size];
    }
  }
  return tag;
}

const outlines = new WeakMap<Rules, Outline>();
const constants = new WeakMap<Rules, Constants>();

/**
 * Returns the types and values that a schema can accept. The recursion needs no cycle check, because the parser rejects
 * any `$ref` cycle that does not descend into a property or an array item.
 */
export function outlineOf(rules: Rules): Outline {
  return remembered(outlines, rules, () => {
    const types = rules.type?.map((type) => (type === "integer" ? "number" : type));
    const common = (key: keyof Outline, own: readonly string[] | undefined) =>
      intersection([
        own && new Set(own),
        ...partsOf(rules).map((part) => outlineOf(part)[key]),
        ...unionsOf(rules).map((branches) => union(branches.map((each) => outlineOf(each)[key]))),
      ]);
    return { types: common("types", types), values: common("values", rules.const ?? rules.enum) };
  });
}

function constantsOf(rules: Rules): Constants {
  return remembered(constants, rules, () => {
    const found = new Map<string, ReadonlySet<string>>();
    const add = (name: string, values: Values): void => {
      if (values !== undefined) found.set(name, intersection([values, found.get(name)]) ?? values);
    };
    for (const [name, property] of rules.properties ?? []) add(name, outlineOf(property).values);
    for (const part of partsOf(rules)) {
      constantsOf(part).forEach((values, name) => add(name, values));
    }
    for (const branches of unionsOf(rules)) {
      const all = branches.map(constantsOf);
      for (const name of all[0]?.keys() ?? []) add(name, union(all.map((each) => each.get(name))));
    }
    return found;
  });
}

function partsOf({ $ref, allOf = [] }: Rules): readonly Rules[] {
  return $ref === undefined ? allOf : [$ref, ...allOf];
}

function unionsOf({ anyOf, oneOf }: Rules): (readonly Rules[])[] {
  return [anyOf, oneOf].filter((branches) => branches !== undefined);
}

/** Undefined stands for all values. */
type Values = ReadonlySet<string> | undefined;

function intersection(sets: readonly Values[]): Values {
  return sets.reduce((a, b) => (a && b ? new Set([...a].filter((each) => b.has(each))) : (a ?? b)));
}

function union(sets: readonly Values[]): Values {
  return sets.includes(undefined) ? undefined : new Set(sets.flatMap((each) => [...(each ?? [])]));
}

function remembered<Key, Value>(
  known: { get(key: Key): Value | undefined; set(key: Key, value: Value): unknown },
  key: Key,
  compute: () => Value,
): Value {
  let value = known.get(key);
  if (value === undefined) known.set(key, (value = compute()));
  return value;
}
