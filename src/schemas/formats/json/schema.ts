/** Parses JSON Schema drafts 4 to 2020-12, converts their keywords to the newest draft, and resolves references. */
import { checkDepth, reject, within } from "../format.ts";
import type { Schema } from "../format.ts";
import { isList, isObject, isStrings, parseJson, printJson, withSortedKeys } from "../json-text.ts";
import type { JsonObject } from "../json-text.ts";
import { Pattern } from "./pattern.ts";

export type Bound =
  `${"min" | "max"}${"imum" | "Length" | "Items" | "Properties"}` | `exclusive${"Min" | "Max"}imum`;
type Single =
  | "$ref"
  | "not"
  | "if"
  | "then"
  | "else"
  | "items"
  | "contains"
  | "propertyNames"
  | "additionalProperties"
  | `unevaluated${"Items" | "Properties"}`;

/** The keywords of a schema that restrict values. */
export type Rules = Partial<
  Record<Bound | "multipleOf" | "minContains" | "maxContains", number> &
    // The values of `enum` and `const` are stored as canonical JSON (see `identityOf`).
    Record<"type" | "required" | "enum" | "const", readonly string[]>
> & { [Key in Single]?: Rules } & {
  [Key in "allOf" | "anyOf" | "oneOf" | "prefixItems"]?: readonly Rules[];
} & {
  [Key in "properties" | "patternProperties" | "dependentSchemas"]?: ReadonlyMap<string, Rules>;
} & {
  /** A parsed schema has at most one `pattern`. The compatibility check merges schemas, which can result in several. */
  patterns?: readonly Pattern[];
  uniqueItems?: boolean;
};

export interface JsonSchema {
  readonly text: string;
  readonly root: Rules;
  readonly withDefault: ReadonlySet<Rules>;
  /** The first `Pattern.ambiguity` in the schema. */
  readonly ambiguity: string | undefined;
}

export const ANYTHING: Rules = {};
export const NOTHING: Rules = { type: [] };
export const TYPES: readonly string[] = [
  "null",
  "boolean",
  "object",
  "array",
  "number",
  "integer",
  "string",
];

/** A canonical JSON text, which is the same for equal values. */
export function identityOf(value: unknown): string {
  return JSON.stringify(withSortedKeys(value));
}

interface Scope {
  readonly base: string;
  /** The JSON Schema draft: 4, 6, 7, 2019 or 2020. If there is no `$schema`, the keywords of all drafts apply. */
  readonly draft: number | undefined;
  readonly owner: Schema;
  readonly depth: number;
}

/** A placeholder base URL for resolving relative references. Nothing is fetched from it. */
const ROOT_URL = "schema://registry/";
const SINCE_2019 = /^(dependent|unevaluated|prefixItems|m..Contains)/;

// The keywords, by the kind of their value.
const TAKES_SCHEMA =
  /^(not|if|then|else|items|contains|propertyNames|(additional|unevaluated)(Items|Properties))$/;
const TAKES_SCHEMA_LIST = /^((all|any|one)Of|prefixItems)$/;
const TAKES_SCHEMA_MAP =
  /^(properties|patternProperties|dependen(cies|tSchemas|tRequired)|definitions|\$defs)$/;
const TAKES_COUNT = /^(min|max)(Length|Items|Properties|Contains)$/;
const TAKES_NUMBER = /^(m|exclusiveM)(in|ax)imum$/;
const TAKES_STRING = /^(\$ref|\$id|\$schema|\$anchor|title|description|format|pattern)$/;

export function parseJsonSchema(schema: Schema): JsonSchema {
  const parser = new JsonSchemaParser();
  const { json, scope } = parser.load(schema, ROOT_URL);
  parser.resolveReferences();
  const root = parser.parse(json, scope);
  return {
    text: schema.text,
    root,
    withDefault: parser.withDefault,
    ambiguity: parser.ambiguities.get(schema),
  };
}

interface Located {
  readonly json: unknown;
  readonly scope: Scope;
}

class JsonSchemaParser {
  readonly withDefault = new Set<Rules>();
  readonly ambiguities = new Map<Schema, string>();
  readonly #documents = new Map<Schema, Located>();
  readonly #byUrl = new Map<string, Located>();
  readonly #parsed = new Map<unknown, { rules: Rules; scope: Scope }>();
  readonly #references: { rules: Rules; target: string; scope: Scope }[] = [];

