import { type Path, Rejection } from "../format.ts";
import { parseJsonSchema } from "./schema.ts";
import { checkOf, forgetResults } from "./validate.ts";

/**
 * Returns the check that a validating topic applies, so that a client can validate values before sending them. It needs
 * no thread or deadline, because the schema is the application's own. Returns undefined unless `text` is a valid,
 * self-contained schema.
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
