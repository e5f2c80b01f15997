import { BATCH_OVERHEAD_BYTES, Deque, ENTRY_TYPE, isCompactedAway, isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import { decodeCompaction } from "../format/compaction-entry.ts";
import type { Control } from "../format/control-entries.ts";
import type { DamagedRange } from "../format/entry.ts";
import type { LogStart } from "../format/log-start.ts";
import {
  decodeRemovals,
  decodeTopicChange,
  ORIGINAL_SIZE_BYTES,
  hasParts,
  offsetsOf,
  PART_HEAD_BYTES,
  partsIn,
  partsStart,
  readPartHead,
} from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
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

/** Whether an entry needs feature level 1. */
export function isAboutTopics({ type }: Entry): boolean {
  return ABOUT_TOPICS.has(type);
}

/** Whether an entry changes `TopicTable`. A log start entry does, because it removes old erasures. */
export function changesTopicTable(entry: Entry): boolean {
  return isAboutTopics(entry) || entry.type === ENTRY_TYPE.logStart;
}

/** A cache of batches, which must stay consistent with the committed state. */
export interface BatchCache {
  /** Called when records are erased, or when the table is replaced. */
  clear(): void;
  abort(range: AbortedRange): void;
}

/** The encoded topics after the entry `index`, and the entries about topics that follow it. */
export interface PastTopics {
  readonly index: number;
  readonly topics: Uint8Array;
  readonly later: readonly Entry[];
  /** The first damaged range that was skipped. */
  readonly lacked: DamagedRange | undefined;
}

/** The state that takes the place of skipped entries when the entry `index` is committed. */
interface Replacement {
  readonly index: number;
  readonly topics: Uint8Array | undefined;
  readonly logStart: LogStart;
}

/**
 * The topics as readers see them: after the last committed entry. Later entries wait here until they
 * are committed or truncated.
 */
export class CommittedTopics {
  readonly table: TopicTable = new TopicTable();
  readonly changes: RecentChanges = new RecentChanges();
  readonly records: RecordCounts = new RecordCounts(this.table);
  readonly #pending = new Deque<Entry>();
  readonly #watchers = new Map<number, Map<number, Set<() => void>>>();
  /** Watchers of partitions that have changed since the last `tell`. */
  readonly #changed = new Set<() => void>();
  /** The end of the last batch without records, by partition, until the removal is committed. */
  readonly #emptied = new PartitionMap<number>();
  readonly #cache: BatchCache | undefined;
  /** The last index that the table includes. */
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
   * The first offset of a partition that can be read. Other replicas may have removed records from their disks, and
   * this replica then receives the emptied entries before the removal entry. Records that compaction has emptied do not
   * count: a reader that began after them would miss keys.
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

  /** A counter that increases after each erasure of records, and after each switch to a copy. */
  get erasures(): number {
    return this.changes.count;
  }

  /** Queues an entry that is appended but not committed yet. */
  appended(entry: Entry): void {
    if (changesTopicTable(entry)) this.#pending.push(entry);
  }

  /**
   * Call this if damaged entries up to `index` were skipped. When that entry is committed, a copy of the appended
   * table replaces this one. Pass undefined if the appended table lacks damaged entries too.
   */
  completeFrom(appended: TopicTable | undefined, index: number, { logStart }: Control): void {
    this.#replacement = { index, topics: appended?.encode(), logStart };
  }

  /** Whether the table lacks damaged entries, and the index of `completeFrom` is not committed yet. */
  get awaitsEntries(): boolean {
    return this.#replacement !== undefined;
  }

  /**
   * Whether committed entries are missing from the table until a repair. Any topic, offset or removal can be wrong
   * then, and no read would show that. Damage above the commit index does not count: it cannot be applied.
   */
  get lacksEntries(): boolean {
    return this.#lackedIndex <= this.#index;
  }

  /** Adopts the topics that were reread after a repair, and keeps the entries appended or committed in the meantime. */
  repaired(past: PastTopics): void {
    const replacement = this.#replacement;
    if (replacement === undefined) return;
    const commitIndex = this.#index;
    const later = [
      ...past.later.filter((entry) => entry.index <= replacement.index),
      ...[...this.#pending].filter((entry) => entry.index > replacement.index),
    ];
    this.restorePast({ ...past, later });
    if (this.table.isIncomplete) this.#replacement = replacement;
    this.commit(commitIndex);
  }

  /**
   * Applies the entries up to `index`. When the index given to `completeFrom` is reached, returns its log start,
   * because a skipped entry may have raised the log start.
   */
  commit(index: number): LogStart | undefined {
    const replacement = this.#replacement;
    const isDue = replacement !== undefined && replacement.index <= index;
    if (isDue) this.#replacement = undefined;
    if (isDue && replacement.topics !== undefined) {
      const later = [...this.#pending].filter((entry) => entry.index > replacement.index);
      this.restore(replacement.topics, replacement.index);
      for (const entry of later) this.#pending.push(entry);
    }
    for (let next = this.#pending.peek(); next !== undefined; next = this.#pending.peek()) {
      if (next.index > index) break;
      this.#pending.shift();
      if (this.#watchers.size > 0) this.#noteChange(next);
      const mayHaveGaps = next.type === ENTRY_TYPE.transaction || hasBareHeader(next);
      if (mayHaveGaps) this.#applyWithGaps(next);
      else this.table.apply(next);
      if (!hasParts(next.type)) this.#removals += 1;
      if (next.type === ENTRY_TYPE.transaction) {
        for (const range of abortedIn(next)) this.#cache?.abort(range);
      }
      if (next.type === ENTRY_TYPE.removal) this.#noteErasures(next);
      if (next.type === ENTRY_TYPE.compaction) this.#noteSwitch(next);
    }
    this.#index = Math.max(this.#index, index);
    return isDue ? replacement.logStart : undefined;
  }

  /** Drops the entries from `fromIndex` on. None of them may be in the table. */
  cut(fromIndex: number): void {
    if (this.#lackedIndex >= fromIndex) this.#lackedIndex = Infinity;
    while ((this.#pending.peekLast()?.index ?? -1) >= fromIndex) this.#pending.pop();
  }

  /** Replaces the whole state with topics that were read from the segments. */
  restorePast({ index, topics, later, lacked }: PastTopics): void {
    this.restore(topics, index, lacked);
    for (const entry of later) this.#pending.push(entry);
  }

  /**
   * Replaces the whole state with the encoded state after the entry `index`, and clears the cache. See `lacksEntries`
   * for `lacked`.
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

  /** Records only one change per partition, because exceeding `recentChangesMax` would restart every running read. */
  #noteErasures({ payload, index }: Entry): void {
    const { erasures } = decodeRemovals(payload);
    const changes = new PartitionMap<KnownErasure>();
    for (const { topicId, partition, from, to } of erasures) {
      const added = { topicId, partition, from, to, index };
      changes.set(added, hullOf([changes.get(added) ?? added, added]));
    }
    for (const change of changes) this.changes.add(change);
    if (erasures.length > 0) this.#cache?.clear();
  }

  /** The cache need not be cleared, because cached batches below a partition's `ownLowestOffset` are never read. */
  #noteSwitch({ payload }: Entry): void {
    const { kind, topicId, partition } = decodeCompaction(payload);
    if (kind === "switch") this.changes.add({ topicId, partition, from: 0, to: Infinity });
  }

  /** Applies an entry that can have markers, gap batches or emptied batches. */
  #applyWithGaps(entry: Entry): void {
    const parts = partsIn(entry);
    this.records.before(parts);
    this.table.apply(entry);
    this.records.after(parts);
    for (const part of parts) {
      const isRemoved = isEmptiedBatch(part.batch) && !isCompactedAway(part.batch);
      if (isRemoved && this.table.copyWithId(part.topicId) === undefined) {
        this.#emptied.set(part, offsetsOf(part.batch).to);
      }
    }
  }

  #noteChange(entry: Entry): void {
    const { type, payload } = entry;
    // A stable offset rises only with a batch or a marker in its partition, or with a removal.
    if (hasParts(type)) {
      this.#noteAll(partsIn(entry));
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

/** Whether an entry with parts has a batch that is only a header: an emptied batch or a gap batch. */
function hasBareHeader(entry: Entry): boolean {
  if (!hasParts(entry.type)) return false;
  const { payload } = entry;
  for (let at = partsStart(entry); at < payload.length;) {
    const { batchBytes } = readPartHead(payload, at);
    // A gap batch is followed by its original size.
    if (batchBytes <= BATCH_OVERHEAD_BYTES + ORIGINAL_SIZE_BYTES) return true;
    at += PART_HEAD_BYTES + batchBytes;
  }
  return false;
}
