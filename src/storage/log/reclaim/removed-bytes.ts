import { setImmediate as nextTurn } from "node:timers/promises";
import { comparePartitions } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { sizesOf } from "../segment/segment-sizes.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import type { Removed } from "../topics/removed.ts";
import type { Partition, TopicTable } from "../topics/topic-table.ts";

/** A segment and its successor, with snapshots of the topic table at the start and at the end of `segment`. */
export interface SegmentStates {
  readonly segment: Segment;
  readonly before: TopicRows;
  readonly next: Segment;
  readonly after: TopicRows;
}

/**
 * Called for each partition with live records between two topic tables. `hasRemoved` is true if it also has removed
 * records there.
 */
type OnKept = (partition: Partition, hasRemoved: boolean) => void;

export interface RemovedSizes {
  readonly removedBytes: number;
  /**
   * A high and a low estimate of the live batches. After a restart, the size of `default` in a sparse segment is
   * unknown, and the high one includes the fences of all merged segments. It can then exceed the file's size.
   */
  readonly keptBytes: number;
  readonly keptBytesMin: number;
}

/**
 * Estimates how much of a sealed segment's original size belongs to removed records and to live ones. The segment is
 * not read: the topic tables before and after it show how much each partition appended.
 */
export async function removedBytesIn(
  { segment, before, next, after }: SegmentStates,
  { topics, lowestOffset }: Removed,
  onKept?: OnKept,
): Promise<RemovedSizes> {
  const sizes = sizesOf(segment, next.head);
  const { topicBytes: inTopics, defaultBytesHigh: inDefault } = sizes;
  const fraction = fractionBelow(lowestOffset, segment.start.offset, next.start.offset);
  let lastErasureIndex = 0;
  const noteKept: OnKept = (partition, hasRemoved) => {
    lastErasureIndex = Math.max(lastErasureIndex, topics.erasures.lastIndexIn(partition));
    onKept?.(partition, hasRemoved);
  };
  const { knownBytes, keptBytes } = await topicBytesBetween(before, after, topics, noteKept);
  // A lagging server receives erased batches without their content, but the table counts their original size. The
  // missing bytes may therefore belong to live batches, and must not hide the removed ones beside them.
  const missingBytes =
    lastErasureIndex > segment.firstIndex ? Math.max(0, knownBytes - inTopics) : 0;
  const storedBytes = Math.max(0, keptBytes - missingBytes);
  // `mayGo` is the number of bytes that removing all records of named topics would free. It excludes the headers of
  // transaction entries, which stay on the disk. If the topic table is incomplete, it also excludes topics that are
  // missing from the table, because they may still exist.
  const inHeads = after.transactions.headBytes - before.transactions.headBytes;
  const mayGo = topics.isIncomplete ? knownBytes : inTopics - inHeads;
  return {
    removedBytes: inDefault * fraction + Math.max(0, mayGo - storedBytes),
    keptBytes: keptBytes + inDefault * (1 - fraction),
    keptBytesMin: storedBytes + sizes.defaultBytesLow * (1 - fraction),
  };
}

/** Describes the batches that were appended to a partition or a compacted copy between two topic table snapshots. */
export interface PartitionBytes {
  readonly partition: Partition;
  readonly isCopy: boolean;
  readonly bytes: number;
  /** The fraction of these batches' offsets that have since been removed, from 0 to 1. */
  readonly removedFraction: number;
  /**
   * The live part of `bytes`, derived from the partition's `removedBytes` counter. That counter can be too low by up to
   * one segment, so this value can be too high.
   */
  readonly unremovedBytes: number;
}

/**
 * Sums the sizes of the batches that were appended between the topic table snapshots `before` and `after`. `knownBytes`
 * is the total for the topics and compacted copies that still exist. `keptBytes` estimates how much of that total has
 * not been removed.
 */
export function topicBytesBetween(
  before: TopicRows,
  after: TopicRows,
  topics: TopicTable,
  onKept?: OnKept,
): ReturnType<typeof sumBetween> {
  return sumBetween(before, after, topics, (each) => {
    // Compaction leaves large gaps in the offsets, so the fraction of removed offsets is a poor estimate for a
    // compacted copy. Use its byte counters instead.
    const kept = each.isCopy ? each.unremovedBytes : each.bytes * (1 - each.removedFraction);
    if (kept > 0) onKept?.(each.partition, kept < each.bytes);
    return kept;
  });
}

/** Like `topicBytesBetween`, but calls `keptBytesOf` to estimate how many of each partition's bytes are still live. */
export async function sumBetween(
  before: TopicRows,
  after: TopicRows,
  topics: TopicTable,
  keptBytesOf: (each: PartitionBytes) => number,
): Promise<{ readonly knownBytes: number; readonly keptBytes: number }> {
  let knownBytes = 0;
  let keptBytes = 0;
  let beforeRow = 0;
  for (let row = 0; row < after.count; row++) {
    if (row % limits.rowsPerSlice === limits.rowsPerSlice - 1) await nextTurn();
    const { nextOffset, appendedBytes, ...id } = after.at(row);
    // `before` and `after` are both sorted by partition.
    while (beforeRow < before.count && comparePartitions(before.at(beforeRow), id) < 0) {
      beforeRow += 1;
    }
    const partition = topics.partition(id);
    if (partition === undefined) continue;
    const found = beforeRow < before.count ? before.at(beforeRow) : undefined;
    const isSame = found !== undefined && comparePartitions(found, id) === 0;
    const bytes = appendedBytes - (isSame ? found.appendedBytes : 0);
    knownBytes += bytes;
    keptBytes += keptBytesOf({
      partition,
      isCopy: topics.copyWithId(id.topicId) !== undefined,
      bytes,
      removedFraction: fractionBelow(
        partition.ownLowestOffset,
        isSame ? found.nextOffset : 0,
        nextOffset,
      ),
      unremovedBytes: Math.max(0, Math.min(bytes, appendedBytes - partition.removedBytes)),
    });
  }
  return { knownBytes, keptBytes };
}

/** The fraction of the offsets from `from` to `to` that are below `lowest`. */
export function fractionBelow(lowest: number, from: number, to: number): number {
  if (lowest <= from) return 0;
  return lowest >= to ? 1 : (lowest - from) / (to - from);
}
