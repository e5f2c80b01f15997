/**
 * Validates values against a JSON Schema. Each schema is converted to a list of closures for the keywords that it uses,
 * so unused keywords add no validation time.
 */
import { skipText } from "../binary.ts";
import { Rejection, reject } from "../format.ts";
import type { Path, Payload } from "../format.ts";
import { checkJsonSize, isList, isObject } from "../json-text.ts";
import type { JsonObject } from "../json-text.ts";
import * as limits from "../limits.ts";
import { Pattern } from "./pattern.ts";
import { identityOf } from "./schema.ts";
import type { Bound, JsonSchema, Rules } from "./schema.ts";
import { Union } from "./unions.ts";

/** A failure is returned rather than thrown, because even valid records fail some branches of a union. */
interface Failure {
  readonly path: Path;
  readonly reason: string;
}

/** The properties or items that have been evaluated. They are tracked only for the `unevaluated…` keywords. */
type Seen = Set<string | number> | undefined;
type Check = (value: unknown, seen?: Seen) => Failure | undefined;

const checks = new WeakMap<Rules, Check>();
/** Union checks memoize their result per object. Incrementing this counter invalidates all those results. */
let round = 0;

/** Invalidates the memoized results. Call it before checking an object that may have changed since its last check. */
export function forgetResults(): void {
  round += 1;
}

export function readJson(payload: Payload): { text: string; value: unknown } {
  const { bytes, at, end } = payload;
  const text = bytes.toString("utf8", at, end);
  if (text.includes("\ufffd")) skipText(payload, end - at);
  if (text.length > 2 * limits.valueDepthMax) checkJsonSize(text, limits.valueDepthMax);
  try {
    return { text, value: JSON.parse(text) };
  } catch {
    // The parser's message quotes the record, which must not get into logs.
    return reject("it is not JSON");
  }
}

export function checkJson({ root }: JsonSchema, payload: Payload): void {
  const failure = checkOf(root)(readJson(payload).value);
  if (failure !== undefined) {
    throw Object.assign(new Rejection(failure.reason), { path: failure.path });
  }
}

export function checkOf(rules: Rules): Check {
  let check = checks.get(rules);
  if (check === undefined) {
    check = withUnevaluated(
      rules,
      all([
        ...valueChecks(rules),
        ...objectChecks(rules),
        ...arrayChecks(rules),
        ...combinedChecks(rules),
      ]),
    );
    checks.set(rules, check);
  }
  return check;
}

function fail(reason: string, ...path: Path): Failure {
  return { path, reason };
}

function all(list: readonly Check[]): Check {
  if (list.length === 1) return list[0] as Check;
  return (value, seen) => {
    for (const check of list) {
      const failure = check(value, seen);
      if (failure !== undefined) return failure;
    }
    return undefined;
  };
}

function checkMember(
  check: Check | undefined,
  value: unknown,
  step: string | number,
  seen: Seen,
): Failure | undefined {
  if (check === undefined) return undefined;
  seen?.add(step);
  const failure = check(value);
  failure?.path.unshift(step);
  return failure;
}

function typeOf(value: unknown): string {
  return value === null ? "null" : isList(value) ? "array" : typeof value;
}

/** Maps each limit keyword, such as `minimum`, to the JSON type of the values that it restricts. */
export const BOUNDS: Readonly<Record<Bound, string>> = {
  minimum: "number",
  maximum: "number",
  exclusiveMinimum: "number",
  exclusiveMaximum: "number",
  minLength: "string",
  maxLength: "string",
  minItems: "array",
  maxItems: "array",
  minProperties: "object",
  maxProperties: "object",
};

function sizeOf(value: unknown): number {
  if (typeof value === "number") return value;
  if (typeof value === "string") {
    return value.replace(/[\ud800-\udbff][\udc00-\udfff]/g, "_").length;
  }
  return (isList(value) ? value : Object.keys(value as object)).length;
}

/** Uses decimal arithmetic, because 19.99 / 0.01 is not an integer in binary floating point. */
export function isMultiple(value: number, divisor: number): boolean {
  if (!Number.isFinite(value)) return false;
  if (Number.isSafeInteger(value) && Number.isInteger(divisor)) return value % divisor === 0;
  const split = (number: number): [digits: bigint, exponent: number] => {
    const [digits = "", exponent] = Math.abs(number).toExponential().replace(".", "").split("e");
    return [BigInt(digits), Number(exponent) - digits.length];
  };
  const [a, aExponent] = split(value);
  const [b, bExponent] = split(divisor);
  const scale = 10n ** BigInt(Math.abs(aExponent - bExponent));
  return (aExponent > bExponent ? (a * scale) % b : a % (b * scale)) === 0n;
}

