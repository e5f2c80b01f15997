import { type Path, Refusal } from "../format.ts";
import { parseJsonSchema } from "./schema.ts";
import { checkOf, forgetResults } from "./validate.ts";

/**
 * The check of a validating topic, for a client that wants to know before it sends. It needs no thread and
 * no deadline, because the schema is the program's own. Undefined if the text is not a schema by itself.
 */
export function jsonCheckOf(
  text: string,
): ((value: unknown) => { readonly path: Path; readonly reason: string } | undefined) | undefined {
  try {
    const check = checkOf(parseJsonSchema({ type: "JSON", text, references: [] }).root);
    return (value) => {
      // A program can change an object and send it again.
      forgetResults();
      return check(value);
    };
  } catch (caught) {
    if (caught instanceof Refusal) return undefined;
    throw caught;
  }
}
