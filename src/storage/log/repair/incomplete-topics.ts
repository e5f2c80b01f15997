/**
 * If recovery skips damaged entries, it marks the topic table as incomplete, and every later `.side` file inherits the
 * mark. The mark protects *orphans*: intact batches that the table cannot account for, because a lost entry created
 * their topic, partition or producer. Without the mark, they would look deleted or committed. The mark also stops
 * merges and compaction, so it is cleared once the log has no orphans.
 */
import { batchProducerId, isEmptiedBatch, isTransactionalBatch } from "#base";
import type { Entry } from "#base";
import { isSkip } from "../format/skip-entry.ts";
import { offsetsOf, partsIn } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { LogParts } from "../parts.ts";
import type { AppendedState } from "../recovery/appended-state.ts";
import { lossesIn } from "../segment/damage.ts";
import { damagedFile } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import { withTopics } from "../topics/log-state.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { flagsOfTable } from "../topics/table-layout.ts";
import { TopicTable } from "../topics/topic-table.ts";

export interface IncompleteTopicsDeps extends LogParts {
  readonly appended: Pick<AppendedState, "topics">;
}

/** Describes a partition's orphans in one segment: intact batches whose topic, partition or producer is unknown. */
interface Orphans extends PartitionId {
  readonly endOffset: number;
  /**
   * Whether the topic table listed the batches' topic during the replay that found them. If so, and the topic is later
   * missing from the table, the topic was deleted, and the batches count as removed.
   */
  readonly hadTopic: boolean;
}

export class IncompleteTopics {
  /**
   * The segment in which the last `clear` call found orphaned batches, which keep the topic table marked as incomplete.
   */
  orphanedSegment: Segment | undefined;
  readonly #deps: IncompleteTopicsDeps;
  /**
   * Caches the orphaned batches found in each segment. A segment never needs a second scan: new entries are validated
   * against the topic table, so appends cannot add orphans.
   */
  readonly #orphans = new WeakMap<Segment, readonly Orphans[]>();

  constructor(deps: IncompleteTopicsDeps) {
    this.#deps = deps;
  }

  get isMarked(): boolean {
    const { appended, committed, segments } = this.#deps;
    if (appended.topics.isIncomplete || committed.table.isIncomplete) return true;
    return segments.all.some(({ sideFault }) => sideFault === "incomplete");
  }

