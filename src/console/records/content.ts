/** Reads the bytes of keys, values and headers for display. */
import type { SearchField } from "../../browser/index.ts";
import * as limits from "../limits.ts";

export interface Filter {
  readonly text: string;
  readonly ignoreCase: boolean;
  readonly fields: readonly SearchField[];
}

/** From a position in a text up to another. */
export type Range = readonly [start: number, end: number];

const STRICT = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const LENIENT = new TextDecoder("utf-8", { ignoreBOM: true });
/** Control characters that text does not have. Logs have ESC for their colours. */
const BINARY = /[\0-\x08\x0e-\x1a\x1c-\x1f]/;

/** Undefined if the bytes are not UTF-8. */
export function exactText(bytes: Uint8Array): string | undefined {
  try {
    return STRICT.decode(bytes);
  } catch {
    return undefined;
  }
}

/** In the text of binary data, invalid bytes are U+FFFD. */
export function decode(bytes: Uint8Array): { readonly text: string; readonly isBinary: boolean } {
  const text = exactText(bytes);
  return { text: text ?? LENIENT.decode(bytes), isBinary: text === undefined || BINARY.test(text) };
}

/** `00 ff 1a` */
export function hexOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** The first matches in the text of a field. */
export function matchesIn(text: string, filter: Filter | undefined, field: SearchField): Range[] {
  if (filter?.fields.includes(field) !== true) return [];
  const literal = filter.text.replace(/[$()*+.?[\\\]^{|}/]/g, "\\$&");
  const ranges: Range[] = [];
  for (const match of text.matchAll(new RegExp(literal, filter.ignoreCase ? "giu" : "gu"))) {
    if (ranges.push([match.index, match.index + match[0].length]) === limits.marksMax) break;
  }
  return ranges;
}
