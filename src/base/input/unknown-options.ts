/**
 * The error message for options that are not in `known`; undefined if there are none. It helps
 * JavaScript programs, which would otherwise run with defaults. `call` starts the message, for
 * example `connect()`.
 */
export function unknownOptions(
  call: string,
  options: object,
  known: Readonly<Record<string, true>>,
): string | undefined {
  const unknown = Object.entries(options)
    .filter(([name, value]) => value !== undefined && !Object.hasOwn(known, name))
    .map(([name]) => JSON.stringify(name));
  if (unknown.length === 0) return undefined;
  if (Array.isArray(options)) return `${call} takes its options as an object, not an array`;
  return `${call} has no option ${unknown.join(", ")}; its options are ${Object.keys(known).join(", ")}`;
}
