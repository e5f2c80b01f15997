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
