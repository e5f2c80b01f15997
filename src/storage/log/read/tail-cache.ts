import {
  BATCH_OVERHEAD_BYTES,
  batchProducerId,
  DEFAULT_TOPIC_ID,
  Deque,
  ENTRY_TYPE,
  firstIndexWhere,
  isEmptiedBatch,
  isMarkerBatch,
  isTransactionalBatch,
} from "#base";
import type { Entry, Isolation } from "#base";
import type { OffsetRange } from "../format/erased-batch.ts";
import { DEFAULT_PARTITION, offsetsOf, partsIn } from "../format/topic-entry.ts";
import type { PartitionId, TopicPart } from "../format/topic-entry.ts";
import type { AbortedRange } from "../format/transaction-entry.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { visibleBatch } from "./transaction-filter.ts";

interface CachedBatch {
  /** The index of its entry. */
  readonly index: number;
  /** The offset of its first record, and the one after its last. */
  readonly from: number;
  readonly to: number;
  batch: Uint8Array;
  readonly partition: CachedPartition;
  /** The transaction that this batch belongs to, or undefined if the batch is not transactional. */
  readonly transaction: CachedTransaction | undefined;
  /** Set by `erase`. The batch then keeps its header and its place in the eviction order, but is never returned. */
  isHidden: boolean;
}

/**
 * The state of one transaction in one partition. The transaction's cached batches and its commit or abort marker all
 * reference this object, so setting one flag marks all the batches as aborted.
 */
interface CachedTransaction {
  /** Set when the abort is committed. */
  isAborted: boolean;
}

interface CachedPartition extends PartitionId {
  /** Consecutive batches, oldest first. */
  readonly batches: Deque<CachedBatch>;
  /** The transactions that have no commit or abort marker yet, keyed by producer id. */
  open?: Map<number, CachedTransaction>;
}

/**
 * The most recent batches of all topics, kept in memory so that readers at the end of a partition need no disk reads.
 * Limited in bytes; the oldest are removed first. Batches of compacted copies are not cached.
 */
