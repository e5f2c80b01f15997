import { throwToCaller } from "./caller-stack.ts";
import { ProglogError } from "./errors.ts";

/**
 * Converts the error of a read-only call to a `ProglogError`. The `notAppended` property is irrelevant for such a call,
 * so it is made non-enumerable to keep it out of printed errors. Programs can still read the property.
 */
export function readError(caught: unknown): ProglogError {
  const error = ProglogError.from(caught);
  for (let one: unknown = error; one instanceof ProglogError; one = one.cause) {
    Object.defineProperty(one, "notAppended", { enumerable: false });
  }
  return error;
}

/** Runs `call` and converts its rejection with `readError`. */
export async function reading<T>(call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    return throwToCaller(readError(error));
  }
}
