import { rejected } from "../errors.ts";
import { topicNameCharsMax } from "../limits.ts";
import { textPrefix } from "../printable.ts";

/** Names the type of a value, such as "an array". It reveals no content, so it is safe for records and secrets. */
export function describeType(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (Array.isArray(value)) return "an array";
  if (typeof value !== "object") return `a ${typeof value}`;
  // `instanceof` fails for objects from another realm, as in Jest.
  const tag = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (tag === "Object") return "an object";
  return `${/^[AEIO]/.test(tag) ? "an" : "a"} ${tag}`;
}

/**
 * Shows an invalid argument in an error message: a primitive by its value, and anything else by its type. `String()`
 * would print `["a"]` as `a`, and an object as `[object Object]`.
 */
export function describeValue(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(textPrefix(value, topicNameCharsMax));
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "number" || typeof value === "boolean") return String(value);
  return describeType(value);
}

/**
 * Throws `INVALID_ARGUMENT` if the value is an array or a plain object, which string conversion would turn into `a,b`
 * or `[object Object]`. An array with exactly one element is accepted, as are all other values, because released
 * clients convert them to usable strings.
 */
export function checkScalar(name: string, expected: string, value: unknown): void {
  const isComposite = Array.isArray(value)
    ? value.length !== 1
    : typeof value === "object" && value?.toString === Object.prototype.toString;
  if (isComposite) throw rejected(`${name} must be ${expected}, not ${describeType(value)}`);
}

/** Throws `INVALID_ARGUMENT` unless the value is an array. `usage` shows a correct call. */
export function checkArray(name: string, value: unknown, usage: string): void {
  if (Array.isArray(value)) return;
  throw rejected(`${name} must be an array, not ${describeType(value)}: use ${usage}`);
}
