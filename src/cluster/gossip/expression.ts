/**
 * Regular expressions of query filters. Other members send them, so the work per expression is
 * limited: the matcher tracks all possible states in parallel instead of backtracking (Thompson,
 * "Regular expression search algorithm", 1968). For each character, every step of the compiled
 * expression is visited at most once, and every part of a character class is tested at most once.
 *
 * Supported are literals, `.`, classes, groups, `|`, `* + ?`, `{n,m}`, `^ $` and the escapes `\d \w
 * \s`. The rest of RE2's syntax is refused.
 */
import { assert } from "#base";
import * as limits from "./limits.ts";

type Test = (char: string) => boolean;

/** Matches one character. All copies made by a repetition share this object. */
interface CharClass {
  readonly kind: "char";
  /** Alternatives. One of them must accept the character; if `negated`, none. */
  readonly tests: readonly Test[];
  readonly negated: boolean;
}

type Step =
  | CharClass
  | { readonly kind: "start" | "end" }
  /** Continues at both positions, relative to this step. */
  | { readonly kind: "split"; readonly a: number; readonly b: number };

/** A part of an expression. The number of its steps is known before they are created. */
interface Part {
  readonly steps: number;
  emit(into: Step[]): void;
}

class Unsupported extends Error {}

/** The result of a match and its cost. */
export interface Evaluation {
  readonly matches: boolean;
  /** The number of compiled steps, visited steps and character tests. */
  readonly work: number;
}

/**
 * Whether a part of `text` matches, like Go's `MatchString`; `^(…)$` matches the whole text.
 * Returns undefined for an unsupported expression, or one that exceeds
 * `limits.gossipExpressionCharsMax` or `limits.gossipExpressionStepsMax`.
 */
export function matchesExpression(expression: string, text: string): boolean | undefined {
  return evaluateExpression(expression, text)?.matches;
}

/** Like `matchesExpression`, with the cost. */
export function evaluateExpression(expression: string, text: string): Evaluation | undefined {
  if (expression.length > limits.gossipExpressionCharsMax) return undefined;
  try {
    const program: Step[] = [];
    const whole = new Parser(expression).parse();
    whole.emit(program);
    assert(program.length === whole.steps, "the number of steps was predicted correctly");
    return run(program, Array.from(text));
  } catch (error) {
    if (error instanceof Unsupported) return undefined;
    throw error;
  }
}

function run(program: readonly Step[], chars: readonly string[]): Evaluation {
  let work = program.length;
  /** For each step and for the end: the position of its last visit plus one. */
  const visits = new Uint32Array(program.length + 1);
  const stack: number[] = [];
  /**
   * Visits a step and all that follow without consuming a character. Adds those that need one to
   * `waiting`.
   */
  const visit = (first: number, position: number, waiting: number[]): void => {
    stack.push(first);
    for (let at = stack.pop(); at !== undefined; at = stack.pop()) {
      if (visits[at] === position + 1) continue;
      visits[at] = position + 1;
      work += 1;
      const step = program[at];
      if (step === undefined) continue;
      if (step.kind === "char") waiting.push(at);
      else if (step.kind === "split") stack.push(at + step.a, at + step.b);
      else if (position === (step.kind === "start" ? 0 : chars.length)) stack.push(at + 1);
    }
  };
  let waiting: number[] = [];
  visit(0, 0, waiting);
  for (const [position, char] of chars.entries()) {
    if (visits[program.length] === position + 1) return { matches: true, work };
    const next: number[] = [];
    // Hundreds of copies of a class may wait for the same character. Each class is tested once.
    const accepted = new Map<CharClass, boolean>();
    for (const at of waiting) {
      const step = program[at] as CharClass;
      let accepts = accepted.get(step);
      if (accepts === undefined) {
        work += step.tests.length;
        accepts = step.tests.some((test) => test(char)) !== step.negated;
        accepted.set(step, accepts);
      }
      if (accepts) visit(at + 1, position + 1, next);
    }
    // A match may also start at the next character.
    visit(0, position + 1, next);
    waiting = next;
  }
  return { matches: visits[program.length] === chars.length + 1, work };
}

const ESCAPES: Readonly<Record<string, Test>> = {
  d: (char) => char >= "0" && char <= "9",
  w: (char) => /^\w$/.test(char),
  s: (char) => " \t\n\f\r".includes(char),
};

class Parser {
  readonly #chars: readonly string[];
  #at = 0;
  #depth = 0;

  constructor(expression: string) {
    this.#chars = Array.from(expression);
  }

