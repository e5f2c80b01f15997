/**
 * Locates the names and values in a JSON text as character ranges. The console displays the original text of each
 * range, which preserves large numbers, duplicate names and member order. Nested members are located only when the user
 * expands their parent.
 */
import type { Range } from "./content.ts";

export interface Member {
  /** The range of the member's name, including its quotes; undefined in an array. */
  readonly name: Range | undefined;
  readonly value: Range;
}

/** The range of the root object or array; undefined if the text is not a valid JSON object or array. */
export function rootOf(text: string): Range | undefined {
  const start = text.search(/\S/);
  if (!isContainer(text, start)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  return [start, text.trimEnd().length];
}

export function isContainer(text: string, start: number): boolean {
  return text[start] === "{" || text[start] === "[";
}

export interface Members {
  readonly count: number;
  readonly slice: (from: number, to: number) => Member[];
  /** Returns the index of the first member that ends after `position`, a character offset in the JSON text. */
  readonly indexAt: (position: number) => number;
}

/**
 * Locates the members of an object or array in valid JSON. One record can contain 500,000 members, so only their
 * character offsets are stored, and `Member` objects are created on demand.
 */
export function membersOf(text: string, [start, end]: Range): Members {
  const bounds: number[] = [];
  for (let at = start + 1; at < end - 1;) {
    if (kindAt(text, at) === SEPARATOR) at += 1;
    else bounds.push(at, (at = endOf(text, at)));
  }
  const stride = text[start] === "{" ? 4 : 2;
  const count = bounds.length / stride;
  const rangeAt = (at: number): Range => [bounds[at] ?? 0, bounds[at + 1] ?? 0];
  const memberAt = (index: number): Member => ({
    name: stride === 4 ? rangeAt(index * stride) : undefined,
    value: rangeAt((index + 1) * stride - 2),
  });
  return {
    count,
    slice: (from, to) => Array.from({ length: to - from }, (_, at) => memberAt(from + at)),
    indexAt: (position) => Math.floor(bounds.findIndex((each) => each > position) / stride),
  };
}

const OTHER = 0;
const SEPARATOR = 1;
const OPENING = 2;
const CLOSING = 3;
const QUOTE = 4;
const ESCAPE = 5;
/** The kind of each ASCII character, indexed by its code. */
const KINDS = Uint8Array.from({ length: 128 }, (_, code) => {
  const character = String.fromCharCode(code);
  return 1 + [" \t\r\n,:", "{[", "}]", '"', "\\"].findIndex((each) => each.includes(character));
});

function kindAt(text: string, at: number): number {
  const code = text.charCodeAt(at);
  return code < KINDS.length ? (KINDS[code] ?? OTHER) : OTHER;
}

function endOf(text: string, start: number): number {
  let at = start;
  let depth = 0;
  do {
    const kind = kindAt(text, at++);
    if (kind === QUOTE) {
      while (kindAt(text, at) !== QUOTE) at += kindAt(text, at) === ESCAPE ? 2 : 1;
      at += 1;
    } else if (kind === OPENING) {
      depth += 1;
    } else if (kind === CLOSING) {
      depth -= 1;
    } else if (depth === 0) {
      while (kindAt(text, at) === OTHER) at += 1;
    }
  } while (depth > 0);
  return at;
}

/** The CSS class that colours a value, given the value's first character. */
export function colourOf(first: string): string {
  if (first === '"') return "json-string";
  return /[-\d]/.test(first) ? "json-number" : "json-word";
}

const TOKEN = /"(?:[^"\\]|\\.)*(?:"(?=\s*(:?))|\\?$)|-?\d[\d.eE+-]*|true|false|null/g;

/** Tokenizes short, possibly truncated JSON into names and values, each with its CSS colour class. */
export function tokensOf(text: string): { readonly range: Range; readonly colour: string }[] {
  return Array.from(text.matchAll(TOKEN), ({ 0: token, 1: colon, index }) => ({
    range: [index, index + token.length],
    colour: colon ? "json-name" : colourOf(token.charAt(0)),
  }));
}