export class TailCache {
  readonly #bytesMax: number;
  /** All batches in the order of their entries. */
  readonly #all = new Deque<CachedBatch>();
  readonly #default: CachedPartition = { ...DEFAULT_PARTITION, batches: new Deque() };
  /** The partitions that have cached batches, except for that of the `default` topic. */
  readonly #topics = new PartitionMap<CachedPartition>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  add(entry: Entry, parts: readonly TopicPart[] = partsIn(entry)): void {
    const { type, index, baseOffset: from, recordCount, payload } = entry;
    if (type === ENTRY_TYPE.records) {
      const to = from + recordCount;
      const partition = this.#default;
      this.#add({
        index,
        from,
        to,
        batch: payload,
        partition,
        transaction: undefined,
        isHidden: false,
      });
    } else {
      for (const part of parts) {
        // Do not cache batches that compaction has written. One compaction could otherwise evict all the recent batches
        // that readers at the end of the log need.
        if (part.origin !== undefined) continue;
        const { batch } = part;
        const { from, to } = offsetsOf(batch);
        const partition = this.#partitionFor(part);
        const transaction = transactionOf(batch, partition);
        this.#add({ index, from, to, batch, partition, transaction, isHidden: false });
      }
    }
  }

  /**
   * Marks a cached transaction as aborted. The transaction is found through its abort marker, so call `add` with the
   * abort entry first. If the marker is not cached, there is nothing to do: none of the transaction's readable batches
   * are cached either.
   */
  abort(range: AbortedRange): void {
    const cached = this.#partition(range)?.batches;
    const at = cached && find(cached, range.to);
    const transaction = at === undefined ? undefined : cached?.at(at)?.transaction;
    if (transaction !== undefined) transaction.isAborted = true;
  }

  /**
   * Hides the batches with records in the range and releases their content, because cached reads do not apply erasures.
   * The other batches stay, so that the readers of other records need not wait for the disk.
   */
  erase(range: PartitionId & OffsetRange): void {
    const cached = this.#partition(range)?.batches;
    if (cached === undefined) return;
    const endsLater = (at: number): boolean => (cached.at(at) as CachedBatch).to > range.from;
    for (let at = firstIndexWhere(cached.length, endsLater); at < cached.length; at++) {
      const each = cached.at(at) as CachedBatch;
      if (each.from >= range.to) return;
      this.#bytes -= each.batch.length - BATCH_OVERHEAD_BYTES;
      each.batch = new Uint8Array(each.batch.subarray(0, BATCH_OVERHEAD_BYTES));
      each.isHidden = true;
    }
  }

  /**
   * Batches with records in `[offset, limitOffset)`, about `bytesMax` bytes but at least one;
   * undefined if the first one is not in memory, or is hidden. Unless `isolation` is `uncommitted`, `limitOffset` must
   * not be above the stable offset.
   */
  read(
    offset: number,
    limitOffset: number,
    bytesMax: number,
    id: PartitionId = DEFAULT_PARTITION,
    isolation?: Isolation,
  ): Uint8Array[] | undefined {
    const cached = this.#partition(id)?.batches;
    let at = cached && find(cached, offset);
    if (cached === undefined || at === undefined) return undefined;
    const batches: Uint8Array[] = [];
    let bytes = 0;
    let next = offset;
    for (; at < cached.length; at++) {
      const { from, to, batch, transaction, isHidden } = cached.at(at) as CachedBatch;
      if (isHidden) return batches.length > 0 ? batches : undefined;
      // The cached offsets can have gaps, because `#add` leaves out batches whose records were removed. Stop at a gap.
      if (from >= limitOffset || from > next) break;
      next = to;
      if (batches.length > 0 && bytes + batch.length > bytesMax) break;
      batches.push(visibleBatch(batch, transaction?.isAborted === true, isolation));
      bytes += batch.length;
    }
    return batches;
  }

  /** Removes the batches of all entries at or after `fromIndex`. */
  cut(fromIndex: number): void {
    for (let last = this.#all.peekLast(); last !== undefined; last = this.#all.peekLast()) {
      if (last.index < fromIndex) return;
      this.#all.pop();
      const { batch, partition, transaction } = last;
      partition.batches.pop();
      // If a transaction's marker is truncated, the transaction is open again.
      if (transaction !== undefined) partition.open?.set(batchProducerId(batch), transaction);
      this.#removed(last);
    }
  }

  clear(): void {
    this.#all.clear();
    this.#default.batches.clear();
    this.#topics.clear();
    this.#bytes = 0;
  }

  #add(cached: CachedBatch): void {
    // An emptied batch is only the header of a batch whose records were removed, and must not be returned to readers. A
    // follower can receive one before the entry that removes the records, while its offsets still look readable.
    if (isEmptiedBatch(cached.batch)) {
      // If the batch being left out is a commit or abort marker, clear the whole cache. `abort` needs the cached marker
      // to find the transaction's batches and flag them as aborted. Unflagged batches would be returned to readers as
      // if they were committed, until compaction redirects reads of those offsets to the compacted copy.
      if (isMarkerBatch(cached.batch)) this.clear();
      return;
    }
    this.#all.push(cached);
    cached.partition.batches.push(cached);
    this.#bytes += cached.batch.length;
    while (this.#bytes > this.#bytesMax) {
      const oldest = this.#all.shift();
      if (oldest === undefined) return;
      oldest.partition.batches.shift();
      this.#removed(oldest);
    }
  }

  #removed({ batch, partition }: CachedBatch): void {
    this.#bytes -= batch.length;
    if (partition !== this.#default && partition.batches.length === 0) {
      this.#topics.delete(partition);
    }
  }

  #partition(id: PartitionId): CachedPartition | undefined {
    return id.topicId === DEFAULT_TOPIC_ID ? this.#default : this.#topics.get(id);
  }

  #partitionFor(id: PartitionId): CachedPartition {
    let cached = this.#topics.get(id);
    if (cached === undefined) {
      cached = { topicId: id.topicId, partition: id.partition, batches: new Deque() };
      this.#topics.set(id, cached);
    }
    return cached;
  }
}

/**
 * Returns the transaction that a newly appended batch belongs to, or undefined if the batch is not transactional. Also
 * updates `partition.open`: a data batch adds its transaction, and a commit or abort marker removes it.
 */
function transactionOf(
  batch: Uint8Array,
  partition: CachedPartition,
): CachedTransaction | undefined {
  if (!isTransactionalBatch(batch)) return undefined;
  const open = (partition.open ??= new Map<number, CachedTransaction>());
  const producerId = batchProducerId(batch);
  const transaction = open.get(producerId) ?? { isAborted: false };
  if (isMarkerBatch(batch)) open.delete(producerId);
  else open.set(producerId, transaction);
  return transaction;
}

/** The position of the batch with the record at `offset`. */
function find(batches: Deque<CachedBatch>, offset: number): number | undefined {
  const isLater = (at: number): boolean => (batches.at(at) as CachedBatch).from > offset;
  const at = firstIndexWhere(batches.length, isLater) - 1;
  const found = batches.at(at);
  return found === undefined || offset >= found.to ? undefined : at;
}
