/** Selects the partition for commands that delete or erase records by offset. */
import type { Command } from "commander";
import { DEFAULT_TOPIC, ProglogError } from "#base";
import type { TopicPartition } from "#base";
import type { Client } from "#clients/node";
import {
  connectTo,
  partitionAlone,
  partitionMissing,
  partitionsOption,
  topicOption,
} from "./client-options.ts";
import type { ClientOptions, PartitionsChoice } from "./client-options.ts";
import type { Context } from "./run.ts";
import { findTopic, partitionCountOf } from "./topic-shape.ts";

export interface FoundPartition extends TopicPartition {
  /** The partition's lowest offset; undefined if the client may not see it. */
  readonly lowest: number | undefined;
}

export function addPartitionOptions(command: Command): void {
  command
    .addOption(topicOption(`topic (default: ${DEFAULT_TOPIC})`))
    .addOption(partitionsOption("partition number; required if the topic has several"));
}

/** Resolves the partition to act on. Without a partition number, the topic must have only one. */
export async function findPartition(
  context: Context,
  options: ClientOptions & PartitionsChoice,
): Promise<FoundPartition> {
  const { topic = DEFAULT_TOPIC, partition: given } = options;
  if (options.topic === undefined && typeof given === "number") throw partitionAlone();
  const { signal } = context;
  await using client = connectTo(context, options);
  const count = typeof given === "number" ? 1 : await partitionCountOf(client, topic, { signal });
  if (count > 1) throw partitionMissing(topic, count);
  const all = await lowestOffsets(client, topic, signal);
  const partition = typeof given === "number" ? given : 0;
  return { topic, partition, lowest: all?.[partition] };
}

/**
 * Fetches the lowest offset of each partition. Returns undefined if the client cannot see the topic or the lookup
 * fails. If that is a real problem, the command's main request reports it.
 */
async function lowestOffsets(
  client: Client,
  topic: string,
  signal: AbortSignal,
): Promise<number[] | undefined> {
  try {
    if (topic === DEFAULT_TOPIC) {
      return [(await client.offsets({ consistency: "stale", signal })).lowest];
    }
    return (await findTopic(client, topic, signal))?.partitions.map(({ lowest }) => lowest);
  } catch (error) {
    // Ignore a failed lookup. The command's main request may still succeed, because it may need a different permission.
    if (signal.aborted || !(error instanceof ProglogError)) throw error;
  }
  return undefined;
}
