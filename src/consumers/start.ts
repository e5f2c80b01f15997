/** Where a new group begins. */
import { offsetOutOfRange } from "../base/index.ts";
import type { ConsumerStart, TopicState } from "../base/index.ts";
import { findPartition, inPartition, offsetsSince } from "../service/index.ts";
import type { Topics } from "../service/index.ts";
import { invalid } from "./request.ts";

/** An offset for each partition. */
export async function cursorsOf(
  topics: Topics,
  { name: topic, partitionCount: length }: TopicState,
  from: ConsumerStart,
  signal: AbortSignal | undefined,
): Promise<number[]> {
  const logs = Array.from({ length }, (_, partition) =>
    findPartition(topics, { topic, partition }),
  );
  if (from === "start") return logs.map(({ lowestOffset }) => lowestOffset);
  if (from === "end") return logs.map(({ stableOffset }) => stableOffset);
  if ("getTime" in from) {
    const cursors: number[] = [];
    for (const log of logs) {
      const { atTimestamp, next } = await offsetsSince(log, from.getTime(), signal);
      cursors.push(atTimestamp ?? next);
    }
    return cursors;
  }
  if (from.length !== length) {
    throw invalid(
      `from has ${from.length} offsets, but the topic "${topic}" has ${length} partitions: state one offset for each`,
    );
  }
  // Records that are missing before the lowest offset are counted as skipped.
  return logs.map((log, partition) => {
    const offset = from[partition] as number;
    if (offset > log.highWatermark) throw inPartition(offsetOutOfRange(offset, log), partition);
    return offset;
  });
}
