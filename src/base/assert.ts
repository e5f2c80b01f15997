/** A broken invariant, which means a bug in proglog. It is never caught, so the process crashes. */
export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

/** Throws an `AssertionError` if an invariant is broken. Other failures are `ProglogError`s. */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}
