/** Computes the target offsets of a group reset. */
import { ProglogError, Semaphore } from "#base";
import type { GroupPosition } from "#base";
import { findPartition, firstAtTime } from "#server/service";
import type { PartitionReader, Topics } from "#server/service";
import { searchTooLong } from "./errors.ts";
import type { CommandContext } from "./group-source.ts";

/** The maximum number of timestamp searches that share one pass over the log. */
const CONCURRENT_SEARCHES_MAX = 256;

export interface NewOffset {
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
}

/** Resolves a reset target to an offset in each partition. Rejects if a timestamp search runs past `searchEndMs`. */
export async function offsetsAt(
  partitions: readonly PartitionReader[],
  to: GroupPosition,
  command: CommandContext,
): Promise<NewOffset[]> {
  const offsets: NewOffset[] = [];
  const turns = new Semaphore(1);
  for (let at = 0; at < partitions.length; at += CONCURRENT_SEARCHES_MAX) {
    const some = partitions.slice(at, at + CONCURRENT_SEARCHES_MAX);
    const searches = some.map(async (log) => {
      const { topicId, partition } = log;
      return { topicId, partition, offset: await offsetAt(log, to, command, turns) };
    });
    // Wait for all searches, and then throw the first error in partition order. A timeout error names its partition,
    // and callers retry until the error message stops changing. Throwing whichever error occurred first could make the
    // message vary, and keep callers retrying.
    await Promise.allSettled(searches);
    for (const search of searches) offsets.push(await search);
    const { topic, partition } = some.at(-1) as PartitionReader;
    if (to instanceof Date && performance.now() > command.searchEndMs) {
      throw searchTooLong(topic, partition);
    }
  }
  return offsets;
}

/**
 * Returns a reader for partition `wanted`, or for every partition if `wanted` is undefined. Throws `UNKNOWN_LOG` if the
 * topic or partition does not exist.
 */
export function partitionsOf(
  topics: Topics,
  topic: string,
  wanted: number | undefined,
): PartitionReader[] {
  const find = (partition: number): PartitionReader => findPartition(topics, { topic, partition });
  if (wanted !== undefined) return [find(wanted)];
  const length = topics.named(topic)?.partitionCount ?? 1;
  return Array.from({ length }, (_, partition) => find(partition));
}

/** Resolves a position to the offset at which a new consumer would start. */
async function offsetAt(
  log: PartitionReader,
  to: GroupPosition,
  { sender, searchEndMs: endMs }: CommandContext,
  turns: Semaphore,
): Promise<number> {
  if (to === "start") return log.lowestOffset;
  if (to === "end") return log.stableOffset;
  if (to instanceof Date) {
    // Capture the end first, so that the group does not skip records that are appended during the search.
    const end = log.stableOffset;
    const search = { sender, isolation: "committed", endMs, turns } as const;
    return (await firstAtTime(log, to.getTime(), search))?.offset ?? end;
  }
  const { topic, partition, lowestOffset: lowest, highWatermark: next } = log;
  if (to >= lowest && to <= next) return to;
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `partition ${partition} of ${topic} does not contain offset ${to}: use an offset from ${lowest} to ${next} (the end of the partition)`,
    {
      details: { lowest: String(lowest), highest: String(next - 1), next: String(next) },
      notAppended: true,
    },
  );
}