function* valueChecks(rules: Rules): Generator<Check> {
  const { type, multipleOf, patterns = [] } = rules;
  if (type !== undefined) {
    const takesIntegers = type.includes("integer");
    yield (value) => {
      if ((takesIntegers && Number.isInteger(value)) || type.includes(typeOf(value))) {
        return undefined;
      }
      return fail(
        type.length === 0 ? "is not allowed" : `must be ${type.join(" or ")}, not ${typeOf(value)}`,
      );
    };
  }
  for (const values of [rules.enum, rules.const]) {
    if (values === undefined) continue;
    const allowed = new Set(values);
    const reason = `must be ${values.join(" or ")}`;
    yield (value) => (allowed.has(identityOf(value)) ? undefined : fail(reason));
  }
  for (const [key, boundType] of Object.entries(BOUNDS)) {
    const bound = rules[key as Bound];
    if (bound === undefined) continue;
    const isLower = /min/i.test(key);
    const isInclusive = !key.startsWith("exclusive");
    yield (value) => {
      if (typeOf(value) !== boundType) return undefined;
      const size = sizeOf(value);
      const fits = size === bound ? isInclusive : size > bound === isLower;
      return fits ? undefined : fail(`violates "${key}": ${bound}`);
    };
  }
  if (multipleOf !== undefined) {
    const reason = `must be a multiple of ${multipleOf}`;
    yield (value) =>
      typeof value !== "number" || isMultiple(value, multipleOf) ? undefined : fail(reason);
  }
  for (const pattern of patterns) {
    const reason = pattern.ambiguity ?? `must match ${pattern.text}`;
    yield (value) => (typeof value !== "string" || pattern.test(value) ? undefined : fail(reason));
  }
}

function* objectChecks(rules: Rules): Generator<Check> {
  const { required = [], properties = [], patternProperties = [], dependentSchemas = [] } = rules;
  for (const [name, dependent] of dependentSchemas) {
    const check = checkOf(dependent);
    yield (value, seen) =>
      isObject(value) && Object.hasOwn(value, name) ? check(value, seen) : undefined;
  }
  const named = new Map([...properties].map(([name, each]) => [name, checkOf(each)]));
  const patterns = [...patternProperties].map(
    ([source, each]) => [new Pattern(source), checkOf(each)] as const,
  );
  const [others, names] = [rules.additionalProperties, rules.propertyNames].map(
    (each) => each && checkOf(each),
  );
  if (required.length + named.size + patterns.length === 0 && !others && !names) return;
  yield (value, seen) => {
    if (!isObject(value)) return undefined;
    for (const name of required) if (!Object.hasOwn(value, name)) return fail("is required", name);
    for (const name in value) {
      if (names?.(name) !== undefined) return fail("has a name that is not allowed", name);
      let check = named.get(name);
      for (const [pattern, more] of patterns) {
        if (pattern.test(name)) check = check === undefined ? more : all([check, more]);
      }
      const failure = checkMember(check ?? others, value[name], name, seen);
      if (failure !== undefined) return failure;
    }
    return undefined;
  };
}

function* arrayChecks(rules: Rules): Generator<Check> {
  const { prefixItems = [], items, contains, minContains = 1, maxContains = Infinity } = rules;
  if (prefixItems.length > 0 || items !== undefined) {
    const first = prefixItems.map(checkOf);
    const others = items && checkOf(items);
    yield (value, seen) => {
      let failure: Failure | undefined;
      for (let at = 0; isList(value) && at < value.length && failure === undefined; at++) {
        failure = checkMember(first[at] ?? others, value[at], at, seen);
      }
      return failure;
    };
  }
  if (contains !== undefined) {
    const check = checkOf(contains);
    yield (value, seen) => {
      if (!isList(value)) return undefined;
      const found = [...value.keys()].filter((at) => check(value[at]) === undefined);
      for (const at of found) seen?.add(at);
      const fits = found.length >= minContains && found.length <= maxContains;
      return fits
        ? undefined
        : fail(`has the wrong number of items matching "contains" (found ${found.length})`);
    };
  }
  if (rules.uniqueItems === true) {
    yield (value) =>
      isList(value) && new Set(value.map(identityOf)).size < value.length
        ? fail("has duplicate items")
        : undefined;
  }
}

