/**
 * The regular expressions of Serf's filters. Other members send them, and `RegExp` can take exponential time, so RE2
 * matches them: its work is at most the size of the program times the length of the text.
 *
 * Compiling cannot be interrupted, and repetitions can make the program a thousand times as long as its text. So the
 * size is computed from the text first. That needs every token to be understood here, so only a subset of RE2's syntax
 * is supported: literals, `.`, classes, groups, `|`, `* + ?`, `{n,m}`, `^ $` and `\d \w \s`. The subset has no Unicode
 * classes and no case folding, which are slow to compile whatever their size.
 */
import { createRequire } from "node:module";
import type * as Re2 from "re2js";
import type { Matcher } from "#cluster/gossip";
import * as limits from "../limits.ts";

const require = createRequire(import.meta.url);

/** Matches one token of a regular expression: a character class, an escape, `(?:`, `{n,m}`, or a single character. */
const TOKEN = /\[(?:\^|(?!\^))(?:\\.|[^\\])(?:\\.|[^\\\]])*\]|\\.|\(\?:|\{(\d+)(?:,(\d*))?\}|./gsu;
/**
 * RE2's limit on a repetition count such as `{n}`, and on the product of nested counts. A single count above the limit
 * can be clamped without changing what matches, because no tag or member name is that long.
 */
const COUNT_MAX = 1_000;

/** A subexpression in the form passed to RE2, and the number of instructions that it compiles to. */
interface Subexpression {
  readonly text: string;
  readonly steps: number;
  readonly isRepeatable: boolean;
}

/** See `GossipOptions.compileExpression`. */
export function compileExpression(expression: string): Matcher | undefined {
  if (expression.length > limits.gossipExpressionCharsMax) return undefined;
  const text = measured(expression)?.text;
  if (text === undefined) return undefined;
  // Load the library lazily, because most servers never see a filter.
  const { RE2JS, RE2JSException } = require("re2js") as typeof Re2;
  try {
    const compiled = RE2JS.compile(text);
    // Avoid `compiled.test()`: it caches automaton states, which can take up to 8 MiB per expression.
    return (value) => compiled.matcher(value).find();
  } catch (error) {
    if (error instanceof RE2JSException) return undefined;
    throw error;
  }
}

/**
 * Rewrites an expression for RE2 and computes its program size. Returns undefined if the expression is unsupported, or
 * if any part of it exceeds `gossipExpressionStepsMax`.
 */
function measured(expression: string): Subexpression | undefined {
  /** For each open group, the subexpressions that precede it. */
  const outer: Subexpression[][] = [];
  let parts: Subexpression[] = [];
  for (const [token, min, max = min] of expression.matchAll(TOKEN)) {
    let part: Subexpression | undefined;
    if (token === "(" || token === "(?:") {
      outer.push(parts);
      parts = [];
      continue;
    } else if (token === ")") {
      const before = outer.pop();
      if (before === undefined) return undefined;
      part = groupOf(parts);
      parts = before;
    } else if (token === "|") {
      part = { text: token, steps: 2, isRepeatable: false };
    } else if (token === "*") {
      part = repeated(parts.pop(), 0, Infinity);
    } else if (token === "+") {
      part = repeated(parts.pop(), 1, Infinity);
    } else if (token === "?") {
      part = repeated(parts.pop(), 0, 1);
    } else if (min === undefined) {
      part = atomOf(token);
    } else {
      part = repeated(parts.pop(), Number(min), max === "" ? Infinity : Number(max));
    }
    if (part === undefined || part.steps > limits.gossipExpressionStepsMax) return undefined;
    parts.push(part);
  }
  const whole = groupOf(parts);
  return outer.length > 0 || whole.steps > limits.gossipExpressionStepsMax ? undefined : whole;
}

/**
 * Concatenates subexpressions into a group, omitting those that compile to no instructions. They do not count toward
 * the size limit, but RE2 would still spend time copying them for each repetition of the group.
 */
function groupOf(parts: readonly Subexpression[]): Subexpression {
  const filled = parts.filter(({ steps }) => steps > 0);
  const text = `(?:${filled.map((part) => part.text).join("")})`;
  return { text, steps: filled.reduce((sum, { steps }) => sum + steps, 0), isRepeatable: true };
}

/**
 * Builds the repetition `part{min,max}`, and counts its RE2 instructions. Each repetition beyond `min` adds a branch
 * instruction. If `max` is infinite, the loop also needs a jump instruction.
 */
function repeated(
  part: Subexpression | undefined,
  min: number,
  max: number,
): Subexpression | undefined {
  if (part?.isRepeatable !== true || max < min) return undefined;
  const { steps } = part;
  const optional = max === Infinity ? steps + 2 : (max - min) * (steps + 1);
  const upTo = max === Infinity ? "" : Math.min(max, COUNT_MAX);
  const text = `${part.text}{${Math.min(min, COUNT_MAX)},${upTo}}`;
  return { text, steps: steps === 0 ? 0 : min * steps + optional, isRepeatable: false };
}

function atomOf(token: string): Subexpression | undefined {
  const withoutEscapes = token.replace(/\\(?:[dDwWsS]|[^a-zA-Z0-9])/gu, "_");
  // Reject an unterminated `[` or `{`, an unsupported escape, and a named character class such as `[[:alpha:]]`.
  if (/^[[{]$|\\|.\[:/su.test(withoutEscapes)) return undefined;
  // Normalize escapes for RE2. Remove the backslash before a non-ASCII character. Also escape a `-` that follows an
  // escape, so that it is a literal dash and does not form a character range.
  const text = token.replace(
    /\\(.)(-?)/gsu,
    (_, char: string, dash: string) => (char > "~" ? char : `\\${char}`) + (dash && "\\-"),
  );
  return { text, steps: 1, isRepeatable: true };
}
