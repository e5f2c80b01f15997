/** Where a new group begins. */
import { offsetOutOfRange, rejected } from "#base";
import type { ConsumerStart, TopicState } from "#base";
import { inPartition, offsetsSince, partitionsFrom } from "#server/service";
import type { ReadCaller, Topics } from "#server/service";

/** Resolves `from` to the offset at which a new group starts in each partition. */
export async function cursorsOf(
  topics: Topics,
  { name: topic, id: topicId, partitionCount: length }: TopicState,
  from: ConsumerStart,
  caller: ReadCaller,
): Promise<number[]> {
  const logs = partitionsFrom(topics, { topic, topicId }, 0);
  if (from === "start") return logs.map(({ lowestOffset }) => lowestOffset);
  if (from === "end") return logs.map(({ stableOffset }) => stableOffset);
  if ("getTime" in from) {
    const cursors: number[] = [];
    for (const log of logs) {
      const { atTimestamp, next } = await offsetsSince(log, from.getTime(), caller, caller.signal);
      cursors.push(atTimestamp ?? next);
    }
    return cursors;
  }
  if (from.length !== length) {
    throw rejected(
      `"from" lists ${from.length} offsets, but the topic "${topic}" has ${length} partitions: specify one offset for each`,
    );
  }
  // An offset below the log start is accepted, and the missing records are counted as skipped.
  return logs.map((log, partition) => {
    const offset = from[partition] as number;
    if (offset > log.highWatermark) throw inPartition(offsetOutOfRange(offset, log), partition);
    return offset;
  });
}

export function lowestOffsetsOf(
  topics: Topics,
  { name: topic, id: topicId }: Pick<TopicState, "name" | "id">,
): number[] {
  return partitionsFrom(topics, { topic, topicId }, 0).map(({ lowestOffset }) => lowestOffset);
}