/** Checks one branch. The properties or items that it evaluates are added to `seen` only if it succeeds. */
function attempt(check: Check, value: unknown, seen: Seen): Failure | undefined {
  const own: Seen = seen && new Set();
  const failure = check(value, own);
  if (failure === undefined) own?.forEach((step) => seen?.add(step));
  return failure;
}

function* combinedChecks(rules: Rules): Generator<Check> {
  const { $ref, allOf = [] } = rules;
  let target: Check | undefined;
  // Compile the target lazily, because references can form a cycle.
  if ($ref !== undefined) yield (value, seen) => (target ??= checkOf($ref))(value, seen);
  yield* allOf.map(checkOf);
  for (const key of ["anyOf", "oneOf"] as const) {
    const branches = rules[key];
    if (branches !== undefined) yield unionCheck(key, branches);
  }
  const [not, condition, then, otherwise] = [rules.not, rules.if, rules.then, rules.else].map(
    (each) => each && checkOf(each),
  );
  if (not) yield (value) => (not(value) ? undefined : fail('must not match the "not" schema'));
  if (condition) {
    yield (value, seen) => (attempt(condition, value, seen) ? otherwise : then)?.(value, seen);
  }
}

function unionCheck(key: "anyOf" | "oneOf", branches: readonly Rules[]): Check {
  const union = Union.of(branches);
  const checksOf = new Map(branches.map((branch) => [branch, checkOf(branch)]));
  const reason = `does not match any schema in "${key}"`;
  const among = (candidates: readonly Rules[], value: unknown, seen: Seen): Failure | undefined => {
    let matches = 0;
    let deepest: Failure | undefined;
    for (const branch of candidates) {
      const failure = attempt(checksOf.get(branch) as Check, value, seen);
      if (failure === undefined) matches += 1;
      else if (failure.path.length > (deepest?.path.length ?? 0)) deepest = failure;
      if (matches > 0 && key === "anyOf" && seen === undefined) break;
    }
    if (matches === 0) return deepest ?? fail(reason);
    return matches > 1 && key === "oneOf"
      ? fail('matches more than one schema in "oneOf"')
      : undefined;
  };
  // If several candidate branches remain, each may check the same children. Without memoization, the time would grow
  // exponentially with the depth of the record.
  const results = new WeakMap<
    object,
    { failure: Failure | undefined; steps: Seen; round: number }
  >();
  return (value, seen) => {
    const constantOf = isObject(value) ? (name: string) => constantIn(value, name) : undefined;
    const candidates = union.candidates(typeOf(value), constantOf);
    if (
      candidates.length === 0 &&
      union.tag !== undefined &&
      union.lacks(constantOf?.(union.tag))
    ) {
      return fail(reason, union.tag);
    }
    if (candidates.length < 2 || typeof value !== "object" || value === null) {
      return among(candidates, value, seen);
    }
    let result = results.get(value);
    if (result?.round !== round || (seen && !result.steps)) {
      const steps: Seen = seen && new Set();
      result = { failure: among(candidates, value, steps), steps, round };
      results.set(value, result);
    }
    result.steps?.forEach((step) => seen?.add(step));
    // Return a copy, because callers modify the path.
    return result.failure && fail(result.failure.reason, ...result.failure.path);
  };
}

/**
 * Returns a primitive property value as JSON text, which is used to rule out union branches. Returns undefined for
 * objects and arrays, which the branches check themselves: serializing them here would repeat at every nesting level.
 */
function constantIn(object: JsonObject, name: string): string | undefined {
  const value = Object.hasOwn(object, name) ? object[name] : undefined;
  return value === null || typeof value !== "object" ? JSON.stringify(value) : undefined;
}

function withUnevaluated(rules: Rules, check: Check): Check {
  const [items, properties] = [rules.unevaluatedItems, rules.unevaluatedProperties].map(
    (each) => each && checkOf(each),
  );
  if (items === undefined && properties === undefined) return check;
  return (value, seen) => {
    const own: Seen = new Set();
    let failure = check(value, own);
    const members = isList(value) ? value.entries() : isObject(value) ? Object.entries(value) : [];
    for (const [step, member] of members) {
      if (own.has(step)) seen?.add(step);
      else failure ??= checkMember(isList(value) ? items : properties, member, step, seen);
    }
    return failure;
  };
}