  /** Tries to clear the topic table's "incomplete" mark, and returns whether it succeeded. */
  async clear(signal: AbortSignal): Promise<boolean> {
    const { appended, committed, editor, segments } = this.#deps;
    const expects = segments.expect([segments.active]);
    // If the active segment is damaged, wait until it is sealed. Otherwise the next startup would replay it, skip the
    // damaged entries, and mark the table as incomplete again.
    if (await lacksEntries(segments.active)) return false;
    const { all } = segments;
    const known = this.orphanedSegment;
    if (known !== undefined && all.includes(known) && this.#hasOrphans(known)) return false;
    this.orphanedSegment = undefined;
    const marked: Segment[] = [];
    for (const [at, segment] of all.entries()) {
      const after = await segment.topicsBefore();
      if (after === undefined || !flagsOfTable(after.encoded).isIncomplete) continue;
      marked.push(segment);
      const previous = all[at - 1];
      // A cold segment needs no check, because the archive accepts no damaged entries.
      if (previous === undefined || previous.isCold) continue;
      if (!(await this.#isFreeOfOrphans(previous, after, signal))) return false;
    }
    const active = all.at(-1) as Segment;
    if (marked.includes(active) && !(await this.#isFreeOfOrphans(active, undefined, signal))) {
      return false;
    }
    // Clear the mark in the oldest `.side` file first. Recovery reads the newest one, so after a crash partway through,
    // the table is still marked as incomplete and this work is repeated.
    for (const segment of marked) {
      await editor.apply({ kind: "metadata", expects }, async () => {
        const side = await segment.readSide();
        if (side === undefined) throw damagedFile(segment.path("side"), "is damaged");
        await segment.overwriteSide({ ...side, state: withTopics(side.state, complete) });
      });
    }
    if (!expects.holds()) return false;
    appended.topics.markComplete();
    committed.table.markComplete();
    return true;
  }

  async #isFreeOfOrphans(
    segment: Segment,
    after: TopicRows | undefined,
    signal: AbortSignal,
  ): Promise<boolean> {
    const orphans = this.#orphans.get(segment) ?? (await findOrphans(segment, after, signal));
    if (orphans === undefined) return false;
    this.#orphans.set(segment, orphans);
    if (this.#hasOrphans(segment)) this.orphanedSegment = segment;
    return this.orphanedSegment === undefined;
  }

  #hasOrphans(segment: Segment): boolean {
    const { table } = this.#deps.committed;
    const isRemoved = (orphans: Orphans): boolean => {
      const partition = table.partition(orphans);
      if (partition !== undefined) return orphans.endOffset <= partition.ownLowestOffset;
      return orphans.hadTopic && table.withId(orphans.topicId) === undefined;
    };
    return !(this.#orphans.get(segment) ?? []).every(isRemoved);
  }
}

/**
 * Whether the active segment has lost entries. Recovery does not scan it after a clean shutdown, so this also checks
 * the damage that is recorded in the segment's index.
 */
export async function lacksEntries(active: Segment): Promise<boolean> {
  return lossesIn(active).length > 0 || (await active.abortedRanges()).lastDamagedIndex > 0;
}

function complete(topics: TopicTable): Uint8Array {
  topics.markComplete();
  return topics.encode();
}

/**
 * Replays a segment to find the batches that the topic table cannot account for (orphans). For a sealed segment,
 * `after` is the topic table snapshot at its end. Returns undefined if the segment's `.side` file is damaged.
 */
async function findOrphans(
  segment: Segment,
  after: TopicRows | undefined,
  signal: AbortSignal,
): Promise<Orphans[] | undefined> {
  const before = await segment.topicsBefore();
  if (before === undefined) return undefined;
  if (flagsOfTable(before.encoded).isPlaceholder) return [];
  const table = new TopicTable();
  table.restore(before.encoded);
  const orphans = new PartitionMap<Orphans>();
  const add = ({ topicId, partition }: PartitionId, endOffset: number, hadTopic: boolean): void =>
    orphans.set({ topicId, partition }, { topicId, partition, endOffset, hadTopic });
  /**
   * The compacted copy that was still being written when the scan reached damage. A lost entry may have completed that
   * compaction. The copy would then hold the partition's only intact records, although it looks unfinished.
   */
  let suspectCopy: PartitionId | undefined;
  let isSparse = false as boolean;
  const onEntry = (entry: Entry): boolean => {
    isSparse = isSkip(entry);
    if (isSparse) return true;
    for (const part of partsIn(entry)) {
      if (part.topicId === suspectCopy?.topicId) suspectCopy = undefined;
      if (isEmptiedBatch(part.batch)) continue;
      const lacksProducer =
        part.origin === undefined &&
        isTransactionalBatch(part.batch) &&
        table.transactions.ofProducer(batchProducerId(part.batch)) === undefined;
      if (lacksProducer || table.partition(part) === undefined) {
        add(part, offsetsOf(part.batch).to, table.withId(part.topicId) !== undefined);
      }
    }
    table.apply(entry);
    return false;
  };
  const { damage } = await segment.scan({
    signal,
    onEntry,
    onDamage: ({ fence }) => {
      if (fence === undefined) suspectCopy = table.unfinishedCopy;
    },
  });
  // A sparse segment has no orphans, because segments are merged only if the topic tables before and after them are
  // complete.
  if (isSparse) return [];
  segment.noteDamage(damage);
  if (suspectCopy !== undefined && suspectCopy === table.unfinishedCopy) {
    add(suspectCopy, Infinity, true);
  }
  if (after === undefined) return [...orphans];
  // The next `.side` file may have been written while this segment was damaged. If the segment was repaired later, it
  // contains records that the topic table in that file (`after`) does not count. Those records are orphans too.
  for (const { partitions } of table.all) {
    for (const each of partitions) {
      if (each.nextOffset > (after.find(each)?.nextOffset ?? 0)) {
        add(each, each.nextOffset, after.find(each) !== undefined);
      }
    }
  }
  return [...orphans];
}
