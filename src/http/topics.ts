/** The topic in the query of a request, and the list of topics. */
import { asWholeNumber, invalid } from "../api/index.ts";
import type { RequestedTopic } from "../api/index.ts";
import type { AppendTarget } from "../base/index.ts";
import { listTopics, tailsOf, targetOf } from "../service/index.ts";
import type { PartitionTails } from "../service/index.ts";
import type { GatewayContext } from "./context.ts";
import { readFlag, readQuery } from "./exchange.ts";
import type { Exchange, Query } from "./exchange.ts";

export const TOPIC_PARAMETERS: readonly string[] = [
  "topic",
  "partition",
  "topic_epoch",
  "topic_epoch_min",
];
export const TARGET_PARAMETERS: readonly string[] = ["topic", "partition", "create"];

/** The topic that a request names, for access control; empty: `default`. */
export function topicIn(search: string): string {
  return new URLSearchParams(search).get("topic") ?? "";
}

/** The readers of the partition in the query. The gateway has checked the permission. */
export async function tailsIn(
  { tails }: GatewayContext,
  query: Query,
  exchange: Exchange,
): Promise<PartitionTails> {
  return tailsOf(tails, readTopic(query), undefined, () => exchange.signal);
}

/** The partition for an append. */
export function targetIn(query: Query): AppendTarget {
  return targetOf({ ...readTopic(query), create: readFlag(query, "create") }, undefined);
}

export function readTopic(query: Query): RequestedTopic {
  const log = query.get("topic") ?? "";
  const numberIn = (name: string): number | undefined => {
    const text = query.get(name);
    if (text === undefined) return undefined;
    if (log === "") throw invalid(`"${name}" needs "topic"`);
    return asWholeNumber(text, name);
  };
  return {
    log,
    partition: numberIn("partition"),
    topicEpoch: numberIn("topic_epoch"),
    topicEpochMin: numberIn("topic_epoch_min"),
  };
}

/** `GET /v1/topics?prefix=&after=&limit=`: the topics that the caller may use, except `default`. */
export async function getTopics(context: GatewayContext, exchange: Exchange): Promise<void> {
  const query = readQuery(exchange.search, ["prefix", "after", "limit"]);
  const limit = asWholeNumber(query.get("limit") ?? "0", "limit");
  const asked = { prefix: query.get("prefix") ?? "", after: query.get("after") ?? "", limit };
  const { topics, more } = await listTopics(context.topics, asked, exchange.access);
  exchange.json(200, {
    topics: topics.map(({ name, id, settings, partitions }) => ({
      name,
      id,
      settings,
      partitions: partitions.map(({ lowest, next, sizeBytes }) => ({
        lowest,
        next,
        size_bytes: sizeBytes,
      })),
    })),
    more,
  });
}
