/**
 * Decodes user-supplied text: UTF-8 with or without a byte-order mark, or UTF-16 with one (the Unicode Standard,
 * section 23.8). Anything else is rejected, because a guess could store or apply something different from what an
 * editor shows.
 */
import { concatBytes } from "../bytes.ts";
import { ProglogError } from "../errors.ts";
import type { ErrorCode } from "../errors.ts";
import { getUtf8, isUtf8 } from "../utf8.ts";

/**
 * The error code for invalid text: `CONFIGURATION` for a configuration file, and `INVALID_ARGUMENT` for a request or
 * other input.
 */
export type TextErrorCode = Extract<ErrorCode, "INVALID_ARGUMENT" | "CONFIGURATION">;

/** The bytes needed to detect the encoding: enough for any byte-order mark, or for two UTF-16 characters. */
const START_BYTES = 4;
const SNIFFED_BYTES = 64;
const NEWLINE = 0x0a;
const RETURN = 0x0d;
/** Node's types declare `TextDecoder` only as a value, not as a type. */
type Decoder = InstanceType<typeof TextDecoder>;

const NOTHING: Uint8Array = new Uint8Array(0);

/**
 * Converts a stream of text chunks to UTF-8, and strips the byte-order mark. Input that is taken to be UTF-8 is passed
 * through without validation, because lines may contain arbitrary bytes. `push` and `end` throw for UTF-32, for invalid
 * UTF-16, and for UTF-16 that lacks a byte-order mark.
 */
export class TextBytes {
  readonly #name: string;
  readonly #code: TextErrorCode;
  /** The first input bytes, buffered until there are enough to detect the encoding. Undefined after detection. */
  #start: Uint8Array | undefined = NOTHING;
  #utf16: Decoder | undefined;

  /** `name` starts the error message, for example "standard input", "the body", or a file path. */
  constructor(name: string, code: TextErrorCode = "INVALID_ARGUMENT") {
    this.#name = name;
    this.#code = code;
  }

  /**
   * Converts a chunk to UTF-8. Bytes that cannot be converted yet are buffered for a later call, so the result may be
   * empty.
   */
  push(chunk: Uint8Array): Uint8Array {
    if (this.#start === undefined) return this.#utf8(chunk, true);
    const start = this.#start.length === 0 ? chunk : concatBytes([this.#start, chunk]);
    // Detecting the encoding normally waits for `START_BYTES` bytes. Do not wait if a complete line has arrived,
    // because an interactive user may not type more for a while.
    const isLine = start.includes(NEWLINE) && !start.includes(0);
    if (start.length < START_BYTES && !isLine) {
      this.#start = start.slice();
      return NOTHING;
    }
    return this.#begin(start);
  }

  /** Ends the input, and returns any buffered text as UTF-8. */
  end(): Uint8Array {
    const start = this.#start === undefined ? NOTHING : this.#begin(this.#start);
    return this.#utf16 === undefined ? start : concatBytes([start, this.#utf8(NOTHING, false)]);
  }

  #begin(start: Uint8Array): Uint8Array {
    this.#start = undefined;
    const [a, b, c, d] = start;
    if (a === 0xef && b === 0xbb && c === 0xbf) return start.subarray(3);
    const isLittle = a === 0xff && b === 0xfe;
    const isBig = a === 0xfe && b === 0xff;
    if ((isLittle && c === 0 && d === 0) || (a === 0 && b === 0 && c === 0xfe && d === 0xff)) {
      throw this.#encodingError("is UTF-32");
    }
    if (isLittle || isBig) {
      const encoding = isLittle ? "utf-16le" : "utf-16be";
      this.#utf16 = new TextDecoder(encoding, { fatal: true });
    } else if (isUnmarkedUtf16(start)) {
      throw this.#encodingError("is UTF-16 without a byte-order mark");
    }
    return this.#utf8(start, true);
  }

  #utf8(chunk: Uint8Array, stream: boolean): Uint8Array {
    if (this.#utf16 === undefined) return chunk;
    try {
      return new TextEncoder().encode(this.#utf16.decode(chunk, { stream }));
    } catch (cause) {
      throw this.#encodingError(
        "starts with a UTF-16 byte-order mark but is not valid UTF-16",
        cause,
      );
    }
  }

  #encodingError(what: string, cause?: unknown): ProglogError {
    return new ProglogError(this.#code, `${this.#name} ${what}: save it as UTF-8`, { cause });
  }
}

