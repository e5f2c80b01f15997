import { isTopicName } from "../base/index.ts";
import type { GroupProtocol } from "./stored.ts";

/** The protocol type of Kafka's consumers. Only they have subscriptions that can be read. */
export const CONSUMER = "consumer";

const decoder = new TextDecoder();

/**
 * The topics in a subscription of Kafka's consumers; undefined for bytes of another form. It begins
 * with: version i16 · topics i32, then for each a name as length i16 and UTF-8, all big-endian.
 */
export function topicsIn(subscription: Uint8Array): string[] | undefined {
  const view = new DataView(subscription.buffer, subscription.byteOffset, subscription.length);
  if (view.byteLength < 6) return undefined;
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

/** The topics that a member asks for with any of its protocols. No topic can have the other names. */
export function topicsOf(protocols: readonly GroupProtocol[]): Set<string> {
  return new Set(protocols.flatMap(({ metadata }) => topicsIn(metadata) ?? []).filter(isTopicName));
}
