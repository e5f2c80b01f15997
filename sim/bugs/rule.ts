import type { Violation } from "../checkers/index.ts";

/** Also matches V8's messages, because `ProglogError.from` and some checkers drop the error's name. */
const LANGUAGE_ERROR =
  /\b(Reference|Type|Syntax)Error\b| is not (defined|a function|a constructor|iterable)\b|Cannot (read|set|destructure) propert|before initialization/;

const PRODUCT_ERROR = /\b(Assertion|Proglog)Error: .*/;

/**
 * The rule that a run broke first; later violations can be mere consequences. For an error that the
 * product threw, the rule is its name and message, with `N` for each number.
 *
 * Undefined if the run passed, or if it only shows that the substitution or the script is broken.
 */
export function brokenRule(violations: readonly Violation[]): string | undefined {
  if (violations.some(({ message }) => LANGUAGE_ERROR.test(message))) return undefined;
  const [first] = violations;
  if (first?.rule !== "assertion") return first?.rule;
  return PRODUCT_ERROR.exec(first.message)?.[0].replaceAll(/\d+/g, "N");
}
