import { ProglogError, textChunks } from "#base";
import * as baseLimits from "../base/limits.ts";

const NEWLINE = 0x0a;
const RETURN = 0x0d;
/** The maximum size of a record as a JSON line. In the worst case, each byte is escaped as `\u00XX`. */
export const JSON_LINE_BYTES_MAX: number = 6 * baseLimits.recordBytesMax + 64 * 1024;
/** Initial size of the buffer for an incomplete line. */
const BEGINNING_BYTES_MIN = 1024;

/** The maximum line length in bytes, or a function if that depends on the lines read so far. */
type LineLimit = number | (() => number);

/**
 * Splits text into UTF-8 lines, without a byte-order mark. If the first line ends with a carriage return, the file is
 * taken to have Windows line endings, and the carriage return is removed from every line.
 *
 * `name` identifies the input in encoding errors. `advice` is appended to the error for a line that is too long.
 */
export async function* readTextLines(
  chunks: AsyncIterable<Uint8Array>,
  name: string,
  lineBytesMax: LineLimit,
  advice = "",
): AsyncGenerator<Uint8Array, void, undefined> {
  let hasReturns: boolean | undefined;
  for await (const line of readLines(textChunks(chunks, name), lineBytesMax, advice)) {
    const endsWithReturn = line.at(-1) === RETURN;
    hasReturns ??= endsWithReturn;
    yield hasReturns && endsWithReturn ? line.subarray(0, -1) : line;
  }
}

/**
 * Yields the chunks unchanged. At the end, calls `onOnlyReturns` if the input had carriage returns but no newline,
 * which is how some spreadsheets export text. Such input is parsed as one line and often exceeds the line limit, so the
 * check also runs if the caller stops reading early.
 */
export async function* watchLineEnds(
  chunks: AsyncIterable<Uint8Array>,
  onOnlyReturns: () => void,
): AsyncGenerator<Uint8Array, void, undefined> {
  let hasNewline = false;
  let hasReturn = false;
  try {
    for await (const chunk of chunks) {
      hasNewline ||= chunk.includes(NEWLINE);
      if (!hasNewline) hasReturn ||= chunk.includes(RETURN);
      yield chunk;
    }
  } finally {
    if (hasReturn && !hasNewline) onOnlyReturns();
  }
}

/**
 * Splits a stream into lines without their newline. The bytes are not decoded, so a line can contain any bytes. The
 * last line needs no newline. Throws `RECORD_TOO_LARGE` as soon as a line is longer than `lineBytesMax`.
 */
export async function* readLines(
  chunks: AsyncIterable<Uint8Array>,
  lineBytesMax: LineLimit,
  advice = "",
): AsyncGenerator<Uint8Array, void, undefined> {
  const beginning = new Beginning();
  let lineNumber = 1;
  const check = (more: number): void => {
    const bytesMax = typeof lineBytesMax === "number" ? lineBytesMax : lineBytesMax();
    if (beginning.length + more <= bytesMax) return;
    const message = `line ${lineNumber} is longer than ${bytesMax} bytes${advice}`;
    throw new ProglogError("RECORD_TOO_LARGE", message);
  };
  for await (const chunk of chunks) {
    let start = 0;
    for (let end = chunk.indexOf(NEWLINE); end >= 0; end = chunk.indexOf(NEWLINE, start)) {
      check(end - start);
      const rest = chunk.subarray(start, end);
      yield beginning.length === 0 ? rest : beginning.endWith(rest);
      lineNumber += 1;
      start = end + 1;
    }
    check(chunk.length - start);
    beginning.add(chunk.subarray(start));
  }
  if (beginning.length > 0) yield beginning.endWith(new Uint8Array(0));
}

/**
 * Accumulates a line whose newline has not arrived yet. The bytes are copied into one buffer, because input may arrive
 * one byte at a time, and a list of such chunks would use a hundred times more memory.
 */
class Beginning {
  #buffer = Buffer.alloc(0);
  length = 0;

  add(bytes: Uint8Array): void {
    const length = this.length + bytes.length;
    if (length > this.#buffer.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(length, 2 * this.length, BEGINNING_BYTES_MIN));
      grown.set(this.#buffer.subarray(0, this.length));
      this.#buffer = grown;
    }
    this.#buffer.set(bytes, this.length);
    this.length = length;
  }

  /** Returns the complete line, and begins a new buffer for the next one. */
  endWith(bytes: Uint8Array): Uint8Array {
    this.add(bytes);
    const line = this.#buffer.subarray(0, this.length);
    this.#buffer = Buffer.alloc(0);
    this.length = 0;
    return line;
  }
}
