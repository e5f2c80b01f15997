/**
 * A regular expression in a JSON Schema. The standard prescribes JavaScript syntax with the `u` flag, but generators
 * copy patterns from Python, Rust, Java and Go, for which that flag is too strict. Without the flag, JavaScript treats
 * unknown syntax as literal text: `\p{L}` matches "p{L}", and `\A` matches "A". Such patterns are therefore translated
 * into syntax that the flag accepts.
 */
export class Pattern {
  /**
   * The source of the compiled expression. Keep this the only public field: the schema comparison checks all public
   * fields to decide whether two patterns are equal.
   */
  readonly source: string;
  readonly #text: string;
  readonly #expression: RegExp;
  readonly #format: unknown;
  readonly #ambiguity: string | undefined;

  /**
   * Tries to compile `text` with the `u` flag, then after translation from another language's syntax, and finally
   * without flags. Throws a `SyntaxError` if all three fail.
   */
  constructor(text: string, format?: unknown) {
    try {
      this.#expression = compiled(text, "u") ?? foreign(text);
    } catch (caught) {
      // Compile without the `u` flag instead of failing. A stored schema may already contain this pattern, and the
      // records written with that schema must stay readable.
      this.#expression = new RegExp(text);
      const reason = (caught as Error).message.split(": ").at(-1);
      this.#ambiguity = `a pattern is ambiguous (${reason}); rewrite it as a JavaScript regular expression that is valid with the "u" flag: ${text}`;
    }
    this.source = this.#expression.source;
    this.#text = text;
    this.#format = format;
  }

  /** The pattern as written in the schema. */
  get text(): string {
    return this.#text;
  }

  /** The `format` keyword of the schema that contains the pattern. */
  get format(): unknown {
    return this.#format;
  }

  /** Explains why `test` may interpret the pattern differently than its author intended. */
  get ambiguity(): string | undefined {
    return this.#ambiguity;
  }

  test(text: string): boolean {
    return this.#expression.test(text);
  }
}

function compiled(source: string, flags: string): RegExp | undefined {
  try {
    return new RegExp(source, flags);
  } catch {
    return undefined;
  }
}

const ESCAPE = String.raw`\\(?:Q[^]*?(?:\\E|$)|[pPxu]\{[^{}]*\}|k<[^<>]*>|[pPc][A-Za-z]|x\w\w|u\w{4}|U\w{8}|0[0-7]{0,2}|[1-3][0-7]{2}|[^])`;
const POSIX_CLASS = String.raw`\[:\^?[a-z]+:\]`;
/**
 * Other languages treat `]` at the start of a character class as a literal. In JavaScript, it closes an empty class.
 */
