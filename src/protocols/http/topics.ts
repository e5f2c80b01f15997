/** Resolves the topic and partition that a request's query string selects. */
import { asWholeNumber, quote } from "#api/codecs";
import type { RequestedTopic } from "#api/codecs";
import { ALL_PARTITIONS, invalid, withFields } from "#base";
import type { AppendTarget } from "#base";
import { findPartitions, tailsOf, targetOf } from "#server/service";
import type { PartitionReader, PartitionTails } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { readFlag } from "./exchange.ts";
import type { HttpExchange, Query } from "./exchange.ts";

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
  follow: boolean = false,
): Promise<PartitionTails> {
  const tails = await tailsOf(
    context.tails,
    lookupOf(query, follow),
    undefined,
    () => exchange.signal,
  );
  return tails.viewFor(readFlag(query, "decode"), exchange.access, exchange.sender);
}

export function namesAllPartitions(query: Query): boolean {
  return query.get("partition") === ALL_PARTITIONS;
}

/** Whether the request leaves it to the server to use all partitions, if the topic has several. */
export function namesNoPartition(query: Query): boolean {
  return !query.has("partition");
}

/** The advice for a request that has a single offset, but no partition. */
export const SELECT_PARTITION = "select one, as in partition=0";

/** Unless the query string says otherwise, a read that ends first catches up with the leader. */
export function lookupOf(
  query: Query,
  follow: boolean = false,
): RequestedTopic & { readonly linearizable: boolean } {
  const topic = readTopic(query);
  return withFields(topic, { linearizable: topic.linearizable ?? !follow });
}

/** The consistency that decides where a read ends, or where it starts with `from=end`. See `endOfRead`. */
export function freshnessOf(query: Query, follow: boolean): ReturnType<typeof readTopic> {
  return follow ? lookupOf(query, follow) : readTopic(query);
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
  follow: boolean = false,
): Promise<PartitionReader[]> {
  const logs = await findPartitions(
    tails,
    withFields(lookupOf(query, follow), { partition: countMin - 1 }),
    exchange.signal,
  );
  return readFlag(query, "decode")
    ? logs.map((log) => tails.decoded(log, exchange.access, exchange.sender))
    : logs;
}

/** Returns the topic and partition to append to. Without a partition number, returns partition 0. */
export function targetIn({ topics }: GatewayContext, query: Query): AppendTarget {
  const { log, partition } = readTopic(query);
  return targetOf({ log, partition, create: readFlag(query, "create") }, undefined, topics);
}

export function readTopic(
  query: Query,
): RequestedTopic & { readonly linearizable: boolean | undefined } {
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
    linearizable: readFlag(query, "linearizable"),
  };
}