/** Converts a stream of text chunks to UTF-8 without a byte-order mark. See `TextBytes`. */
export async function* textChunks(
  chunks: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<Uint8Array, void, undefined> {
  const text = new TextBytes(name);
  for await (const chunk of chunks) {
    const part = text.push(chunk);
    if (part.length > 0) yield part;
  }
  const rest = text.end();
  if (rest.length > 0) yield rest;
}

/** Converts text held in a single buffer to UTF-8 without a byte-order mark. See `TextBytes`. */
export function textBytes(bytes: Uint8Array, name: string, code?: TextErrorCode): Uint8Array {
  const text = new TextBytes(name, code);
  const start = text.push(bytes);
  const rest = text.end();
  return rest.length === 0 ? start : concatBytes([start, rest]);
}

/**
 * Decodes a small text file, and normalises its line endings to `\n`. Unlike `textBytes`, this rejects invalid UTF-8
 * and NUL bytes, with an error that gives the line number.
 */
export function decodeText(bytes: Uint8Array, name: string, code?: TextErrorCode): string {
  const utf8 = textBytes(bytes, name, code);
  const problem = notText(utf8);
  if (problem !== undefined) {
    throw new ProglogError(code ?? "INVALID_ARGUMENT", `${name} ${problem}`);
  }
  const lines = withoutReturns(utf8);
  return getUtf8(lines, 0, lines.length);
}

/**
 * Converts `\r\n` and `\r` to `\n`. This operates on bytes because string replacement is slow: it takes 0.2 s for half
 * a million line endings.
 */
function withoutReturns(bytes: Uint8Array): Uint8Array {
  if (!bytes.includes(RETURN)) return bytes;
  const lines = new Uint8Array(bytes.length);
  let length = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    if (byte !== RETURN) lines[length++] = byte;
    else if (bytes[at + 1] !== NEWLINE) lines[length++] = NEWLINE;
  }
  return lines.subarray(0, length);
}

/** The reason why bytes are not UTF-8 text, with the line number; undefined if they are. */
function notText(bytes: Uint8Array): string | undefined {
  const nul = bytes.indexOf(0);
  if (nul >= 0) return `is not a text file: line ${lineAt(bytes, nul)} contains a NUL byte`;
  if (isUtf8(bytes, 0, bytes.length)) return undefined;
  return `is not UTF-8 (line ${lineAt(bytes, validBytes(bytes))}): save it as UTF-8`;
}

/**
 * Finds the length of the longest valid UTF-8 prefix by binary search. Each probe skips the part already known to be
 * valid, so each byte is decoded only about twice.
 */
function validBytes(bytes: Uint8Array): number {
  let valid = 0;
  let invalid = bytes.length;
  while (invalid - valid > 1) {
    const middle = (valid + invalid) >> 1;
    // The valid prefix may end in the middle of a character, so resume decoding at the start of its last character.
    let start = Math.max(0, valid - 1);
    while (start > 0 && isContinuation(bytes[start] as number)) start -= 1;
    if (isBeginning(bytes.subarray(start, middle))) valid = middle;
    else invalid = middle;
  }
  return valid;
}

function isContinuation(byte: number): boolean {
  return (byte & 0xc0) === 0x80;
}

/** Whether the bytes are valid UTF-8, except for an incomplete last character. */
function isBeginning(bytes: Uint8Array): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: true });
    return true;
  } catch {
    return false;
  }
}

function lineAt(bytes: Uint8Array, end: number): number {
  let line = 1;
  for (let at = 0; at < end; at++) if (bytes[at] === NEWLINE) line += 1;
  return line;
}

/**
 * Detects Latin text in UTF-16, in which every other byte is 0. Other data rarely looks like this.
 */
function isUnmarkedUtf16(bytes: Uint8Array): boolean {
  const length = Math.min(bytes.length, SNIFFED_BYTES) & ~1;
  if (length < START_BYTES) return false;
  return [0, 1].some((high) => {
    for (let at = 0; at < length; at += 2) {
      if (bytes[at + high] !== 0 || !isLatin(bytes[at + 1 - high] as number)) return false;
    }
    return true;
  });
}

function isLatin(byte: number): boolean {
  const isSpace = byte === 0x09 || byte === NEWLINE || byte === 0x0d;
  return isSpace || (byte >= 0x20 && byte < 0x7f) || byte >= 0xa0;
}
