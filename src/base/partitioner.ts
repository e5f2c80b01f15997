/** Used in place of a partition number to select all partitions of a topic. */
export const ALL_PARTITIONS = "all";

/**
 * The maximum attempts for an append that is rejected because the topic's partition count has changed. Each attempt
 * assigns the keys to partitions again.
 */
export const placementsMax = 4;

const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

/**
 * Maps a key to a partition with the same hash as Kafka's Java client, even if the key is empty. With a different hash,
 * proglog and Kafka producers would send the same key to different partitions, and its records would lose their order.
 */
export function partitionOfKey(key: Uint8Array, partitionsCount: number): number {
  return (murmur2(key) & 0x7fffffff) % partitionsCount;
}

/** MurmurHash2 with 32 bits (Austin Appleby), with Kafka's seed. */
function murmur2(bytes: Uint8Array): number {
  const restAt = bytes.length - (bytes.length % 4);
  let hash = SEED ^ bytes.length;
  for (let at = 0; at < restAt; at += 4) {
    const word = Math.imul(littleEndian(bytes, at, at + 4), MULTIPLIER);
    hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(word ^ (word >>> 24), MULTIPLIER);
  }
  if (restAt < bytes.length) {
    hash = Math.imul(hash ^ littleEndian(bytes, restAt, bytes.length), MULTIPLIER);
  }
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
  return hash ^ (hash >>> 15);
}

function littleEndian(bytes: Uint8Array, start: number, end: number): number {
  let word = 0;
  for (let at = end - 1; at >= start; at--) word = (word << 8) | (bytes[at] as number);
  return word;
}
