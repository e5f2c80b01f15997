/** Selects the partition for commands that delete or erase records by offset. */
import type { Command } from "commander";
import { ALL_PARTITIONS, DEFAULT_TOPIC, ProglogError } from "#base";
import type { TopicPartition } from "#base";
import { connectTo, partitionAlone, partitionsOption, topicOption } from "./client-options.ts";
import type { ClientOptions, PartitionsChoice } from "./client-options.ts";
import { notice } from "./output/notice.ts";
import type { Context } from "./run.ts";
import { findTopic } from "./topic-shape.ts";

export interface FoundPartition extends TopicPartition {
  /** The partition's lowest offset; undefined if the client may not see it. */
  readonly lowest: number | undefined;
}

export function addPartitionOptions(command: Command): void {
  command
    .addOption(topicOption(`topic (default: ${DEFAULT_TOPIC})`))
    .addOption(
      partitionsOption('partition number; "all" requires a single-partition topic (default: 0)'),
    );
}

/**
 * Resolves the partition to act on. If the topic has several, warns when defaulting to partition 0, and rejects `all`.
 */
export async function findPartition(
  context: Context,
  options: ClientOptions & PartitionsChoice,
): Promise<FoundPartition> {
  const { topic = DEFAULT_TOPIC, partition: given } = options;
  if (options.topic === undefined && typeof given === "number") throw partitionAlone();
  const all = await lowestOffsets(context, options, topic);
  const count = topic === DEFAULT_TOPIC ? 1 : all?.length;
  if (given === ALL_PARTITIONS && count !== 1) {
    const has = count === undefined ? "may have several" : `has ${count}`;
    const message = `--partition all is not allowed: ${topic} ${has} partitions, and each has its own offsets. Run the command for each partition`;
    throw new ProglogError("INVALID_ARGUMENT", message);
  }
  if (given === undefined && count !== undefined && count > 1) {
    notice(
      context,
      `${topic} has ${count} partitions, and this command affects only partition 0: use --partition to select another`,
    );
  }
  const partition = typeof given === "number" ? given : 0;
  return { topic, partition, lowest: all?.[partition] };
}

/**
 * Fetches the lowest offset of each partition. Returns undefined if the client cannot see the topic or the lookup
 * fails. If that is a real problem, the command's main request reports it.
 */
async function lowestOffsets(
  context: Context,
  options: ClientOptions,
  topic: string,
): Promise<number[] | undefined> {
  const { signal } = context;
  await using client = connectTo(context, options);
  try {
    if (topic === DEFAULT_TOPIC) return [(await client.offsets({ signal })).lowest];
    return (await findTopic(client, topic, signal))?.partitions.map(({ lowest }) => lowest);
  } catch (error) {
    // Ignore a failed lookup. The command's main request may still succeed, because it may need a different permission.
    if (signal.aborted || !(error instanceof ProglogError)) throw error;
  }
  return undefined;
}
