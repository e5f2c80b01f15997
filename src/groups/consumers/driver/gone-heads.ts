/**
 * Frees the lanes whose first record was erased, deleted or compacted away. Otherwise a waiting lane would check its
 * record only at its next attempt, which can be hours away, and the later records of its key would wait too.
 */
import { forgetError, isOpen, isWaiting, skipHead } from "#groups/consumers/core";
import type { Lane, Source, SourceRecords } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { PartitionReader, Topics } from "#server/service";
import { positionIn } from "./error-records.ts";
import * as consumerLimits from "../core/limits.ts";

/** Whether a record of a source is erased. */
export function isErasedIn(topics: Topics, source: Source, offset: number): boolean {
  return logOf(topics, source)?.isErased(offset) === true;
}

export function logOf(topics: Topics, source: Source): PartitionReader | undefined {
  const { topicId, partition } = positionIn(source, 0);
  const topic = topics.withId(topicId);
  return topic && findPartition(topics, { topic: topic.name, partition });
}

/** The values that change when records are removed from a source. */
interface Removals {
  readonly erasures: number;
  readonly lowestOffset: number;
  readonly compactedTo: number;
}

/**
 * Tracks one group's lanes whose first record may be gone. Use it within a round, and only while the group's topics
 * exist.
 */
export class GoneHeads {
  readonly #topics: Topics;
  readonly #seen = new Map<Source, Removals>();
  /** Lanes whose records below the given offset may be gone. A leased lane stays here: its handler may still run. */
  readonly #suspects = new Map<Lane, number>();

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  /** Looks at the lanes of sources that have lost records. Returns whether `free` may have work. */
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
      // Only a read shows whether a compaction round has kept a record.
      const unsureTo = seen?.compactedTo === compactedTo ? 0 : compactedTo;
      for (const lane of source.lanes.values()) {
        const { from, hasHead, lease } = lane;
        if (!hasHead) continue;
        // Always check a lane with a leased run, because any of the run's records could be the next to fail.
        const isRun = lease !== undefined && lease.to > from + 1;
        if (isRun || from < Math.max(lowestOffset, unsureTo) || log.isErased(from)) {
          this.#suspects.set(lane, lease?.to ?? from + 1);
        }
      }
    }
    return this.#suspects.size > 0;
  }

  /** Returns the number of steps. If lanes remain, the group is woken again. */
  free(recordsOf: (source: Source) => SourceRecords): number {
    let steps = 0;
    for (const [lane, to] of this.#suspects) {
      const { source, from } = lane;
      const { group } = source;
      if (steps >= consumerLimits.groupStepsPerTurn || !group.context.changes.hasCapacity) {
        group.wake();
        break;
      }
      if (!isOpen(lane) || !lane.hasHead || from >= to) {
        this.#suspects.delete(lane);
        continue;
      }
      const isErased = isErasedIn(this.#topics, source, from);
      if (isErased) forgetError(lane);
      if (lane.lease !== undefined) continue;
      steps += consumerLimits.stepsPerLease;
      // Only waiting lanes need this check, because the next poll checks a ready lane anyway.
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
