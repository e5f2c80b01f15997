import { ProglogError, rejected } from "#base";
import type { CompactionStep, CompactionSwitch } from "../format/compaction-entry.ts";
import * as limits from "../limits.ts";
import type { Copy, Partition, TopicTable } from "./topic-table.ts";

/**
 * Checks that a compaction step can be appended as the next entry. Throws `INVALID_ARGUMENT` if the step is
 * inconsistent with the topic table, `RESOURCE_EXHAUSTED` if the table is full, and `DATA_LOSS` if damaged entries have
 * left the table incomplete.
 */
export function checkCompaction(step: CompactionStep, topics: TopicTable): void {
  // Do not compact while entries are damaged, because the lost records would look as if compaction had removed them.
  // Also, a damaged entry may have switched readers to a compacted copy that this table still lists as unfinished.
  if (topics.isIncomplete) {
    const message = "compaction is paused because entries are damaged on this server's disk";
    throw new ProglogError("DATA_LOSS", message, { notAppended: true });
  }
  const partition = topics.withId(step.topicId)?.partitions[step.partition];
  if (partition === undefined) throw invalidStep(step, "the partition does not exist");
  if (step.kind === "begin") {
    const { lowestOffset } = partition;
    if (step.offset !== lowestOffset) {
      throw invalidStep(step, `the partition's lowest offset is ${lowestOffset}`);
    }
    checkCapacity(partition, topics);
    return;
  }
  const copy = topics.unfinishedCopy;
  if (copy?.topicId !== step.copyId || copy.origin !== partition) {
    throw invalidStep(
      step,
      `the partition has no unfinished compacted copy with id ${step.copyId}`,
    );
  }
  if (step.kind === "switch") checkEnd(step, copy);
}

function checkEnd(step: CompactionSwitch, { origin, lowestOffset, nextOffset }: Copy): void {
  const { offset } = step;
  if (offset !== nextOffset) {
    throw invalidStep(step, `the compacted copy ends at offset ${nextOffset}, not ${offset}`);
  }
  if (offset === lowestOffset) {
    throw invalidStep(step, "the compacted copy does not cover any offsets");
  }
  if (offset < origin.ownLowestOffset) {
    throw invalidStep(
      step,
      `the new compacted copy ends at offset ${offset}, but the existing one extends to offset ${origin.ownLowestOffset}`,
    );
  }
  if (offset > origin.stableOffset) {
    throw invalidStep(
      step,
      `the compacted copy ends at offset ${offset}, beyond the last stable offset (${origin.stableOffset})`,
    );
  }
}

/**
 * Throws if the topic table is too large to add a compacted copy. A partition that already has a copy is exempt,
 * because its new copy will replace the old one.
 */
function checkCapacity(partition: Partition, { encodedBytes }: TopicTable): void {
  if (partition.copy !== undefined || encodedBytes <= limits.copyingStateBytesMax) return;
  throw new ProglogError(
    "RESOURCE_EXHAUSTED",
    `topic metadata uses ${encodedBytes} bytes, and additional partitions cannot be compacted while it exceeds ${limits.copyingStateBytesMax} bytes: delete topics that are no longer needed`,
    { notAppended: true, details: { retryable: "false" } },
  );
}

function invalidStep({ kind, topicId, partition }: CompactionStep, why: string): ProglogError {
  const message = `the compaction step "${kind}" was rejected for partition ${partition} of topic ${topicId}: ${why}`;
  return rejected(message);
}
