import { DEFAULT_TOPIC, SPARSE_LEVEL, withFields } from "#base";
import type { Observer } from "#base";
import { NOTHING_FINISHED } from "#storage/log";
import type {
  FinishedOffsets,
  Log,
  LogStart,
  Partition,
  PartitionId,
  Removal,
  TotalCut,
} from "#storage/log";
import type { Appends } from "./appends/appends.ts";
import * as limits from "./limits.ts";
import type { TotalRetentionOptions } from "./options.ts";

export interface TotalRetentionDeps {
  readonly log: Log;
  readonly appends: Appends;
  readonly observer: Observer;
  /** Resolves with the removals that were committed. The rest may be outdated by a group reset since their planning. */
  readonly remove: (removals: readonly Removal[]) => Promise<readonly Removal[]>;
  /** Proposes a log start. */
  readonly startAt: (plan: () => LogStart) => Promise<void>;
  /** Whether a compaction round is running on a partition. */
  readonly isCompacting?: ((partition: PartitionId) => boolean) | undefined;
  /** Asks for a compaction round, which writes the records of a partition to the end of the log. */
  readonly relocate?: ((partition: PartitionId) => void) | undefined;
}

/** The records of a partition from `from` up to but not including `to`. */
interface Deleted {
  readonly topic: string;
  readonly partition: number;
  readonly from: number;
  readonly to: number;
}

/**
 * Keeps the log below a size by deleting the oldest records of all topics, whatever their own retention is. Each such
 * deletion is a *cut*. Only compacted topics without `delete` in their policy are exempt, and topics with
 * `retention.unfinished=keep` lose only finished records.
 *
 * It appends only removals and log starts, which every replica with topics can apply.
 * Topics and producers are in the state before each segment, so they outlast their entries.
 */
export class TotalRetention {
  /** The time of the last append before the latest cut. */
  cutAtMs: number = -Infinity;
  readonly #deps: TotalRetentionDeps;
  readonly #options: TotalRetentionOptions;
  /** The index of the latest cut. It only paces the cuts: each cut removes everything before its own index anyway. */
  #cutIndex = 0;
  /**
   * The last cut that has moved the groups and left no unfinished records. It is separate from `#cutIndex`, because an
   * incomplete cut must not delay further cuts.
   */
  #completeIndex = 0;

  constructor(deps: TotalRetentionDeps, options: TotalRetentionOptions) {
    this.#deps = deps;
    this.#options = options;
    deps.observer.count("retention_total_deleted_records_total", 0);
  }

