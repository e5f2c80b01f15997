/** Distributes over unions, as an object spread does. */
type WithFields<Base, Fields> = Base extends unknown ? Omit<Base, keyof Fields> & Fields : never;

/**
 * The same as `{ ...base, ...fields }`. On Node 20, an object literal that begins with a spread and
 * adds a field takes more than a microsecond, and its garbage survives collections of the young
 * generation. This takes a sixth of that time; named fields are faster still.
 */
export function withFields<Base extends object, const Fields extends object>(
  base: Base,
  fields: Fields,
): WithFields<Base, Fields> {
  const copy: object = Object.assign({}, base, fields);
  return copy as WithFields<Base, Fields>;
}

/** Like a spread of both, except that a field of `given` that is undefined keeps its default. */
export function withDefaults<T extends object>(defaults: T, given: Partial<T> | undefined): T {
  const defined = Object.entries(given ?? {}).filter(([, value]) => value !== undefined);
  return Object.assign({}, defaults, Object.fromEntries(defined));
}
