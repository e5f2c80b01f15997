/** Translates unreadable entries into the offset ranges of their records. */
import { DEFAULT_TOPIC, isInternalTopic } from "#base";
import { ReplayedState } from "#storage/log";
import type { Cursor, Log, Partition, PrefixMarker, TopicTable } from "#storage/log";

/** The records of a partition from `from` up to but not including `to`. */
export interface LostRange {
  readonly topic: string;
  readonly partition: number;
  readonly from: number;
  readonly to: number;
  /**
   * - `lost`: reads fail with `DATA_LOSS`.
   * - `undecided`: reads fail with `DATA_LOSS` only for records of transactions whose commit or abort may be lost.
   * - `frozen`: the pack is in an offline storage class, and reads fail with `UNAVAILABLE` until it is back online.
   */
  readonly kind: "lost" | "undecided" | "frozen";
  /** Whether this is an internal topic, which stores consumer groups, schemas or delayed records. */
  readonly isInternal: boolean;
}

/** A range of entries that cannot be read, because their packs are lost or in an offline storage class (`frozen`). */
export interface Unread {
  readonly kind: "lost" | "frozen";
  readonly start: Cursor;
  /**
   * `side` is the log state before the entries, or undefined if that state is lost too. `next` is the state after them.
   */
  readonly side: PrefixMarker | undefined;
  readonly next: PrefixMarker;
}

/**
 * Returns the offset ranges of the records in unreadable entries. Records that the restored log has removed anyway are
 * excluded.
 */
export function lostRangesOf(log: Log, { kind, start, side, next }: Unread): LostRange[] {
  const before = side && new ReplayedState(side).topics;
  const after = new ReplayedState(next).topics;
  const defaultTopicFields = { topic: DEFAULT_TOPIC, partition: 0, isInternal: false, kind };
  const ranges: LostRange[] = [
    {
      ...defaultTopicFields,
      from: Math.max(start.offset, log.records.lowestOffset),
      to: next.nextOffset,
    },
  ];
  for (const topic of log.topics.sorted) {
    for (const own of topic.partitions) {
      const { partition } = own;
      const where = { topic: topic.name, partition, isInternal: isInternalTopic(topic) };
      // Check the partition's compacted copy too. Compaction rewrites the surviving records into new entries, so the
      // unreadable entries may also hold records with much older offsets.
      for (const source of own.copy === undefined ? [own] : [own.copy, own]) {
        const lowest = source.ownLowestOffset;
        const from = Math.max(before?.partition(source)?.nextOffset ?? 0, lowest);
        const to = after.partition(source)?.nextOffset ?? 0;
        if (from >= to) continue;
        const open = kind === "lost" ? openRangeOf(before, source) : undefined;
        if (open !== undefined) {
          ranges.push({
            ...where,
            kind: "undecided",
            from: Math.max(open.from, lowest),
            to: open.to,
          });
        }
        ranges.push({ ...where, kind, from, to });
      }
    }
  }
  return ranges.filter(({ from, to }) => from < to);
}

/** Returns the offset range that spans all records of open transactions in a partition, or undefined if none. */
function openRangeOf(
  topics: TopicTable | undefined,
  partition: Partition,
): { readonly from: number; readonly to: number } | undefined {
  const from = topics?.transactions.firstOpenOffset(partition);
  if (topics === undefined || from === undefined) return undefined;
  let to = from;
  for (const { open } of topics.transactions.open) {
    to = Math.max(to, open?.partitions.get(partition)?.endOffset ?? 0);
  }
  return { from, to };
}