  /** Makes at most one cut. After an error, the next pass repeats what is left of it. */
  async pass(finished: FinishedOffsets = NOTHING_FINISHED): Promise<void> {
    const { log, appends, observer } = this.#deps;
    if (!appends.isLeading) {
      this.#cutIndex = 0;
      this.#completeIndex = 0;
      return;
    }
    const { bytesMax } = this.#options;
    let cut = await log.retention.planTotalCut({ bytesMax, cutIndex: this.#cutIndex, finished });
    if (this.#completeIndex < this.#cutIndex) {
      cut ??= await log.retention.planTotalCut({
        bytesMax,
        cutIndex: this.#completeIndex,
        finished,
      });
    }
    if (cut === undefined) return;
    if (cut.removals === undefined) {
      const reason = `the side file of the segment at index ${cut.index} is damaged; using a later segment instead`;
      observer.log("warn", "replica.retention-failed", { code: "DATA_LOSS", reason });
    }
    const removals = cut.removals && [...cut.removals, ...(await this.#finishedIn(cut, finished))];
    if (removals === undefined || (await this.#carryOut(cut, removals))) {
      this.#completeIndex = cut.index;
    }
    this.cutAtMs = Math.max(this.cutAtMs, cut.appendedAt);
    this.#cutIndex = Math.max(this.#cutIndex, cut.index);
  }

  /** The removals for the partitions that must keep some of their records before a cut. */
  async #finishedIn({ held = [] }: TotalCut, finished: FinishedOffsets): Promise<Removal[]> {
    const removals: Removal[] = [];
    for (const partition of held) {
      const offset = finished.get(partition) ?? 0;
      if (offset <= partition.lowestOffset) continue;
      removals.push(await this.#deps.log.retention.topics.removalBefore(partition, offset));
    }
    return removals;
  }

  /** Resolves with false if unfinished records, or groups whose rewrite failed, still hold old segments. */
  async #carryOut(cut: TotalCut, removals: readonly Removal[]): Promise<boolean> {
    const { log, remove } = this.#deps;
    let hasRemovedAll = cut.held === undefined;
    const { sizeBytes } = log.entries;
    const deleted: Deleted[] = [];
    try {
      for (let at = 0; at < removals.length; at += limits.totalRemovalsMax) {
        const part = removals.slice(at, at + limits.totalRemovalsMax);
        const ranges = new Map(part.map((removal) => [removal, this.#deletedBy(removal)]));
        const committed = await remove(part);
        hasRemovedAll &&= committed.length === part.length;
        deleted.push(...committed.flatMap((removal) => ranges.get(removal) ?? []));
      }
      const isComplete = log.control.featureLevel >= SPARSE_LEVEL || (await this.#moveKept(cut));
      await log.retention.topics.findFirstNeededIndex();
      const from = log.control.logStart.offset;
      await this.#startAt(cut);
      if (cut.offset > from) {
        deleted.push({ topic: DEFAULT_TOPIC, partition: 0, from, to: cut.offset });
      }
      return isComplete && hasRemovedAll;
    } finally {
      this.#report(deleted, cut, sizeBytes);
    }
  }

  /**
   * Writes the records that outlast a cut to the end of the log, so that the segments before it can be deleted.
   * Only a log without merges needs this: a merge frees these segments, and the records stay where they are.
   */
  async #moveKept({ internalTopics, compacted }: TotalCut): Promise<boolean> {
    let isComplete = true;
    for (const topic of internalTopics) {
      if (this.#isSmall(topic) && !(await this.#options.rewriteGroups(topic))) isComplete = false;
    }
    this.#relocate(compacted);
    return isComplete;
  }

  #deletedBy(removal: Removal): Deleted[] {
    const found = this.#deps.log.committedTopics.table.partition(removal);
    if (found === undefined || removal.offset <= found.lowestOffset) return [];
    const { topic, partition, lowestOffset: from } = found;
    return [{ topic: topic.name, partition, from, to: removal.offset }];
  }

  /**
   * Moves compacted partitions to the end of the log, to free the old segments that they pin. If their total size is
   * large, each move would trigger the next cut, so they stay in place and `Reclaim` shrinks their segments instead.
   */
  #relocate(partitions: readonly Partition[]): void {
    if (partitions.length === 0) return;
    const { log, isCompacting, relocate } = this.#deps;
    const all = new Set(partitions);
    for (const { origin } of log.committedTopics.table.copies) all.add(origin);
    let bytes = 0;
    for (const { sizeBytes } of all) bytes += sizeBytes;
    if (bytes > this.#options.bytesMax * limits.relocatedFractionMax) return;
    for (const partition of partitions) {
      if (isCompacting?.(partition) !== true) relocate?.(partition);
    }
  }

  /**
   * Whether the group state is small enough to rewrite. Each rewrite of a larger state would trigger the next cut,
   * until no other record is left.
   */
  #isSmall(topic: string): boolean {
    const [groups] = this.#deps.log.committedTopics.table.named(topic)?.partitions ?? [];
    const bytes = groups === undefined ? 0 : groups.appendedBytes - groups.removedBytes;
    return bytes <= this.#options.bytesMax * limits.rewrittenGroupsFractionMax;
  }

  async #startAt(cut: TotalCut): Promise<void> {
    const { log, startAt } = this.#deps;
    const plan = (): LogStart => {
      const present = log.control.logStart;
      const offset = Math.max(present.offset, cut.offset);
      const index = Math.max(
        present.index,
        Math.min(cut.index, log.retention.logStartAt(offset).index),
      );
      const isSame = index === present.index && offset === present.offset;
      return isSame ? present : withFields(present, { index, offset });
    };
    if (plan() !== log.control.logStart) await startAt(plan);
  }

  #report(deleted: Deleted[], { appendedAt }: TotalCut, sizeBytes: number): void {
    if (deleted.length === 0) return;
    const { observer } = this.#deps;
    const records = deleted.reduce((sum, { from, to }) => sum + to - from, 0);
    const largest = deleted
      .sort((a, b) => b.to - b.from - (a.to - a.from))
      .slice(0, limits.deletedRangesLoggedMax)
      .map(({ topic, partition, from, to }) => `${topic}/${partition} ${from}-${to - 1}`);
    observer.count("retention_total_deleted_records_total", records);
    observer.log("warn", "retention.records-deleted", {
      size_bytes: sizeBytes,
      retention_total_bytes: this.#options.bytesMax,
      record_count: records,
      partitions: deleted.length,
      appended_until: new Date(appendedAt).toISOString(),
      offsets: largest.join(", "),
    });
  }
}
