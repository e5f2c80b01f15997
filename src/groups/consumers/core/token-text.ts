/**
 * Encodes safe integers in base 32, separated by dots. This code runs twice per record, and `toString`, `split` and
 * `parseInt` would take several times as long.
 */
const DIGITS = "0123456789abcdefghijklmnopqrstuv";
const RADIX = 32;
const DIGIT_BITS = 5;
/** Bitwise operators work on only 32 bits, so each number is split into two halves of this many digits. */
const HALF_DIGITS = 6;
const HALF = RADIX ** HALF_DIGITS;
const DOT = ".".charCodeAt(0);
const MINUS = "-".charCodeAt(0);
/** The digit values by character code; -1 for other characters. */
const VALUES = Int8Array.from({ length: 128 }, (_, code) =>
  DIGITS.indexOf(String.fromCharCode(code)),
);

export function writeNumbers(numbers: readonly number[]): string {
  const codes: number[] = [];
  for (const number of numbers) {
    if (codes.length > 0) codes.push(DOT);
    if (number < 0) codes.push(MINUS);
    const magnitude = Math.abs(number);
    const high = Math.floor(magnitude / HALF);
    const low = magnitude - high * HALF;
    if (high > 0) pushDigits(codes, high, digitCount(high));
    pushDigits(codes, low, high > 0 ? HALF_DIGITS : digitCount(low));
  }
  return String.fromCharCode(...codes);
}

/** Reverses `writeNumbers`. Returns undefined for malformed text. */
export function readNumbers(text: string): number[] | undefined {
  const numbers: number[] = [];
  for (let at = 0; at <= text.length; at++) {
    const isNegative = at < text.length && text.charCodeAt(at) === MINUS;
    if (isNegative) at++;
    const start = at;
    let magnitude = 0;
    for (; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (code === DOT) break;
      const value = VALUES[code] ?? -1;
      if (value < 0) return undefined;
      magnitude = magnitude * RADIX + value;
    }
    if (at === start || magnitude > Number.MAX_SAFE_INTEGER) return undefined;
    numbers.push(isNegative ? -magnitude : magnitude);
  }
  return numbers;
}

function digitCount(half: number): number {
  return Math.ceil((32 - Math.clz32(half | 1)) / DIGIT_BITS);
}

function pushDigits(codes: number[], half: number, count: number): void {
  for (let shift = (count - 1) * DIGIT_BITS; shift >= 0; shift -= DIGIT_BITS) {
    codes.push(DIGITS.charCodeAt((half >>> shift) & (RADIX - 1)));
  }
}
