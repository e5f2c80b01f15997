/** The size limit for all topics together. Topics share segments, so the limit removes whole segments. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { allowsDeletion, compactionOf, isInternalTopic } from "#base";
import type { TopicSettings } from "#base";
import type { Removal } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Segment } from "../segment/segment.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import type { Partition } from "../topics/topic-table.ts";
import { passCountMax } from "./default-retention.ts";
import { type SizedLog, TotalSize } from "./total-size.ts";
import { deletableEnd, type FinishedOffsets, NOTHING_FINISHED } from "./unfinished.ts";

export interface TotalRule {
  readonly bytesMax: number;
  /** The index of the last cut that was carried out; 0 if it is not known. */
  readonly cutIndex: number;
  readonly finished?: FinishedOffsets;
}

/** The removal of all records before a segment, except those of consumer groups and compacted topics. */
export interface TotalCut {
  /** The first entry index of the first segment to keep, and its first offset of `default`. */
  readonly index: number;
  readonly offset: number;
  /** The time of the last append before the cut, in ms since 1970. */
  readonly appendedAt: number;
  /** Undefined if the state before the segment is damaged. Nothing may be removed then. */
  readonly removals: readonly Removal[] | undefined;
  /** The internal topics that have records before the cut, which keep their segments on the disk. */
  readonly internalTopics: readonly string[];
  /** The partitions of compacted topics without `delete` in their policy that have records before the cut. */
  readonly compacted: readonly Partition[];
  /** The partitions that keep unfinished records before the cut. They have no removals. */
  readonly held?: readonly Partition[];
}

/**
 * The position of the first segment to keep: the newest segments stay, as many as fit into the limit, and always the
 * active one. Segments before the last cut do not count, so that no further records are removed while they await
 * deletion. A cut advances by at most `passCountMax`. Undefined if there is nothing to cut.
 */
export async function firstKept(
  segments: readonly Pick<Segment, "firstIndex" | "end">[],
  size: Pick<TotalSize, "firstFitting">,
  { bytesMax, cutIndex }: TotalRule,
  commitIndex: number,
): Promise<number | undefined> {
  const lastCommitted = segments.findLastIndex(({ firstIndex }) => firstIndex <= commitIndex + 1);
  const done = Math.max(
    0,
    segments.findLastIndex(({ firstIndex }) => firstIndex <= cutIndex),
  );
  const fitting = await size.firstFitting(done, bytesMax);
  const kept = Math.min(fitting, lastCommitted, done + passCountMax(segments, done));
  return kept > done ? kept : undefined;
}

/** Reads the states before some segments, and no records. Undefined if the log is within the limit. */
export async function planTotalCut(
  segments: readonly Segment[],
  committed: CommittedTopics,
  log: SizedLog,
  rule: TotalRule,
): Promise<TotalCut | undefined> {
  // An open transaction keeps its segments, so that no cut passes a stable offset.
  const open = committed.table.transactions.oldestOpenIndex ?? Infinity;
  const size = new TotalSize(segments, log, committed.table);
  const kept = await firstKept(segments, size, rule, Math.min(committed.index, open - 1));
  const segment = segments[kept ?? -1];
  if (segment === undefined) return undefined;
  const { firstIndex: index, nextOffset: offset, appendedAt } = segment.head;
  const before = await segment.topicsBefore();
  if (before === undefined) {
    return { index, offset, appendedAt, removals: undefined, internalTopics: [], compacted: [] };
  }
  const removals = new Map<Partition, Removal>();
  const compacted = new Set<Partition>();
  const internalTopics: string[] = [];
  const held = new Set<Partition>();
  for (let at = 0; at < before.count; at++) {
    if (at % limits.looksPerTurn === limits.looksPerTurn - 1) await nextTurn();
    const row = before.at(at);
    const found = committed.table.partition(row);
    if (found === undefined || row.nextOffset <= found.ownLowestOffset) continue;
    // Ignore the unfinished copy: its offsets are also in the current copy or in the partition's own batches, which are
    // older.
    if (found === committed.table.unfinishedCopy) continue;
    const origin = committed.table.copyWithId(row.topicId)?.origin ?? found;
    const { topicId, partition } = origin;
    const { nextOffset, appendedBytes: removedBytes } = row;
    if (keepsEveryKey(origin.topic.settings)) {
      compacted.add(origin);
    } else if (isInternalTopic(origin.topic)) {
      internalTopics.push(origin.topic.name);
    } else if (nextOffset > deletableEnd(origin, rule.finished ?? NOTHING_FINISHED)) {
      held.add(origin);
    }
    // The row of a copy is after that of its origin, whose removal includes the whole copy.
    else if (!removals.has(origin) && !held.has(origin)) {
      removals.set(origin, { topicId, partition, offset: nextOffset, removedBytes });
    }
  }
  const lists = { removals: [...removals.values()], internalTopics, compacted: [...compacted] };
  return { index, offset, appendedAt, ...lists, ...(held.size > 0 && { held: [...held] }) };
}

/**
 * Whether a topic is compacted without `delete` in its policy. Its oldest record can be the current value of a key, so
 * age is no reason to remove it. Compaction limits the size instead.
 */
function keepsEveryKey(settings: TopicSettings): boolean {
  const { state } = compactionOf(settings);
  return (state === "enabled" || state === "invalid") && !allowsDeletion(settings);
}
