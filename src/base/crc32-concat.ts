/**
 * CRC-32 (IEEE) is a remainder of polynomials over GF(2). Appending `n` bytes multiplies the remainder of the
 * bytes before them by x^(8n), so two checksums give that of both parts. Bit 31 is the coefficient of x^0.
 */
const POLYNOMIAL = 0xedb88320;

/** `POWERS[k]` is x^(8 · 2^k). */
const POWERS: readonly number[] = makePowers();

function makePowers(): number[] {
  const powers: number[] = [];
  for (let power = 1 << (31 - 8); powers.length < 32; power = times(power, power))
    powers.push(power);
  return powers;
}

function times(a: number, b: number): number {
  let product = 0;
  let shifted = b;
  for (let rest = a; rest !== 0; rest <<= 1) {
    product ^= shifted & (rest >> 31);
    shifted = (shifted >>> 1) ^ (POLYNOMIAL & -(shifted & 1));
  }
  return product;
}

/**
 * The CRC-32 of two parts in a row, from the checksum of each. Given the checksum of both as `second`, it returns
 * that of the second part.
 */
export function crc32Concat(first: number, second: number, secondBytes: number): number {
  let moved = first;
  for (let k = 0, rest = secondBytes; rest > 0; k++, rest >>>= 1) {
    if ((rest & 1) === 1) moved = times(POWERS[k] as number, moved);
  }
  return (moved ^ second) >>> 0;
}
