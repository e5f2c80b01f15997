/** The leader's rules for the entries of a compaction round. */
import { ProglogError, withFields } from "#base";
import { checkCompaction, encodeCompaction, ENTRY_TYPE } from "#storage/log";
import type { CompactionStep, EntryType, PartitionId, TopicTable } from "#storage/log";

/** The next batches to append to the compacted copy that is being written. */
export interface CopyAppend {
  readonly kind: "batches";
  readonly copyId: number;
  /** The base offset of the first batch. */
  readonly offset: number;
  /** Encoded by `encodeParts`. */
  readonly payload: Uint8Array;
}

/**
 * A proposal for one step of a compaction round. The step creates a compacted copy of the partition, appends batches to
 * that copy, switches the partition to the finished copy, or discards the copy.
 */
export interface CompactionContent {
  readonly kind: "compaction";
  readonly step: CompactionStep | CopyAppend;
  /**
   * The term in which the compaction round began. The proposal is rejected in any other term: a copy's id is the index
   * of the entry that created it, and a later leader may have replaced that entry.
   */
  readonly term: number;
  /** For the `begin` step: the partition's fingerprint (`basisOf`), taken before the round scanned the records. */
  readonly basis?: string | undefined;
  /** For `switch`: this entry starts the `delete.retention.ms` timer of the copy's tombstones. */
  readonly startsTombstones?: boolean | undefined;
}

/**
 * A fingerprint of the partition state that determines which records compaction removes; undefined if the partition
 * does not exist. The `begin` step is rejected if the fingerprint has changed since the records were scanned. Later
 * steps need no such check, because the topic table deletes the unfinished copy when that state changes.
 */
export function basisOf(topics: TopicTable, id: PartitionId): string | undefined {
  const partition = topics.partition(id);
  if (partition === undefined) return undefined;
  const { lowestOffset, ownLowestOffset, copy, topic } = partition;
  const erased = topics.erasures.within(id, { from: lowestOffset, to: Infinity });
  const settings = Object.entries(topic.settings).sort(([a], [b]) => (a < b ? -1 : 1));
  return JSON.stringify([lowestOffset, ownLowestOffset, copy?.topicId, erased, settings]);
}

/** False for the `switch` and `cancel` steps, which free space and may therefore use the disk reserve. */
export function needsSpace({ step }: CompactionContent): boolean {
  return step.kind === "begin" || step.kind === "batches";
}

/**
 * Builds the entry for a compaction proposal, or throws if the proposal must be rejected. All entries decided earlier
 * must have been passed to the log, so that `topics` is up to date.
 */
export function compactionEntry(
  content: CompactionContent,
  { term, appendedAt }: { readonly term: number; readonly appendedAt: number },
  topics: TopicTable,
): { readonly type: EntryType; readonly payload: Uint8Array } {
  const { step } = content;
  if (content.term !== term) throw stale("a leader election has taken place since the round began");
  if (step.kind === "batches") {
    const copy = topics.unfinishedCopy;
    if (copy?.topicId !== step.copyId) throw stale("the compacted copy was deleted");
    if (copy.nextOffset !== step.offset) {
      throw stale("earlier batches of the compacted copy were rejected");
    }
    return { type: ENTRY_TYPE.topicRecords, payload: step.payload };
  }
  checkCompaction(step, topics);
  const hasChanged = step.kind === "begin" && basisOf(topics, step) !== content.basis;
  if (hasChanged) throw stale("the partition has changed since it was scanned");
  const timed =
    step.kind === "switch" && content.startsTombstones === true
      ? withFields(step, { tombstones: { offset: step.offset, sinceMs: appendedAt } })
      : step;
  return { type: ENTRY_TYPE.compaction, payload: encodeCompaction(timed) };
}

function stale(why: string): ProglogError {
  const message = `the compaction round cannot continue: ${why}`;
  return new ProglogError("CANCELLED", message, { notAppended: true });
}
