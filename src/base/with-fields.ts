/** The type of `{ ...base, ...fields }`. The conditional type applies it to each member if `Base` is a union. */
type WithFields<Base, Fields> = Base extends unknown ? Omit<Base, keyof Fields> & Fields : never;

/**
 * A faster equivalent of `{ ...base, ...fields }`. On Node 20, an object literal that begins with a spread and adds a
 * field takes more than a microsecond, and creates garbage that survives young-generation collections. This function is
 * six times as fast. An object literal that lists every field explicitly is faster still.
 */
export function withFields<Base extends object, const Fields extends object>(
  base: Base,
  fields: Fields,
): WithFields<Base, Fields> {
  const copy: object = Object.assign({}, base, fields);
  return copy as WithFields<Base, Fields>;
}

/** Like `{ ...defaults, ...given }`, except that an undefined field in `given` does not override the default. */
export function withDefaults<T extends object>(defaults: T, given: Partial<T> | undefined): T {
  const defined = Object.entries(given ?? {}).filter(([, value]) => value !== undefined);
  return Object.assign({}, defaults, Object.fromEntries(defined));
}