  parse(): Part {
    const whole = this.#alternatives();
    if (this.#at < this.#chars.length) throw new Unsupported();
    return whole;
  }

  #alternatives(): Part {
    const parts = [this.#sequence()];
    while (this.#accept("|")) parts.push(this.#sequence());
    return parts.reduceRight((after, part) => either(part, after));
  }

  #sequence(): Part {
    const parts: Part[] = [];
    for (let next = this.#peek(); next !== undefined && next !== "|" && next !== ")";) {
      parts.push(this.#repeated());
      next = this.#peek();
    }
    return sequence(parts);
  }

  #repeated(): Part {
    let part = this.#atom();
    if (this.#accept("*")) part = repeat(part, 0, Infinity);
    else if (this.#accept("+")) part = repeat(part, 1, Infinity);
    else if (this.#accept("?")) part = repeat(part, 0, 1);
    else if (this.#accept("{")) part = this.#counted(part);
    // A second quantifier would make the repetition lazy or possessive, or repeat it.
    if (["*", "+", "?", "{"].includes(this.#peek() ?? "")) throw new Unsupported();
    return part;
  }

  #counted(part: Part): Part {
    const min = this.#number() ?? fail();
    let max: number | undefined = min;
    if (this.#accept(",")) max = this.#number() ?? Infinity;
    if (!this.#accept("}") || max < min) throw new Unsupported();
    return repeat(part, min, max);
  }

  #number(): number | undefined {
    let digits = "";
    for (let next = this.#peek(); next !== undefined && ESCAPES["d"]?.(next);) {
      digits += this.#take();
      next = this.#peek();
    }
    return digits === "" ? undefined : Number(digits);
  }

  #atom(): Part {
    const char = this.#take();
    switch (char) {
      case "(":
        return this.#group();
      case "[":
        return this.#class();
      case ".":
        return single({ kind: "char", tests: [(each) => each === "\n"], negated: true });
      case "^":
        return single({ kind: "start" });
      case "$":
        return single({ kind: "end" });
      case "\\":
        return single({ kind: "char", tests: [this.#escaped()], negated: false });
      case "*":
      case "+":
      case "?":
      case "{":
        throw new Unsupported();
      default:
        return single({ kind: "char", tests: [(each) => each === char], negated: false });
    }
  }

  #group(): Part {
    if (++this.#depth > 32) throw new Unsupported();
    if (this.#accept("?") && !this.#accept(":")) throw new Unsupported();
    const part = this.#alternatives();
    if (!this.#accept(")")) throw new Unsupported();
    this.#depth -= 1;
    return part;
  }

  #escaped(): Test {
    const char = this.#take();
    const test = ESCAPES[char.toLowerCase()];
    if (test !== undefined) return char in ESCAPES ? test : (each) => !test(each);
    if (/[a-zA-Z0-9]/.test(char)) throw new Unsupported();
    return (each) => each === char;
  }

  #class(): Part {
    const negated = this.#accept("^");
    const tests: Test[] = [];
    do {
      const first = this.#take();
      if (first === "[" && this.#peek() === ":") throw new Unsupported();
      if (first === "\\") {
        tests.push(this.#escaped());
      } else if (this.#peek() === "-" && this.#chars[this.#at + 1] !== "]") {
        this.#take();
        const last = this.#take();
        if (last === "\\" || last < first) throw new Unsupported();
        tests.push((char) => char >= first && char <= last);
      } else {
        tests.push((char) => char === first);
      }
    } while (!this.#accept("]"));
    return single({ kind: "char", tests, negated });
  }

  #peek(): string | undefined {
    return this.#chars[this.#at];
  }

  #take(): string {
    return this.#chars[this.#at++] ?? fail();
  }

  #accept(char: string): boolean {
    if (this.#peek() !== char) return false;
    this.#at += 1;
    return true;
  }
}

function fail(): never {
  throw new Unsupported();
}

/** Creates all parts, so that the limit of steps applies to each. */
function part(steps: number, emit: (into: Step[]) => void): Part {
  if (steps > limits.gossipExpressionStepsMax) throw new Unsupported();
  return { steps, emit };
}

function single(step: Step): Part {
  return part(1, (into) => into.push(step));
}

function sequence(parts: readonly Part[]): Part {
  const steps = parts.reduce((sum, each) => sum + each.steps, 0);
  // Empty parts are omitted, because a repetition would visit each of them again in every copy.
  const filled = parts.filter((each) => each.steps > 0);
  return part(steps, (into) => {
    for (const each of filled) each.emit(into);
  });
}

function either(a: Part, b: Part): Part {
  return part(a.steps + b.steps + 2, (into) => {
    into.push({ kind: "split", a: 1, b: a.steps + 2 });
    a.emit(into);
    into.push({ kind: "split", a: b.steps + 1, b: b.steps + 1 });
    b.emit(into);
  });
}

/** `max` may be Infinity. */
function repeat(each: Part, min: number, max: number): Part {
  // Without steps, nested repetitions such as `(){999}` would not be limited.
  if (each.steps === 0) return each;
  const skippable = max === Infinity ? 1 : max - min;
  const isLoop = max === Infinity;
  const steps = min * each.steps + skippable * (each.steps + 1) + (isLoop ? 1 : 0);
  return part(steps, (into) => {
    for (let count = 0; count < min; count++) each.emit(into);
    for (let count = 0; count < skippable; count++) {
      into.push({ kind: "split", a: 1, b: each.steps + (isLoop ? 2 : 1) });
      each.emit(into);
    }
    if (isLoop) into.push({ kind: "split", a: -each.steps - 1, b: -each.steps - 1 });
  });
}