  load(owner: Schema, base: string): Located {
    let document = this.#documents.get(owner);
    if (document === undefined) {
      document = {
        json: parseJson(owner.text),
        scope: { base, draft: undefined, owner, depth: 0 },
      };
      this.#documents.set(owner, document);
      this.parse(document.json, document.scope);
      const own = this.#parsed.get(document.json)?.scope.base ?? base;
      for (const { name, schema } of owner.references) {
        this.load(schema, urlOf(name, URL.canParse(name, own) ? own : base)[0]);
      }
    }
    if (!this.#byUrl.has(base)) this.#byUrl.set(base, document);
    return document;
  }

  resolveReferences(): void {
    // The list can grow during the loop, because a target under an unknown keyword is not parsed until now.
    for (const { rules, target, scope } of this.#references) rules.$ref = this.#find(target, scope);
    const finished = new Map<Rules, boolean>();
    const visit = (rules: Rules | undefined): void => {
      if (rules === undefined || finished.get(rules) === true) return;
      if (finished.has(rules)) {
        reject('a "$ref" leads back to itself without descending into a property or item');
      }
      finished.set(rules, false);
      const { $ref, not, allOf, anyOf, oneOf } = rules;
      [$ref, not, rules.if, allOf, anyOf, oneOf].flat().forEach(visit);
      finished.set(rules, true);
    };
    for (const { rules } of this.#references) visit(rules);
  }

  #find(target: string, from: Scope): Rules {
    const missing = (): never =>
      reject(`the "$ref" ${target} is not in the schema or its references; URLs are not fetched`);
    const [path] = target.split("#");
    const named = from.owner.references.find(({ name }) => name === path)?.schema;
    const [url, fragment] = urlOf(target, named === undefined ? from.base : ROOT_URL);
    let { json, scope } = (named ? this.#documents.get(named) : this.#byUrl.get(url)) ?? missing();
    if (/^[^/]/.test(fragment)) {
      const { base } = this.#parsed.get(json)?.scope ?? scope;
      return this.parse((this.#byUrl.get(`${base}#${fragment}`) ?? missing()).json, scope);
    }
    for (const step of fragment.split("/").slice(1)) {
      const key = step.replaceAll("~1", "/").replaceAll("~0", "~");
      scope = this.#parsed.get(json)?.scope ?? scope;
      json = Object.hasOwn(json ?? {}, key) ? (json as JsonObject)[key] : missing();
    }
    return this.parse(json, scope);
  }

  parse(json: unknown, outer: Scope): Rules {
    if (typeof json === "boolean") return json ? ANYTHING : NOTHING;
    if (!isObject(json)) reject(`a schema must be an object or a boolean, not ${printJson(json)}`);
    const known = this.#parsed.get(json);
    if (known !== undefined) return known.rules;
    checkDepth(outer.depth);
    const draft = draftOf(json["$schema"]) ?? outer.draft;
    const isOld = draft !== undefined && draft <= 7;
    const { $ref } = json;
    const isOnlyReference = isOld && $ref !== undefined;
    const scope = { ...outer, draft, depth: outer.depth + 1 };
    if (!isOnlyReference || outer.depth === 0) this.#identify(json, scope);
    const read: JsonObject = {};
    for (const [key, value] of Object.entries(json)) {
      if (isOld && SINCE_2019.test(key)) continue;
      try {
        const result = this.#readKeyword(key, value, scope);
        if (result !== undefined) read[key] = result;
        if (key === "pattern") read["patterns"] = [this.#pattern(value, json["format"], scope)];
      } catch (caught) {
        throw within(key, caught);
      }
    }
    const rules = isOnlyReference ? {} : modernized(read);
    this.#parsed.set(json, { rules, scope });
    if (typeof $ref === "string") this.#references.push({ rules, target: $ref, scope });
    if (json["default"] !== undefined) this.withDefault.add(rules);
    return rules;
  }

  #pattern(text: unknown, format: unknown, { owner }: Scope): Pattern {
    const pattern = new Pattern(text as string, format);
    if (pattern.ambiguity && !this.ambiguities.has(owner)) {
      this.ambiguities.set(owner, pattern.ambiguity);
    }
    return pattern;
  }

  /** Registers the URLs of a schema, and sets the base URL for its subschemas. */
  #identify(json: JsonObject, scope: Scope & { base: string }): void {
    const id = json[scope.draft === 4 ? "id" : "$id"];
    const [base, fragment] = typeof id === "string" ? urlOf(id, scope.base) : [scope.base, ""];
    if (base !== scope.base && !this.#byUrl.has(base)) this.#byUrl.set(base, { json, scope });
    scope.base = base;
    for (const anchor of [fragment, json["$anchor"], json["$dynamicAnchor"]]) {
      if (typeof anchor === "string") this.#byUrl.set(`${base}#${anchor}`, { json, scope });
    }
  }

  /** Validates a keyword's value as the metaschemas require. Returns undefined for a keyword that restricts nothing. */
  #readKeyword(key: string, value: unknown, scope: Scope): unknown {
    const must = (isValid: boolean, what: string): unknown =>
      isValid ? value : reject(`must be ${what}`);
    const child = (json: unknown, step: string | number): Rules => {
      try {
        const isNames = isStrings(json) && /^dependen(cies|tRequired)$/.test(key);
        if (key === "patternProperties") this.#pattern(step, undefined, scope);
        return isNames ? { required: json } : this.parse(json, scope);
      } catch (caught) {
        throw within(step, caught);
      }
    };
    if (key === "items" && isList(value)) return value.map(child);
    if (TAKES_SCHEMA.test(key)) return this.parse(value, scope);
    if (TAKES_SCHEMA_LIST.test(key)) {
      return (must(isList(value) && value.length > 0, "a list of schemas") as unknown[]).map(child);
    }
    if (TAKES_SCHEMA_MAP.test(key)) {
      const entries = Object.entries(must(isObject(value), "an object") as JsonObject);
      const children = new Map(entries.map(([name, json]) => [name, child(json, name)]));
      return key === "definitions" || key === "$defs" ? undefined : children;
    }
    if (TAKES_COUNT.test(key)) {
      return must(Number.isInteger(value) && (value as number) >= 0, "a non-negative integer");
    }
    if (TAKES_NUMBER.test(key)) {
      const mayBeFlag = key.startsWith("exclusive") && (scope.draft ?? 4) === 4;
      return must(
        typeof value === "number" || (mayBeFlag && typeof value === "boolean"),
        "a number",
      );
    }
    if (TAKES_STRING.test(key)) must(typeof value === "string", "a string");
    switch (key) {
      case "type": {
        const types = [value].flat() as string[];
        must(
          types.length > 0 && types.every((type) => TYPES.includes(type)),
          `one of ${TYPES.join(", ")}`,
        );
        return types;
      }
      case "multipleOf":
        return must(Number.isFinite(value) && (value as number) > 0, "a number above 0");
      case "required":
        return must(isStrings(value), "a list of names");
      case "uniqueItems":
        return must(typeof value === "boolean", "true or false") === true ? true : undefined;
      case "enum":
        return (must(isList(value), "a list") as unknown[]).map(identityOf);
      case "const":
        return [identityOf(value)];
      case "$dynamicRef":
      case "$recursiveRef":
        return reject('this keyword is not supported; use "$ref"');
      default:
        return undefined;
    }
  }
}

function modernized({
  additionalItems,
  dependencies,
  dependentRequired,
  ...read
}: JsonObject): Rules {
  if (isList(read["items"])) {
    [read["prefixItems"], read["items"]] = [read["items"], additionalItems];
  }
  for (const [flag, bound] of [
    ["exclusiveMinimum", "minimum"],
    ["exclusiveMaximum", "maximum"],
  ] as const) {
    if (typeof read[flag] === "boolean") read[flag] = read[flag] ? read[bound] : undefined;
  }
  const rules: Rules = Object.fromEntries(
    Object.entries(read).filter(([, value]) => value !== undefined),
  );
  for (const more of [dependencies, dependentRequired] as Rules["dependentSchemas"][]) {
    if (more === undefined) continue;
    if (rules.dependentSchemas === undefined) rules.dependentSchemas = more;
    else rules.allOf = [...(rules.allOf ?? []), { dependentSchemas: more }];
  }
  return rules;
}

function draftOf(url: unknown): number | undefined {
  const found = typeof url === "string" ? /json-schema\.org\/draft[-/](\d+)/.exec(url) : null;
  if (found === null) return undefined;
  return Number(found[1]) >= 4 ? Number(found[1]) : reject("drafts before 4 are not supported");
}

function urlOf(reference: string, base: string): [url: string, fragment: string] {
  const [path = "", fragment = ""] = reference.split("#");
  if (path !== "" && !URL.canParse(path, base)) reject(`"${reference}" is not a valid URL`);
  return [path === "" ? base : new URL(path, base).href, decodeURIComponent(fragment)];
}