const CLASS_START = String.raw`\[\^?(?:\](?=(?:\\[^]|[^\\[\]])*\]))?`;
const TOKEN = new RegExp(
  String.raw`${ESCAPE}|${CLASS_START}(?:${POSIX_CLASS}|\\[^]|[^\\\]])*\]|\{(?:\d+,?\d*|,\d+)\}|[^]`,
  "gu",
);
const MEMBER = new RegExp(`${ESCAPE}|${POSIX_CLASS}|[^]`, "gu");
/** Matches a member of a character class that stands for a set of characters, such as `\w`. */
const SET = /^(\\[dDsSwWpP]|\[:)/;
const SURROGATE_RANGE = /\\ud[89a-f][\da-f]{2}-\\ud[89a-f]/i;

/**
 * Maps other languages' anchors to JavaScript's. `\Z` is translated as in Python, where it matches only at the end of
 * the text. In Java, `\Z` also matches before a final line break. That difference is tolerated, as it is for Java's
 * `$`.
 */
const ANCHORS: Readonly<Record<string, string>> = { "\\A": "^", "\\z": "$", "\\Z": "$" };
const CONTROLS: Readonly<Record<string, string>> = { "\\a": "\\x07", "\\e": "\\x1b" };
const POSIX_MEMBERS: ReadonlyMap<string, string> = new Map([
  ["alnum", "0-9A-Za-z"],
  ["alpha", "A-Za-z"],
  ["ascii", "\\x00-\\x7f"],
  ["blank", " \\t"],
  ["cntrl", "\\x00-\\x1f\\x7f"],
  ["digit", "0-9"],
  ["graph", "\\x21-\\x7e"],
  ["lower", "a-z"],
  ["print", "\\x20-\\x7e"],
  ["punct", "\\x21-\\x2f\\x3a-\\x40\\x5b-\\x60\\x7b-\\x7e"],
  ["space", " \\t-\\r"],
  ["upper", "A-Z"],
  ["word", "\\w"],
  ["xdigit", "0-9A-Fa-f"],
]);

/** Translates a pattern from another language. Throws for syntax that is neither translated nor valid JavaScript. */
function foreign(text: string): RegExp {
  const tokens = text.match(TOKEN) ?? [];
  const hasInnerBracket = (token: string): boolean => /^\[(\\[^]|[^\\])*\[/.test(token);
  // Treat a nested character class such as `[a[b]]` as ambiguous. Java and Rust support nesting, whereas other
  // languages end the class at the first `]`.
  const count = (token: string): number => tokens.filter((each) => each === token).length;
  if (count("]") > count("\\[") && tokens.some(hasInnerBracket)) unknown("nested character class");
  const source = tokens.map(translated).join("");
  // If the pattern contains a range of UTF-16 surrogates, use it without the `u` flag. That flag treats a surrogate
  // pair as one character, so the range would match neither half of the pair.
  const isUtf16 = SURROGATE_RANGE.test(source) && !/\\[pPu]\{/.test(source);
  const expression = new RegExp(source, "u");
  return isUtf16 ? new RegExp(source) : expression;
}

function unknown(what: string): never {
  throw new SyntaxError(what);
}

function translated(token: string): string {
  if (token.startsWith("\\")) return ANCHORS[token] ?? translatedEscape(token, false);
  if (token.length === 1) return "{}]".includes(token) ? `\\${token}` : token;
  if (token.startsWith("[")) return translatedClass(token);
  return token.replace("{,", "{0,");
}

function translatedClass(token: string): string {
  const start = token.startsWith("[^") ? "[^" : "[";
  const members = token.slice(start.length, -1).match(MEMBER) ?? [];
  const one = (member: string): string => {
    if (member.startsWith("\\")) return translatedEscape(member, true);
    if (member.startsWith("[:")) return POSIX_MEMBERS.get(member.slice(2, -2)) ?? unknown(member);
    return "]-".includes(member) ? `\\${member}` : member;
  };
  let source = start;
  for (let at = 0; at < members.length; at++) {
    const [first = "", next, last] = members.slice(at, at + 3);
    source += one(first);
    if (next !== "-" || last === undefined) continue;
    // A shorthand such as `\w` cannot be an endpoint of a range. The hyphen in `[\w-.]` is therefore a literal, and
    // must be escaped.
    source += `${SET.test(first) || SET.test(last) ? "\\-" : "-"}${one(last)}`;
    at += 2;
  }
  return `${source}]`;
}

function translatedEscape(escape: string, isInClass: boolean): string {
  const letter = escape[1] ?? "";
  const rest = escape.slice(2);
  const argument = rest.replace(/^\{|\}$/g, "");
  if (letter === "Q") return Array.from(rest.replace(/\\E$/, ""), literal).join("");
  if (letter === "p" || letter === "P") return property(letter, argument, isInClass);
  if (/^\\(x\{|U\w)/.test(escape)) return `\\u{${argument}}`;
  if (/^\\(0|\d{3})/.test(escape)) {
    return literal(String.fromCharCode(parseInt(escape.slice(1), 8)));
  }
  if (/[bBcdDfknrsStuvwWx\d]/.test(letter)) return escape;
  // Most other letters have a meaning that differs between languages: `\h` is a space in Java, and a hex digit in Ruby.
  return (
    CONTROLS[escape] ??
    (/(?![jJqT])[A-Za-z]/.test(letter) ? unknown(escape) : literal(escape.slice(1)))
  );
}

function literal(char: string): string {
  const code = char.codePointAt(0) as number;
  return code > 0xff ? char : `\\x${code.toString(16).padStart(2, "0")}`;
}

/**
 * Translates a `\p{...}` or `\P{...}` escape to JavaScript. For example, `\p{Greek}` and `\p{IsGreek}` become
 * `\p{Script=Greek}`, and Java's `\p{Alnum}` becomes a character class.
 */
function property(letter: string, name: string, isInClass: boolean): string {
  const bare = name.replace(/^Is/, "");
  for (const spelling of [bare, `Script=${bare}`]) {
    if (compiled(`\\p{${spelling}}`, "u")) return `\\${letter}{${spelling}}`;
  }
  const members = POSIX_MEMBERS.get(name.toLowerCase());
  if (members === undefined || (isInClass && letter === "P")) unknown(`\\${letter}{${name}}`);
  return isInClass ? members : `[${letter === "P" ? "^" : ""}${members}]`;
}
