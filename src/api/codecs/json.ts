import { isUtf8 } from "node:buffer";
import { ElementBudget, errorText, invalid, nearest, ProglogError } from "#base";
import type { ElementLimit } from "#base";
import * as limits from "./limits.ts";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const MINUS = 0x2d;
const COMMA = 0x2c;
const SHORT_STRING_BYTES = 16;
/** The maximum length of a number literal, far above what JSON serializers emit. */
const NUMBER_CHARS_MAX = 100;

/** A JSON object from a request. The client controls its property names, so read them with `fieldOf`. */
export type JsonObject = Readonly<Record<string, unknown>>;

/**
 * `JSON.parse` for untrusted bytes. First, one pass over the bytes rejects input that `JSON.parse` would accept:
 * nesting that would block the event loop for seconds, too many values, fractions that it would round to a whole
 * number, and bytes that are not UTF-8. Throws `INVALID_ARGUMENT`.
 */
export function parseJson(
  bytes: Buffer,
  depthMax: number,
  name = "the body",
  marksMax: number = limits.jsonMarksMax,
): unknown {
  return parseChecked(scanJson(bytes, depthMax, name, marksMax), name);
}

/** Runs the checks of `parseJson` without parsing the JSON, and returns `bytes` unchanged. */
export function scanJson(bytes: Buffer, depthMax: number, name: string, marksMax?: number): Buffer {
  if (bytes.length === 0) throw invalid(`${name} is empty: it must be JSON`);
  if (!isUtf8(bytes)) throw invalid(`${name} is not UTF-8`);
  const scanner = new JsonScanner(bytes, depthMax, name);
  const budget = new ElementBudget(jsonLimit(name, marksMax));
  while (scanner.next(budget) >= 0);
  return bytes;
}

/** Limits the number of values in a JSON document by counting its brackets and commas. */
export function jsonLimit(name: string, max: number = limits.jsonMarksMax): ElementLimit {
  const error = (): ProglogError =>
    invalid(`${name} contains too many values, or one of its records has too many headers`);
  return { max, error };
}

/**
 * Parses JSON that a `JsonScanner` has already checked against the limits. Throws `INVALID_ARGUMENT` for a syntax
 * error.
 */
export function parseChecked(bytes: Buffer | string, name: string): unknown {
  try {
    return JSON.parse(bytes.toString());
  } catch (cause) {
    const reason = errorText(cause);
    throw new ProglogError("INVALID_ARGUMENT", `${name} is not JSON: ${reason}`, { cause });
  }
}

/**
 * A JSON array whose items are parsed individually, on access. Parsing the whole array would take ten times as much
 * memory as keeping its text.
 */
export class JsonList {
  readonly #bytes: Buffer;
  readonly #name: string;
  /** The byte range of each list entry: entry `i` starts at `#positions[2 * i]` and ends at `#positions[2 * i + 1]`. */
  readonly #positions: readonly number[];

  constructor(bytes: Buffer, positions: readonly number[], name: string) {
    this.#bytes = bytes;
    this.#positions = positions;
    this.#name = name;
  }

  get length(): number {
    return this.#positions.length / 2;
  }

  /** Parses an entry. Throws `INVALID_ARGUMENT` if it is not JSON. */
  at(index: number): unknown {
    return parseChecked(this.bytesAt(index), `entry ${index} of ${this.#name}`);
  }

  bytesAt(index: number): Buffer {
    return this.#bytes.subarray(this.#positions[2 * index], this.#positions[2 * index + 1]);
  }
}

/**
 * Finds the brackets and commas of JSON, and checks the numbers between them. It does not check
 * that the bytes are valid JSON; `JSON.parse` does.
 */
export class JsonScanner {
  readonly #bytes: Buffer;
  readonly #depthMax: number;
  readonly #name: string;
  #at = 0;
  depth = 0;

  constructor(bytes: Buffer, depthMax: number, name: string) {
    this.#bytes = bytes;
    this.#depthMax = depthMax;
    this.#name = name;
  }

  /** The position of the next bracket or comma; -1 at the end. */
  next(budget: ElementBudget): number {
    const bytes = this.#bytes;
    for (let at = this.#at; at < bytes.length; at++) {
      const byte = bytes[at] as number;
      if (byte === QUOTE) {
        at = endOfString(bytes, at + 1);
      } else if (isDigit(byte) || byte === MINUS) {
        at = endOfNumber(bytes, at) - 1;
      } else if (byte === COMMA || (byte | 0x20) === 0x7b || (byte | 0x20) === 0x7d) {
        this.#at = at + 1;
        budget.spend();
        this.#pass(byte);
        return at;
      }
    }
    return -1;
  }

  #pass(byte: number): void {
    if ((byte | 0x20) === 0x7d) this.depth -= 1;
    else if (byte !== COMMA) this.depth += 1;
    if (this.depth <= this.#depthMax) return;
    throw invalid(`${this.#name} is nested deeper than ${this.#depthMax} levels`);
  }
}

/**
 * Returns the position of a string's closing quote. The first few bytes are scanned in a loop, because the native
 * `indexOf` is faster only for long strings.
 */
