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

/**
 * Returns the offset after the last record that was acknowledged to any client before this call. It reads an offset
 * that cannot exist, and takes the log's end from the `OFFSET_OUT_OF_RANGE` error. That value is up to date even on a
 * follower, because a server checks with the leader before it returns this error.
 */
export async function endByError(read: (offset: number) => Promise<unknown>): Promise<number> {
  try {
    await read(Number.MAX_SAFE_INTEGER);
  } catch (error) {
    const { code, details } = ProglogError.from(error);
    if (code === "OFFSET_OUT_OF_RANGE") return Number(details["next"]);
    throw error;
  }
  throw new ProglogError(
    "INTERNAL",
    "cannot determine the end of the log: the server unexpectedly returned a record for the highest possible offset",
  );
}
