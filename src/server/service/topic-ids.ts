import { createHash } from "node:crypto";

/** Instead of an id. */
export const NO_TOPIC_ID = "00000000-0000-0000-0000-000000000000";

const HALF_DIGITS = 16;

/** The hash is kept, because each Produce and Fetch request of current Kafka clients needs it. */
let last: { readonly clusterId: string; readonly digits: string } | undefined;

/**
 * The ids of topics for clients: the same on all servers, and different for each topic that was ever
 * created. The first half names the cluster, and the second half is the number of the topic, so no table is needed.
 */
export class TopicIds {
  readonly #cluster: string;

  constructor(clusterId: string) {
    if (last?.clusterId !== clusterId) {
      const digits = createHash("sha256").update(clusterId).digest("hex").slice(0, HALF_DIGITS);
      last = { clusterId, digits };
    }
    this.#cluster = last.digits;
  }

  /** The id of the topic with this number. */
  of(number: number): string {
    const digits = this.#cluster + number.toString(16).padStart(HALF_DIGITS, "0");
    return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  /** The number of the topic with this id; undefined if the id is of another cluster. */
  numberIn(id: string): number | undefined {
    const digits = id.replaceAll("-", "");
    if (!digits.startsWith(this.#cluster)) return undefined;
    return Number.parseInt(digits.slice(HALF_DIGITS), 16);
  }
}
