import { rejected } from "../errors.ts";
import { describeType, describeValue } from "./describe-value.ts";
import { didYouMean } from "./nearest.ts";
import { optionHint } from "./option-hints.ts";

/**
 * Returns an error message if `options` has a key that is not in `known`, and otherwise undefined. Plain JavaScript has
 * no type check, so a misspelled option would otherwise silently leave the default in effect. `call` names the function
 * in the message, for example `connect()`.
 */
export function unknownOptions(
  call: string,
  options: object,
  known: Readonly<Record<string, true>>,
): string | undefined {
  const unknown = Object.entries(options)
    .filter(([name, value]) => value !== undefined && !Object.hasOwn(known, name))
    .map(([name]) => name);
  if (unknown.length === 0) return undefined;
  if (Array.isArray(options)) return `${call} takes its options as an object, not an array`;
  const names = unknown.map((name) => JSON.stringify(name));
  const hints = unknown.map((name) => {
    const hint = optionHint(call, name);
    return hint === undefined ? "" : ` (${name}: ${hint})`;
  });
  return `${call} has no option ${names.join(", ")}; its options are ${Object.keys(known).join(", ")}${hints.join("")}`;
}

/**
 * Throws `INVALID_ARGUMENT` unless `options` is an object whose option names are all in `known`. Allocates nothing for
 * such an object, because it runs for every append.
 */
export function checkOptions(
  call: string,
  options: unknown,
  known: Readonly<Record<string, true>>,
): void {
  if (typeof options !== "object" || options === null) {
    const names = Object.keys(known).join(", ");
    throw rejected(
      `${call} expects an object with the options ${names}, not ${describeType(options)}`,
    );
  }
  for (const name in options) {
    if (known[name] === true || (options as Record<string, unknown>)[name] === undefined) continue;
    const problem = unknownOptions(call, options, known);
    if (problem === undefined) return;
    const similar = didYouMean(name, Object.keys(known));
    throw rejected(similar === "" ? problem : `${problem}.${similar}`);
  }
}

/** Throws `INVALID_ARGUMENT` unless the option is a boolean or absent. The string "false" would count as true. */
export function checkFlag(name: string, value: unknown): void {
  if (typeof (value ?? false) === "boolean") return;
  const isCreate = name === "create" && typeof value === "object";
  const hint = isCreate
    ? ": to create a topic with settings, use createTopic(name, { ifMissing: true, … })"
    : "";
  throw rejected(`"${name}" must be true or false, not ${describeValue(value)}${hint}`);
}
