import { throwToCaller } from "./caller-stack.ts";
import { ProglogError } from "./errors.ts";

/**
 * The error of a call that appends nothing. `notAppended` has no meaning for it, so it is not
 * enumerable and not printed. Programs can still read it.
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
    "the server returned a record for the highest possible offset",
  );
}
