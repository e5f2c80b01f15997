import { BATCH_OVERHEAD_BYTES, Deque, ENTRY_TYPE, isCompactedAway, isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import { decodeCompaction } from "../format/compaction-entry.ts";
import type { Control } from "../format/control-entries.ts";
import type { DamagedRange } from "../format/entry.ts";
import type { LogStart } from "../format/log-start.ts";
import {
  decodeRemovals,
  decodeTopicChange,
  hasParts,
  offsetsOf,
  partsIn,
} from "../format/topic-entry.ts";
import type { ParsedEntry, PartitionId, TopicPart } from "../format/topic-entry.ts";
import { abortedIn } from "../format/transaction-entry.ts";
import type { AbortedRange } from "../format/transaction-entry.ts";
import { hullOf } from "./erasures.ts";
import type { KnownErasure } from "./erasures.ts";
import { PartitionMap } from "./partition-map.ts";
import { RecentChanges } from "./recent-changes.ts";
import { RecordCounts } from "./record-counts.ts";
import { TopicTable } from "./topic-table.ts";
import type { Partition } from "./topic-table.ts";

const ABOUT_TOPICS: ReadonlySet<number> = new Set([
  ENTRY_TYPE.topicRecords,
  ENTRY_TYPE.topic,
  ENTRY_TYPE.removal,
  ENTRY_TYPE.transaction,
  ENTRY_TYPE.compaction,
]);

/** Whether the entry has one of the types that named topics use. These require at least feature level 1. */
export function isAboutTopics({ type }: Entry): boolean {
  return ABOUT_TOPICS.has(type);
}

/**
 * Whether applying the entry can change the topic table. This includes `logStart` entries, which can delete erasure
 * ranges (see `dropsErasures`).
 */
export function changesTopicTable(entry: Entry): boolean {
  return isAboutTopics(entry) || entry.type === ENTRY_TYPE.logStart;
}

/** A cache of batches, which must stay consistent with the committed state. */
export interface BatchCache {
  /** Called when the table is replaced. */
  clear(): void;
  /** Called when an erasure is applied. The cache must not return the records of the range afterwards. */
  erase(range: KnownErasure): void;
  abort(range: AbortedRange): void;
}

/** The encoded topic table as of entry `index`. `later` contains the subsequent entries that change the table. */
export interface PastTopics {
  readonly index: number;
  readonly topics: Uint8Array;
  readonly later: readonly Entry[];
  /** The first range of entries that could not be applied to the topic table because they are damaged. */
  readonly lacked: DamagedRange | undefined;
}

/**
 * The topic table and log start to adopt when `index` is committed. They include the effects of damaged entries that
 * could not be replayed. See `completeFrom`.
 */
interface Replacement {
  readonly index: number;
  readonly topics: Uint8Array | undefined;
  readonly logStart: LogStart;
}

/**
 * The topic table as of the commit index, which is the state that readers see. Uncommitted entries are queued, and are
 * applied to the table when they are committed, or discarded if they are truncated.
 */
export class CommittedTopics {
  readonly table: TopicTable = new TopicTable();
  readonly changes: RecentChanges = new RecentChanges();
  readonly records: RecordCounts = new RecordCounts(this.table);
  readonly #pending = new Deque<ParsedEntry>();
  readonly #watchers = new Map<number, Map<number, Set<() => void>>>();
  /** Watchers of partitions that have changed since the last `tell`. */
  readonly #changed = new Set<() => void>();
  /**
   * A follower can receive emptied batches before the entry that removed their records. This map has the end offset of
   * each partition's last such batch. Until the removal is committed, reads start at that offset (see
   * `lowestOffsetOf`).
   */
  readonly #emptied = new PartitionMap<number>();
  readonly #cache: BatchCache | undefined;
  /** The entry index up to which the log has been applied to `table`. */
  #index = 0;
  #replacement: Replacement | undefined;
  /** The index of the first damaged entry that was skipped and awaits a repair; `Infinity` if there is none. */
  #lackedIndex = Infinity;
  #removals = 0;

  constructor(cache?: BatchCache) {
    this.#cache = cache;
  }

  get index(): number {
    return this.#index;
  }

  /**
   * The first readable offset of a partition. It can be above `partition.lowestOffset`, because a follower that is
   * catching up may receive already emptied batches before the entry that removed their records.
   *
   * Batches emptied by compaction do not raise this offset. Their surviving records are in a compacted copy, and a
   * reader that started after them would miss those keys.
   */
  lowestOffsetOf(partition: Partition): number {
    const { lowestOffset } = partition;
    if (this.#emptied.size === 0) return lowestOffset;
    return Math.max(lowestOffset, this.#emptied.get(partition) ?? 0);
  }

  /** A counter that increases after each removal of records. */
  get removals(): number {
    return this.#removals;
  }

  /** A counter that increases whenever records are erased, or a partition switches to a new compacted copy. */
  get erasures(): number {
    return this.changes.count;
  }

  /** Queues an entry that is appended but not committed yet. */
  appended(entry: Entry, parts: readonly TopicPart[] = partsIn(entry)): void {
    if (changesTopicTable(entry)) this.#pending.push({ entry, parts });
  }

  /**
   * Schedules a replacement for the committed topic table, which is incomplete because damaged entries could not be
   * applied to it. `appended` is the topic table after all entries up to `index`, whether committed or not. It is
   * copied now, and the copy replaces the committed table once `index` is committed. Pass undefined if the damage has
   * left `appended` incomplete too.
   */
  completeFrom(appended: TopicTable | undefined, index: number, { logStart }: Control): void {
    this.#replacement = { index, topics: appended?.encode(), logStart };
  }

  /** Whether `completeFrom` has scheduled a replacement of the topic table at an index that is not committed yet. */
  get awaitsEntries(): boolean {
    return this.#replacement !== undefined;
  }

  /**
   * Whether committed entries could not be applied to the topic table because they are damaged. Until they are
   * repaired, any topic, offset or removal in the table may be wrong, and reads would not detect that. Damaged entries
   * above the commit index do not count, because they would not have been applied yet.
   */
  get lacksEntries(): boolean {
    return this.#lackedIndex <= this.#index;
  }

  /**
   * Replaces the topic table with one that was rebuilt from the segments after a repair. Entries that were appended or
   * committed during the rebuild are preserved.
   */
  repaired(past: PastTopics): void {
    const replacement = this.#replacement;
    if (replacement === undefined) return;
    const commitIndex = this.#index;
    const later = [
      ...past.later.filter((entry) => entry.index <= replacement.index),
      ...this.#pendingAfter(replacement.index),
    ];
    this.restorePast({ ...past, later });
    if (this.table.isIncomplete) this.#replacement = replacement;
    this.commit(commitIndex);
  }

  /**
   * Applies the queued entries up to `index`. If this reaches the index passed to `completeFrom`, returns the log start
   * saved by that call, because one of the damaged entries may have advanced the log start.
   */
  commit(index: number): LogStart | undefined {
    const replacement = this.#replacement;
    const isDue = replacement !== undefined && replacement.index <= index;
    if (isDue) this.#replacement = undefined;
    if (isDue && replacement.topics !== undefined) {
      const later = this.#pendingAfter(replacement.index);
      this.restorePast({
        index: replacement.index,
        topics: replacement.topics,
        later,
        lacked: undefined,
      });
    }
    for (let next = this.#pending.peek(); next !== undefined; next = this.#pending.peek()) {
      const { entry, parts } = next;
      if (entry.index > index) break;
      this.#pending.shift();
      if (this.#watchers.size > 0) this.#noteChange(next);
      const mayHaveGaps = entry.type === ENTRY_TYPE.transaction || parts.some(isBareHeader);
      if (mayHaveGaps) this.#applyWithGaps(next);
      else this.table.apply(entry, parts);
      if (!hasParts(entry.type)) this.#removals += 1;
      if (entry.type === ENTRY_TYPE.transaction) {
        for (const range of abortedIn(entry)) this.#cache?.abort(range);
      }
      if (entry.type === ENTRY_TYPE.removal) this.#noteErasures(entry);
      if (entry.type === ENTRY_TYPE.compaction) this.#noteSwitch(entry);
    }
    this.#index = Math.max(this.#index, index);
    return isDue ? replacement.logStart : undefined;
  }

  #pendingAfter(index: number): Entry[] {
    return Array.from(this.#pending, ({ entry }) => entry).filter((entry) => entry.index > index);
  }

  /** Discards the queued entries from `fromIndex` on, after a log truncation. None of them may have been applied. */
  cut(fromIndex: number): void {
    if (this.#lackedIndex >= fromIndex) this.#lackedIndex = Infinity;
    while ((this.#pending.peekLast()?.entry.index ?? -1) >= fromIndex) this.#pending.pop();
  }

  /** Replaces the whole state with topics that were read from the segments. */
  restorePast({ index, topics, later, lacked }: PastTopics): void {
    this.restore(topics, index, lacked);
    for (const entry of later) this.#pending.push({ entry, parts: partsIn(entry) });
  }

  /**
   * Resets the committed state to `topics`, the encoded topic table as of entry `index`, and clears the batch cache.
   * `lacked` is the first damaged range that was skipped when that table was computed (see `lacksEntries`).
   */
  restore(topics: Uint8Array, index: number, lacked?: Pick<DamagedRange, "fromIndex">): void {
    this.#replacement = undefined;
    this.#lackedIndex = lacked?.fromIndex ?? Infinity;
    this.#pending.clear();
    this.#emptied.clear();
    this.#removals += 1;
    this.table.restore(topics);
    this.records.clear();
    this.changes.addUnknown();
    this.#cache?.clear();
    this.#index = index;
    for (const partitions of this.#watchers.values()) {
      for (const watchers of partitions.values()) this.#note(watchers);
    }
  }

  /**
   * Calls `listener` from `tell` after each change of a partition, including its deletion. Returns a function that
   * unsubscribes.
   */
  watch({ topicId, partition }: PartitionId, listener: () => void): () => void {
    const partitions = this.#watchers.get(topicId) ?? new Map<number, Set<() => void>>();
    this.#watchers.set(topicId, partitions);
    const watchers = partitions.get(partition) ?? new Set();
    partitions.set(partition, watchers);
    watchers.add(listener);
    return () => {
      watchers.delete(listener);
      if (watchers.size === 0 && partitions.get(partition) === watchers) {
        partitions.delete(partition);
      }
      if (partitions.size === 0 && this.#watchers.get(topicId) === partitions) {
        this.#watchers.delete(topicId);
      }
    };
  }

  /** Notifies the watchers of all partitions that have changed. */
  tell(): void {
    if (this.#changed.size === 0) return;
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const listener of changed) listener();
  }

  /**
   * Passes an entry's erasures to `changes` and to the cache, as one enclosing range per partition. Adding them
   * individually could exceed `recentChangesMax`, which would restart every read in progress.
   */
  #noteErasures({ payload, index }: Entry): void {
    const { erasures } = decodeRemovals(payload);
    const changes = new PartitionMap<KnownErasure>();
    for (const { topicId, partition, from, to } of erasures) {
      const added = { topicId, partition, from, to, index };
      changes.set(added, hullOf([changes.get(added) ?? added, added]));
    }
    for (const change of changes) {
      this.changes.add(change);
      this.#cache?.erase(change);
    }
  }

  /**
   * If the entry switches a partition to a new compacted copy, records that in `changes`. The batch cache need not be
   * cleared: the superseded batches are below the partition's `ownLowestOffset`, so they are never read again.
   */
  #noteSwitch({ payload }: Entry): void {
    const { kind, topicId, partition } = decodeCompaction(payload);
    if (kind === "switch") this.changes.add({ topicId, partition, from: 0, to: Infinity });
  }

  /**
   * Applies an entry whose batches may occupy offsets without holding readable records: transaction markers, gap
   * batches, and batches whose records were removed.
   */
  #applyWithGaps({ entry, parts }: ParsedEntry): void {
    this.records.before(parts);
    this.table.apply(entry, parts);
    this.records.after(parts);
    for (const part of parts) {
      const isRemoved = isEmptiedBatch(part.batch) && !isCompactedAway(part.batch);
      if (isRemoved && this.table.copyWithId(part.topicId) === undefined) {
        this.#emptied.set(part, offsetsOf(part.batch).to);
      }
    }
  }

  #noteChange({ entry: { type, payload }, parts }: ParsedEntry): void {
    // Transactions need no separate notification. A partition's last stable offset advances only through a batch, a
    // transaction marker or a removal in that partition, and all three are handled here.
    if (hasParts(type)) {
      this.#noteAll(parts);
    } else if (type === ENTRY_TYPE.removal) {
      this.#noteAll(decodeRemovals(payload).removals);
    } else if (type === ENTRY_TYPE.topic) {
      const change = decodeTopicChange(payload);
      if (change.kind === "create") return;
      for (const watchers of this.#watchers.get(change.topicId)?.values() ?? []) {
        this.#note(watchers);
      }
    }
  }

  #noteAll(ids: readonly PartitionId[]): void {
    for (const { topicId, partition } of ids) {
      this.#note(this.#watchers.get(topicId)?.get(partition));
    }
  }

  #note(watchers: ReadonlySet<() => void> | undefined): void {
    for (const listener of watchers ?? []) this.#changed.add(listener);
  }
}

/**
 * Whether a named topic's batch has a header but no records. Either the records were removed, or it is a gap batch,
 * which only fills unused offsets.
 */
function isBareHeader({ batch, origin }: TopicPart): boolean {
  return batch.length <= BATCH_OVERHEAD_BYTES && origin === undefined;
}