function endOfString(bytes: Buffer, start: number): number {
  for (let at = start; at < start + SHORT_STRING_BYTES; at++) {
    const byte = bytes[at];
    if (byte === QUOTE) return at;
    if (byte === BACKSLASH) break;
  }
  const quote = bytes.indexOf(QUOTE, start);
  if (quote < 0) return bytes.length;
  if (bytes[quote - 1] !== BACKSLASH) return quote;
  // The quote may be escaped. Such a string usually holds nested JSON with many more escaped quotes, so one loop over
  // its bytes is faster than an `indexOf` call per quote.
  let at = start;
  while (at < bytes.length && bytes[at] !== QUOTE) at += bytes[at] === BACKSLASH ? 2 : 1;
  return Math.min(at, bytes.length);
}

/**
 * Returns the position after a number literal. Throws for a fraction that `JSON.parse` would round to an integer, such
 * as `1.00000000000000000001`: the API accepts only integers, and the error is undetectable after parsing. Other
 * fractions are left to `asWholeNumber`, whose error message can name the field.
 */
function endOfNumber(bytes: Buffer, start: number): number {
  let end = start + 1;
  let hasDigitsOnly = true;
  for (; end < bytes.length; end++) {
    const byte = bytes[end] as number;
    if (isDigit(byte)) continue;
    if (!isNumberPart(byte)) break;
    hasDigitsOnly = false;
  }
  if (hasDigitsOnly) return end;
  const text = bytes.toString("latin1", start, Math.min(end, start + NUMBER_CHARS_MAX));
  if (end - start > NUMBER_CHARS_MAX) throw invalid(`the number ${text}… is too long`);
  if (Number.isInteger(Number(text)) && !isWhole(text)) {
    throw invalid(`${text} is not a whole number`);
  }
  return end;
}

/** Whether a number with a fraction or an exponent is exactly whole: `1.0` is, `25e-1` is not. */
function isWhole(text: string): boolean {
  const [, whole = "", fraction = "", exponent = "0"] =
    /^-?(\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/i.exec(text) ?? [];
  const digits = `${whole}${fraction}`.replace(/0+$/, "");
  const zeros = whole.length + fraction.length - digits.length;
  return /^0*$/.test(digits) || Number(exponent) + zeros >= fraction.length;
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

/** The characters of a number besides digits: sign, point, exponent. */
function isNumberPart(byte: number): boolean {
  return byte === 0x2e || byte === 0x2b || byte === MINUS || (byte | 0x20) === 0x65;
}

/** The white space of JSON: space, tab, line feed and carriage return (RFC 8259, section 2). */
export function isJsonSpace(byte: number): boolean {
  return byte === 0x20 || byte === 0x09 || byte === 0x0a || byte === 0x0d;
}

export function isList(value: unknown): value is readonly unknown[] | JsonList {
  return Array.isArray(value) || value instanceof JsonList;
}

export function asObject(value: unknown, name: string): JsonObject {
  if (typeof value === "object" && value !== null && !isList(value)) {
    return value as JsonObject;
  }
  throw invalid(`${name} must be an object, not ${describe(value)}`);
}

/** Reads an own property: inherited ones are ignored. */
export function fieldOf(object: JsonObject, name: string): unknown {
  return Object.hasOwn(object, name) ? object[name] : undefined;
}

/** Rejects unknown fields, because they are probably misspelled and their values would be lost silently. */
export function rejectUnknownFields(
  object: JsonObject,
  known: ReadonlySet<string>,
  name: string,
): void {
  for (const field of Object.keys(object)) {
    if (known.has(field)) continue;
    const fields = [...known].join(", ");
    throw invalid(`${unknownField(name, field, known)}; the fields are ${fields}`);
  }
}

function unknownField(name: string, field: string, known: ReadonlySet<string>): string {
  const meant = nearest(field, known);
  const hint = meant === undefined ? "" : ` (did you mean "${meant}"?)`;
  return `${name} has the unknown field ${quote(field)}${hint}`;
}

/**
 * Reads a whole number from 0 to `max`, given as a number or a decimal string. `path` is the start
 * of the error message.
 */
export function asWholeNumber(
  value: unknown,
  name: string,
  max: number = Number.MAX_SAFE_INTEGER,
  path?: string,
): number {
  const written = typeof value === "string" && /^(0|[1-9]\d{0,15})$/.test(value);
  const number = written ? Number(value) : value;
  if (typeof number === "number" && Number.isSafeInteger(number) && number >= 0 && number <= max) {
    // Converts -0 to 0.
    return number + 0;
  }
  const top = max === Number.MAX_SAFE_INTEGER ? "2^53−1" : String(max);
  const where = path === undefined ? "" : `${path}: `;
  throw invalid(
    `${where}"${name}" must be a whole number from 0 to ${top}, not ${describe(value)}`,
  );
}

/** Describes a value for the end of an error message: "…, not an object". */
export function describe(value: unknown): string {
  if (value === undefined) return "absent";
  if (value === null) return "null";
  if (isList(value)) return "an array";
  if (typeof value === "object") return "an object";
  // Do not print such a large number: parsing may have rounded it, so it can differ from what the client sent.
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    return "a number beyond 2^53−1";
  }
  return typeof value === "string" ? quote(value) : JSON.stringify(value);
}

/** Quotes client-supplied text, shortened for an error message. */
export function quote(text: string): string {
  return JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}…` : text);
}
