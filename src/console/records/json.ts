/**
 * Finds the parts of a JSON text by their positions. They are shown as they are written, so large numbers,
 * repeated names and the order of names stay exact. Only the levels that a person opens are read.
 */
import type { Range } from "./content.ts";

export interface Member {
  /** With its quotes; undefined in an array. */
  readonly name: Range | undefined;
  readonly value: Range;
}

/** The object or array that the text is; undefined for all other texts. */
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

/** The members of an object or array in valid JSON. */
export function membersOf(text: string, [start, end]: Range): Member[] {
  const members: Member[] = [];
  let at = start + 1;
  const next = (): Range => {
    while (" \t\r\n,:".includes(text.charAt(at)) && at < end) at += 1;
    const first = at;
    return [first, (at = first < end - 1 ? endOf(text, first) : end)];
  };
  for (let part = next(); part[0] < end - 1; part = next()) {
    members.push(
      text[start] === "{" ? { name: part, value: next() } : { name: undefined, value: part },
    );
  }
  return members;
}

function endOf(text: string, start: number): number {
  let at = start;
  let depth = 0;
  do {
    const character = text.charAt(at++);
    if (character === '"') {
      while (text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
      at += 1;
    } else if (character === "{" || character === "[") depth += 1;
    else if (character === "}" || character === "]") depth -= 1;
    else if (depth === 0) while (!" \t\r\n,]}".includes(text.charAt(at))) at += 1;
  } while (depth > 0);
  return at;
}

/** The class for the colour of the value that begins with this character. */
export function colourOf(first: string): string {
  if (first === '"') return "json-string";
  return /[-\d]/.test(first) ? "json-number" : "json-word";
}

const TOKEN = /"(?:[^"\\]|\\.)*(?:"(?=\s*(:?))|\\?$)|-?\d[\d.eE+-]*|true|false|null/g;

/** The names and values of a short text that may be cut, with the classes for their colours. */
export function tokensOf(text: string): { readonly range: Range; readonly colour: string }[] {
  return Array.from(text.matchAll(TOKEN), ({ 0: token, 1: colon, index }) => ({
    range: [index, index + token.length],
    colour: colon ? "json-name" : colourOf(token.charAt(0)),
  }));
}
