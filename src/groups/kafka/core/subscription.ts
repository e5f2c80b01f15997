import { isTopicName } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { GroupProtocol } from "./stored.ts";

/** The protocol type of Kafka consumers. The coordinator can decode subscriptions only for this protocol type. */
export const CONSUMER = "consumer";

const decoder = new TextDecoder();

/**
 * The topics in a Kafka consumer subscription. Returns undefined if it is malformed or has more than `countMax` topics.
 * A subscription begins with: version i16 · topics i32, then each name as length i16 and UTF-8, all big-endian.
 */
export function topicsIn(
  subscription: Uint8Array,
  countMax: number = baseLimits.partitionsMax,
): string[] | undefined {
  const view = new DataView(subscription.buffer, subscription.byteOffset, subscription.length);
  if (view.byteLength < 6 || view.getInt32(2) > countMax) return undefined;
  const topics: string[] = [];
  let at = 6;
  for (let left = view.getInt32(2); left > 0; left--) {
    if (at + 2 > view.byteLength) return undefined;
    const end = at + 2 + view.getUint16(at);
    if (end > view.byteLength) return undefined;
    topics.push(decoder.decode(subscription.subarray(at + 2, end)));
    at = end;
  }
  return topics;
}

/**
 * The topics that a member subscribes to under any of its protocols, excluding invalid names. To bound the decoding
 * time, all protocols share a budget of as many names as a cluster can have topics. A subscription that exceeds the
 * remaining budget is ignored.
 */
export function topicsOf(protocols: readonly GroupProtocol[]): Set<string> {
  const topics = new Set<string>();
  let left = baseLimits.partitionsMax;
  for (const { metadata } of protocols) {
    const names = topicsIn(metadata, left);
    // A malformed subscription may have had many names decoded before the failure. Charge the budget for the most names
    // that it could contain, at 2 bytes each.
    left -= names?.length ?? Math.min(left, metadata.length >> 1);
    for (const name of names ?? []) if (isTopicName(name)) topics.add(name);
  }
  return topics;
}

/**
 * The topics of which a Kafka consumer assignment has partitions, up to the first malformed one. An assignment begins
 * like a subscription, but each name is followed by: partitions i32, then each as i32.
 */
export function topicsInAssignment(assignment: Uint8Array): string[] {
  const view = new DataView(assignment.buffer, assignment.byteOffset, assignment.length);
  const topics: string[] = [];
  if (view.byteLength < 6) return topics;
  for (let left = view.getInt32(2), at = 6; left > 0 && at + 2 <= view.byteLength; left--) {
    const nameAt = at + 2;
    const countAt = nameAt + view.getUint16(at);
    if (countAt + 4 > view.byteLength) break;
    const count = view.getUint32(countAt);
    at = countAt + 4 + 4 * count;
    if (at > view.byteLength) break;
    if (count > 0) topics.push(decoder.decode(assignment.subarray(nameAt, countAt)));
  }
  return topics;
}

/** The memory for a subscribed topic apart from its name. */
const TOPIC_BYTES = 64;

/** The number of members that subscribe to each topic. */
export class Subscribers {
  readonly #counts = new Map<string, number>();
  #topics: readonly string[] | undefined;
  #bytes = 0;

  /** The topics that any member subscribes to. Returns the same array until they change. */
  get topics(): readonly string[] {
    return (this.#topics ??= [...this.#counts.keys()]);
  }

  /** The approximate memory usage. */
  get bytes(): number {
    return this.#bytes;
  }

  count(topics: Iterable<string>, sign: 1 | -1): void {
    for (const topic of topics) {
      const before = this.#counts.get(topic) ?? 0;
      if (before + sign === 0) this.#counts.delete(topic);
      else this.#counts.set(topic, before + sign);
      if (before > 0 && before + sign > 0) continue;
      this.#topics = undefined;
      this.#bytes += sign * (TOPIC_BYTES + topic.length);
    }
  }
}
