import { DEFAULT_TOPIC_ID, ENTRY_TYPE, isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import type { OffsetRange } from "../format/erased-batch.ts";
import { decodeSkip, isSkip } from "../format/skip-entry.ts";
import { DEFAULT_PARTITION, offsetsOf, partsIn } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import type { TopicTable } from "../topics/topic-table.ts";

/** Consecutive segments, with the topics before the first one and after the last one. */
export interface Span extends Pick<Segment, "start" | "end"> {
  readonly before: TopicRows;
  readonly after: TopicRows;
}

export interface LiveRange extends PartitionId, OffsetRange {}

/**
 * The offsets that were appended in a span, and are not removed. This uses only the two states, and neither
 * an index nor an entry. `lowestOffset` is that of `default`.
 */
export function* liveRanges(
  { start, end, before, after }: Span,
  table: TopicTable,
  lowestOffset: number,
): Generator<LiveRange> {
  const from = Math.max(lowestOffset, start.offset);
  if (from < end.offset) yield { ...DEFAULT_PARTITION, from, to: end.offset };
  for (let row = 0; row < after.count; row++) {
    const { topicId, partition, nextOffset: to } = after.at(row);
    const id = { topicId, partition };
    // A topic or a copy that the table lacks is deleted.
    const lowest = table.partition(id)?.ownLowestOffset ?? Infinity;
    const first = lowest < to ? Math.max(lowest, before.find(id)?.nextOffset ?? 0) : to;
    if (first < to) yield { topicId, partition, from: first, to };
  }
}

/** The batches of an entry, also those that are emptied. */
export function batchesOf(entry: Entry): readonly (PartitionId & { readonly batch: Uint8Array })[] {
  if (entry.type !== ENTRY_TYPE.records) return partsIn(entry);
  return [{ topicId: DEFAULT_TOPIC_ID, partition: 0, batch: entry.payload }];
}

/** The last offsets of a partition that follow each other without a gap. */
interface Run {
  from: number;
  to: number;
  /** The number of lost skips before its last batch. */
  losses: number;
}

/**
 * The offsets that some entries have records for. Removals cut only the beginning of a partition, so its live
 * offsets are all there if its last run of batches includes them.
 *
 * A lost skip explains one gap in each partition: the one between the batches around it.
 */
export class Coverage {
  readonly #runs = new PartitionMap<Run>();
  #losses = 0;

  /** Entries must be added in order. */
  add(entry: Entry): void {
    if (isSkip(entry) && decodeSkip(entry).isLost) this.#losses += 1;
    const losses = this.#losses;
    for (const part of batchesOf(entry)) {
      if (isEmptiedBatch(part.batch)) continue;
      const { from, to } = offsetsOf(part.batch);
      const run = this.#runs.get(part) ?? { from: 0, to: 0, losses: 0 };
      const continues = from === run.to || (from > run.to && losses > run.losses);
      this.#runs.set(part, { from: continues ? run.from : from, to, losses });
    }
  }

  /** The offset after the last batch of a partition. */
  endOf(id: PartitionId): number {
    return this.#runs.get(id)?.to ?? 0;
  }

  has(range: LiveRange): boolean {
    const { from, to, losses } = this.#runs.get(range) ?? { from: 0, to: 0, losses: 0 };
    // Offsets that the run does not reach can be in a later loss.
    const end = losses < this.#losses ? Infinity : to;
    return from <= range.from && range.to <= end;
  }
}
