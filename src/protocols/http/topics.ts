/** Resolves the topic and partition that a request's query string selects. */
import { asWholeNumber, quote } from "#api/codecs";
import type { RequestedTopic } from "#api/codecs";
import { ALL_PARTITIONS, invalid, withFields } from "#base";
import type { AppendTarget, TopicState } from "#base";
import { findPartitions, tailsOf, targetOf } from "#server/service";
import type { PartitionReader, PartitionTails } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { readFlag } from "./exchange.ts";
import type { HttpExchange, Query } from "./exchange.ts";
import { PARTITIONS_HEADER } from "./origin.ts";

export const TOPIC_PARAMETERS: readonly string[] = [
  "topic",
  "partition",
  "topic_epoch",
  "topic_epoch_min",
  "linearizable",
];
export const TARGET_PARAMETERS: readonly string[] = ["topic", "partition", "create"];

/** The topic that a request names, for access control. An empty name means `default`. */
export function topicIn(search: string): string {
  return new URLSearchParams(search).get("topic") ?? "";
}

/**
 * Returns the `PartitionTails` for reading the partition that the query string selects. The gateway has already checked
 * that the client may read the topic.
 */
export async function tailsIn(
  context: GatewayContext,
  query: Query,
  exchange: HttpExchange,
): Promise<PartitionTails> {
  const tails = await tailsOf(context.tails, readTopic(query), undefined, () => exchange.signal);
  setPartitionsHeader(context, query, exchange);
  return tails.viewFor(readFlag(query, "decode"), exchange.access, exchange.sender);
}

export function namesAllPartitions(query: Query): boolean {
  return query.get("partition") === ALL_PARTITIONS;
}

/**
 * Returns a reader for each partition of the topic that the query string names. Rejects with `UNKNOWN_LOG` if the topic
 * has fewer than `countMin` partitions.
 */
export async function partitionsIn(
  { tails }: GatewayContext,
  query: Query,
  exchange: HttpExchange,
  countMin: number = 1,
): Promise<PartitionReader[]> {
  const logs = await findPartitions(
    tails,
    withFields(readTopic(query), { partition: countMin - 1 }),
    exchange.signal,
  );
  return readFlag(query, "decode")
    ? logs.map((log) => tails.decoded(log, exchange.access, exchange.sender))
    : logs;
}

/**
 * A request without `partition` uses partition 0. If the topic has others, a response header reports the partition
 * count.
 */
export function setPartitionsHeader(
  { topics }: GatewayContext,
  query: Query,
  exchange: HttpExchange,
  countOf: (topic: TopicState) => number = ({ partitionCount }) => partitionCount,
): void {
  const topic = query.get("topic");
  if (topic === undefined || query.has("partition")) return;
  const state = topics.named(topic);
  const count = state === undefined ? 1 : countOf(state);
  if (count > 1) {
    exchange.headers = withFields(exchange.headers, { [PARTITIONS_HEADER]: String(count) });
  }
}

/** Returns the topic and partition to append to. For `partition=all`, returns partition 0. */
export function targetIn({ topics }: GatewayContext, query: Query): AppendTarget {
  const { log, partition } = readTopic(query);
  return targetOf({ log, partition, create: readFlag(query, "create") }, undefined, topics);
}

export function readTopic(query: Query): RequestedTopic & { readonly linearizable: boolean } {
  const log = query.get("topic") ?? "";
  const numberIn = (name: string): number | undefined => {
    const text = query.get(name);
    if (text === undefined) return undefined;
    if (log === "") throw invalid(`"${name}" needs "topic"`);
    return asWholeNumber(text, name);
  };
  const partition = query.get("partition") ?? ALL_PARTITIONS;
  if (partition !== ALL_PARTITIONS && !/^-?\d/.test(partition)) {
    throw invalid(`"partition" must be a number or ${ALL_PARTITIONS}, not ${quote(partition)}`);
  }
  return {
    log,
    partition: partition === ALL_PARTITIONS ? undefined : numberIn("partition"),
    topicEpoch: numberIn("topic_epoch"),
    topicEpochMin: numberIn("topic_epoch_min"),
    linearizable: readFlag(query, "linearizable") ?? false,
  };
}
