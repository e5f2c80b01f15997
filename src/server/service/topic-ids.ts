import { createHash } from "node:crypto";

/** The all-zero UUID, which means that there is no topic id. */
export const NO_TOPIC_ID = "00000000-0000-0000-0000-000000000000";

const HALF_DIGITS = 16;
const CACHED_IDS_MAX = 10_000;

interface ClusterIds {
  readonly clusterId: string;
  readonly digits: string;
  /** Caches the numeric topic id for each UUID that has already been parsed. */
  readonly numbers: Map<string, number>;
}

/**
 * Caches the UUID prefix (a hash of the cluster id) and the parsed topic UUIDs of the most recently used cluster.
 * Without it, every Kafka Produce or Fetch request that uses topic UUIDs would repeat the hashing and parsing.
 */
let last: ClusterIds | undefined;

/**
 * Converts between internal topic ids and the topic UUIDs that clients see. A topic has the same UUID on all servers,
 * and UUIDs are never reused. The first half of a UUID identifies the cluster, and the second half is the topic's
 * numeric id, so the conversion needs no lookup table.
 */
export class TopicIds {
  readonly #cluster: ClusterIds;

  constructor(clusterId: string) {
    if (last?.clusterId !== clusterId) {
      const digits = createHash("sha256").update(clusterId).digest("hex").slice(0, HALF_DIGITS);
      last = { clusterId, digits, numbers: new Map() };
    }
    this.#cluster = last;
  }

  /** Converts a topic's internal numeric id to the UUID that clients see. */
  of(number: number): string {
    const digits = this.#cluster.digits + number.toString(16).padStart(HALF_DIGITS, "0");
    return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  /** Converts a topic's UUID to its internal numeric id. Returns undefined if the UUID belongs to another cluster. */
  numberIn(id: string): number | undefined {
    const { numbers } = this.#cluster;
    const known = numbers.get(id);
    if (known !== undefined) return known;
    const digits = id.replaceAll("-", "");
    if (!digits.startsWith(this.#cluster.digits)) return undefined;
    const number = Number.parseInt(digits.slice(HALF_DIGITS), 16);
    if (numbers.size >= CACHED_IDS_MAX) numbers.clear();
    numbers.set(id, number);
    return number;
  }
}
