import type { PolicyModel } from "./model.ts";

/**
 * A matcher condition that compares one part of the request with one field of a policy line, such as `r.sub == p.sub`.
 */
export interface Term {
  /** 0: subject, 1: object, 2: action. */
  readonly part: number;
  readonly field: number;
  /** How the two values are compared: `==`, a function such as `keyMatch`, or a role definition such as `g`. */
  readonly by: string;
}

/** One side of an `||` in the matcher. */
export type Alternative =
  /** Only lines that meet all terms can match. `terms` is never empty. */
  | { readonly terms: readonly Term[] }
  /** A check such as `r.sub == "root"`. It matches every policy line for this subject, and none for other subjects. */
  | { readonly subject: string };

/**
 * Matcher syntax that this simple parser cannot handle. This includes the `in` operator: Casbin gives it the same
 * precedence as `||`, so splitting at `||` and `&&` would group the conditions incorrectly.
 */
const UNSUPPORTED = /[\\?]|\bin\b|\beval\(/;
const LITERAL = /"[^"]*"|'[^']*'/g;

/**
 * Derives from the matcher which lines can match a request, or returns undefined if any line can. Unrecognized
 * conditions are ignored, which can add candidate lines but never removes any.
 */
export function alternativesOf(model: PolicyModel): Alternative[] | undefined {
  const matcher = model.casbin.model.get("m")?.get("m")?.value ?? "";
  if (UNSUPPORTED.test(matcher.replaceAll(LITERAL, "''"))) return undefined;
  const alternatives = split(matcher, "||").map((side) => alternativeOf(side, model));
  return alternatives.every((each) => each !== undefined) ? alternatives : undefined;
}

/**
 * Splits the matcher at `||`, then splits each alternative at `&&`, and removes whitespace. For example, `a && b || c`
 * yields `[["a", "b"], ["c"]]`. Returns `[[]]` if the matcher has unsupported syntax.
 */
export function splitMatcher(model: PolicyModel): string[][] {
  const matcher = model.casbin.model.get("m")?.get("m")?.value ?? "";
  if (/[\\?]|\bin\b/.test(matcher.replaceAll(LITERAL, "''"))) return [[]];
  return split(matcher, "||").map((side) =>
    split(side, "&&").map((condition) => unwrap(condition).replaceAll(/\s/g, "")),
  );
}

function alternativeOf(side: string, model: PolicyModel): Alternative | undefined {
  const conditions = split(side, "&&");
  for (const condition of conditions) {
    const [, part, , subject] = /^\s*(\w+)\s*==\s*(["'])([^"']*)\2\s*$/.exec(condition) ?? [];
    if (part === model.request[0] && subject !== undefined) return { subject };
  }
  const terms = conditions
    .map((condition) => termOf(condition.replaceAll(/\s/g, ""), model))
    .filter((term) => term !== undefined)
    .filter(({ by }) => by === "==" || by === "keyMatch" || model.roles.includes(by));
  return terms.length === 0 ? undefined : { terms };
}

/** Parses a condition such as `r_sub==p_sub` or `keyMatch(r_obj,p_obj)`. Returns undefined for any other form. */
export function termOf(condition: string, { request, fields }: PolicyModel): Term | undefined {
  const [, left = "", right = ""] = /^(\w+)==(\w+)$/.exec(condition) ?? [];
  const [, by = "==", first = left, second = right] =
    /^(\w+)\((\w+),(\w+)(?:,\w+)?\)$/.exec(condition) ?? [];
  const isTurned = by === "==" && request.includes(second);
  const part = isTurned ? second : first;
  const field = isTurned ? first : second;
  const term = { part: request.indexOf(part), field: fields.indexOf(field), by };
  return term.part === -1 || term.field === -1 ? undefined : term;
}

/** Splits an expression at an operator that stands outside of parentheses and literals. */
function split(expression: string, operator: "||" | "&&"): string[] {
  const code = unwrap(expression);
  const parts: string[] = [];
  let start = 0;
  walk(code, (at, depth) => {
    if (depth === 0 && code.startsWith(operator, at)) {
      parts.push(code.slice(start, at));
      start = at + operator.length;
    }
  });
  return [...parts, code.slice(start)];
}

/** Strips parentheses that enclose the whole expression. */
function unwrap(expression: string): string {
  const code = expression.trim();
  let isWrapped = code.startsWith("(");
  walk(code, (at, depth) => {
    if (depth === 0 && at > 0 && at < code.length - 1) isWrapped = false;
  });
  return isWrapped ? unwrap(code.slice(1, -1)) : code;
}

/**
 * Visits each character outside of literals, with the number of parentheses that are open after it.
 */
function walk(code: string, visit: (at: number, depth: number) => void): void {
  let quote = "";
  let depth = 0;
  for (let at = 0; at < code.length; at++) {
    const char = code.charAt(at);
    if (quote !== "") {
      if (char === quote) quote = "";
      continue;
    }
    if (char === '"' || char === "'") quote = char;
    else if ("([".includes(char)) depth += 1;
    else if (")]".includes(char)) depth -= 1;
    visit(at, depth);
  }
}
