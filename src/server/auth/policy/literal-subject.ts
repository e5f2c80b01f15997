/**
 * A matcher can build a pattern from the subject, as in `keyMatch(r.obj, r.sub + "-*")`. The subject of a token can
 * contain `*`, `|` or `(`, which must not widen that pattern. So each such use is wrapped in a call of `literalSubject`.
 */
import { isClientName } from "../identity.ts";

/** The name under which Casbin knows `literalSubject`. */
export const LITERAL_SUBJECT = "literalSubject";

/** Has no special meaning in any pattern syntax, and occurs in no name. */
const NO_NAME = "\0";

/** A string literal, the start of a call, a name with its attributes, or a character that nests or separates. */
const TOKEN = /"[^"]*"|'[^']*'|(?<!\.)\b\w+\s*\(|\w+(?:\.\w+)?|[()[\],]/g;
const PATTERN_FUNCTION = /^(?:key|regex|glob)\w*\s*\($/;

/**
 * Returns the subject if it is safe in a pattern. Any other subject has characters that no topic name has, so its
 * replacement matches the same topics as its literal text would: none. With `/:`, Casbin's path patterns can loop
 * forever.
 */
export function literalSubject(subject: string): string {
  const isPlain = isClientName(subject) || /^[\w-]+$/.test(subject);
  return isPlain && !subject.includes("/:") ? subject : NO_NAME;
}

/**
 * Wraps each use of the request's subject in the pattern argument of a matching function. `subject` is the name of that
 * part of the request, such as `r_sub`. Rules for `eval` spell it `r.sub`.
 */
export function withLiteralSubject(expression: string, subject: string): string {
  const open: { readonly takesPattern: boolean; isInPattern: boolean }[] = [];
  return expression.replaceAll(TOKEN, (token) => {
    const innermost = open.at(-1);
    if (token.endsWith("(") || token === "[") {
      open.push({ takesPattern: PATTERN_FUNCTION.test(token), isInPattern: false });
    } else if (token === ")" || token === "]") {
      open.pop();
    } else if (token === "," && innermost?.takesPattern === true) {
      innermost.isInPattern = true;
    } else if (open.some(({ isInPattern }) => isInPattern)) {
      // The token can continue with a method, as in `r_sub.toLowerCase`.
      const name = token.slice(0, subject.length);
      const rest = token.slice(subject.length);
      const isSubject = name.replace(".", "_") === subject && !/^\w/.test(rest);
      if (isSubject) return `${LITERAL_SUBJECT}(${name})${rest}`;
    }
    return token;
  });
}
