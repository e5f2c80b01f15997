/**
 * Static checks of a Casbin expression, which is a model's matcher, or a rule for `eval` in a policy line. Casbin
 * writes `r.sub` as `r_sub`.
 */
import { shown } from "../untrusted-text.ts";

/**
 * The placeholder syntaxes in Casbin's path patterns: `/:id` and `/{id}`. In each tuple, `functions` detects the Casbin
 * functions that use the syntax, `start` is the text that opens a placeholder, and `whole` matches a complete one.
 */
const PLACEHOLDERS: readonly (readonly [functions: RegExp, start: string, whole: RegExp])[] = [
  [/\bkey(?:Match|Get)2\(/, "/:", /(.*):[^/]+(.*)/],
  [/\bkeyMatch[345]\(/, "/{", /(.*)\{[^/]+\}(.*)/],
];
/**
 * The text that Casbin substitutes for a placeholder such as `:id`. `problemOfPattern` simulates Casbin's substitution
 * loop and must insert exactly this text, because the inserted characters affect what the next iteration matches.
 */
const REPLACEMENT = "[^/]+";
const LITERAL = /"[^"]*"|'[^']*'/g;

/**
 * Returns a mistake in the expression that Casbin would silently accept, or undefined. Casbin treats an unknown
 * function's result and an unknown attribute as undefined: `!isBlocked(r.sub)` is true for every subject, and a line
 * that denies by `r.sub.Team` never matches.
 */
export function problemOfExpression(
  expression: string,
  functions: ReadonlySet<string>,
): string | undefined {
  const code = expression.replaceAll(LITERAL, "''");
  for (const [, name = ""] of code.matchAll(/(?<![\w$.])([A-Za-z_$][\w$]*)\s*\(/g)) {
    if (name === "in" || name === "eval" || functions.has(name)) continue;
    return `calls ${shown(name)}, which is neither a Casbin function nor a role definition`;
  }
  for (const [attribute, name = ""] of code.matchAll(/\b[rp]\d*[._]\w+\.(\w+)/g)) {
    if (name in String.prototype) continue;
    return `reads ${shown(attribute.replace("_", "."))}, but request and policy fields are plain strings without attributes`;
  }
  return (expression.match(LITERAL) ?? [])
    .map((literal) => problemOfPattern(expression, literal.slice(1, -1)))
    .find((problem) => problem !== undefined);
}

/**
 * Returns an error message if the pattern would send Casbin into an infinite loop, and undefined otherwise. Casbin
 * replaces placeholders (`/:id`, `/{id}`) until none remain. It can never replace an incomplete one (`/:`, `/{id`), so
 * it would block the event loop forever.
 */
export function problemOfPattern(expression: string, pattern: string): string | undefined {
  for (const [functions, start, whole] of PLACEHOLDERS) {
    if (!functions.test(expression)) continue;
    let rest = pattern;
    while (rest.includes(start)) {
      const next = rest.replace(whole, `$1${REPLACEMENT}$2`);
      if (next === rest) return `has an incomplete placeholder in the pattern ${shown(pattern)}`;
      rest = next;
    }
  }
  return undefined;
}

/**
 * Whether `field` appears exactly once in the matcher, as part of one of the expressions in `contexts`, such as
 * `r_act==p_act`.
 */
export function isOnlyUsedIn(matcher: string, field: string, contexts: readonly string[]): boolean {
  const uses = matcher.match(/\w+/g)?.filter((name) => name === field) ?? [];
  return uses.length === 1 && contexts.some((context) => matcher.includes(context));
}

/**
 * Whether the matcher uses the request field `part` (such as `r_obj`) only as an argument of pattern functions such as
 * `keyMatch`. Returns false if the matcher does not use the field at all.
 */
export function isOnlyMatchedByPattern(matcher: string, part: string): boolean {
  const calls = matcher.match(/\b(?:key|regex|glob)\w*\([^()]*\)/g) ?? [];
  const others = calls.reduce((rest, call) => rest.replace(call, ""), matcher);
  return calls.some((call) => call.includes(part)) && !others.includes(part);
}
