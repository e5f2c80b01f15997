import { type Path, Rejection } from "../format.ts";
import { parseJsonSchema } from "./schema.ts";
import { checkOf, forgetResults } from "./validate.ts";

/**
 * Returns a function with which a client can validate values before sending them. It performs the same check as the
 * server's schema validation. It needs no worker thread or deadline, because the application trusts its own schema.
 * Returns undefined unless `text` is a valid, self-contained schema.
 */
export function jsonCheckOf(
  text: string,
): ((value: unknown) => { readonly path: Path; readonly reason: string } | undefined) | undefined {
  try {
    const check = checkOf(parseJsonSchema({ type: "JSON", text, references: [] }).root);
    return (value) => {
      // Clear the memoized results, because an application can mutate an object and send it again.
      forgetResults();
      return check(value);
    };
  } catch (caught) {
    if (caught instanceof Rejection) return undefined;
    throw caught;
  }
}
