/**
 * Frees the lanes whose first record was erased, deleted or compacted away. Otherwise a lane that waits for
 * room or for a probe would keep the later records of its key waiting. `core/lost-jobs.ts` does the same for rows.
 */
import { isOpen, isWaiting, skipHead } from "#groups/consumers/core";
import type { Lane, Source, SourceRecords } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { PartitionReader, Topics } from "#server/service";
import { positionIn } from "./held/record-position.ts";
import * as consumerLimits from "../core/limits.ts";
import type { GroupRange } from "#base";

/** Whether the record at `offset` in the partition that `source` reads has been erased. */
export function isErasedIn(topics: Topics, source: Source, offset: number): boolean {
  return logOf(topics, source)?.isErased(offset) === true;
}

export function logOf(topics: Topics, source: Source): PartitionReader | undefined {
  const { topicId, partition } = positionIn(source, 0);
  const topic = topics.withId(topicId);
  return topic && findPartition(topics, { topic: topic.name, partition });
}

/** A snapshot of a partition's erasure, retention and compaction progress, used to detect newly removed records. */
interface Removals {
  readonly erasures: number;
  readonly lowestOffset: number;
  readonly compactedTo: number;
}

/**
 * Tracks one group's lanes whose first record may have been removed from the log. Use it only while a `ConsumerRound`
 * is building its log entry, and only while the group's topics exist.
 */
export class GoneHeads {
  readonly #topics: Topics;
  readonly #seen = new Map<Source, Removals>();
  /**
   * The lanes that `free` must check, each with the range in which its records may have been removed. A leased lane
   * stays in the map until its lease ends, because its handler may still be running.
   */
  readonly #suspects = new Map<Lane, GroupRange>();

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  /**
   * Collects the lanes whose first record may have been removed since the last call. Returns whether there are any
   * lanes for `free` to check.
   */
  find(sources: readonly Source[]): boolean {
    for (const source of sources) {
      const log = source.lanes.size === 0 ? undefined : logOf(this.#topics, source);
      if (log === undefined) continue;
      const { erasures, lowestOffset, topicId, partition } = log;
      const seen = this.#seen.get(source);
      if (seen?.erasures === erasures && seen.lowestOffset === lowestOffset) continue;
      const topic = log.isCompacted === true ? this.#topics.listed.withId(topicId) : undefined;
      const compactedTo = topic?.partitions[partition]?.ownLowestOffset ?? 0;
      this.#seen.set(source, { erasures, lowestOffset, compactedTo });
      // If compaction has advanced, it may have removed any record below `compactedTo`. Only reading a record shows
      // whether it survived, so all lanes below that offset must be checked.
      const unsureTo = seen?.compactedTo === compactedTo ? 0 : compactedTo;
      for (const lane of source.lanes.values()) {
        const { from, hasHead, lease } = lane;
        if (!hasHead) continue;
        // If a lease covers several records, track its lane even if the first record still exists. One of the later
        // records may have been removed. If the handler fails on that record, the lane would wait to retry a record
        // that no longer exists.
        const isRun = lease !== undefined && lease.to > from + 1;
        if (isRun || from < Math.max(lowestOffset, unsureTo) || log.isErased(from)) {
          this.#suspects.set(lane, { from, to: lease?.to ?? from + 1 });
        }
      }
    }
    return this.#suspects.size > 0;
  }

  /**
   * Checks the lanes that `find` has collected, and skips their records that no longer exist. Returns the cost in steps
   * of the work budget. If that budget is used up or the log entry is full, the remaining lanes wait for a later round.
   */
  free(recordsOf: (source: Source) => SourceRecords): number {
    let steps = 0;
    for (const [lane, { from: leasedFrom, to }] of this.#suspects) {
      const { source, from } = lane;
      const { group } = source;
      if (steps >= consumerLimits.groupStepsPerTurn || !group.context.changes.hasCapacity) {
        group.wake();
        break;
      }
      if (!isOpen(lane) || !lane.hasHead || from >= to) {
        // The rows of leased records are left alone until their leases have ended.
        if (source.rows.size > 0) source.suspects.add({ from: leasedFrom, to });
        this.#suspects.delete(lane);
        continue;
      }
      const isErased = isErasedIn(this.#topics, source, from);

      if (lane.lease !== undefined) continue;
      steps += consumerLimits.stepsPerLease;
      if (source.rows.size > 0) source.suspects.add({ from: leasedFrom, to });
      // Check the record only if the lane is waiting for a later attempt. If the lane can be leased now, the next poll
      // detects the missing record anyway.
      if (isWaiting(lane)) {
        const records = recordsOf(source);
        const kind = isErased ? "gone" : records.recordAt(from, "front")?.kind;
        if (kind === undefined) break;
        if (kind === "gone") skipHead(lane, records);
      }
      this.#suspects.delete(lane);
    }
    return steps;
  }
}
