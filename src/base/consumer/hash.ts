/** Hashes of 53 bits, so that they are safe integers. None of them is cryptographic. */

const TWO_TO_32 = 4294967296;

/**
 * Hashes a record key to the id of its lane, the queue in which a consumer group orders that key's records. Lane ids
 * are persisted, so this hash function must never change. A collision is harmless: the two keys share one lane.
 */
export function hashBytes(bytes: Uint8Array, start: number, end: number): number {
  let low = 0x811c9dc5;
  let high = end - start;
  for (let at = start; at < end; at++) {
    const byte = bytes[at] as number;
    low = Math.imul(low ^ byte, 0x01000193);
    high = Math.imul((high << 13) | (high >>> 19), 0x9e3779b1) ^ byte;
  }
  return joined(low, high);
}

/** The hash of some safe integers. */
export function hashNumbers(numbers: readonly number[]): number {
  let low = 0x811c9dc5;
  let high = numbers.length;
  for (const number of numbers) {
    low = mixed(low ^ number) + high;
    high = mixed(high ^ Math.floor(number / TWO_TO_32)) + low;
  }
  return joined(low | 0, high | 0);
}

function joined(low: number, high: number): number {
  const first = mixed(low + mixed(high));
  return (mixed(high ^ first) >>> 11) * TWO_TO_32 + (first >>> 0);
}

/** An avalanche step, with the constants of MurmurHash3's finalizer. */
function mixed(word: number): number {
  const once = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return twice ^ (twice >>> 16);
}
