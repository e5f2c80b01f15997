/**
 * Finds records by their own times, which producers set, for ListOffsets and for resets of groups. The
 * log has an index only for the times of appends, so these searches read records, within limits.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  BATCH_ATTRIBUTES,
  batchBaseOffset,
  batchEndOffset,
  isCompressed,
  isGapBatch,
  lacksNewestTime,
  readBatchHeader,
  Semaphore,
} from "../base/index.ts";
import type { Isolation } from "../base/index.ts";
import { cursorIn, inflateBatch, inflateSmallBatch, isUnreadable } from "../compression/index.ts";
import type { PartitionReader } from "./topics.ts";
import * as limits from "./limits.ts";
import { processMeter } from "./memory/meter.ts";

export interface TimedOffset {
  readonly offset: number;
  /** Milliseconds since 1970. */
  readonly timestamp: number;
}

/** The memory of a search: one read, and one small batch after decompression. */
export const SEARCH_MEMORY_BYTES: number = limits.batchBytesMax + limits.smallInflatedBytesMax;

/**
 * The first record with this time or a later one; undefined if there is none.
 *
 * A record's time is before its append, unless the producer's clock is ahead. So the search skips
 * records that were appended `limits.kafkaClockAheadMs` before the time, unless they are few. After
 * `limits.kafkaSearchBytesMax` it answers the offset that it has reached: consumers may read too much.
 * With `uncommitted`, it also finds the records of open and aborted transactions.
 */
export async function firstAtTime(
  log: PartitionReader,
  timestamp: number,
  signal?: AbortSignal,
  isolation?: Isolation,
): Promise<TimedOffset | undefined> {
  const end = endOf(log, isolation);
  const found: TimedOffset[] = [];
  const search = new Search(log, signal, isolation, {
    wantedFrom: () => timestamp,
    take: (record) => {
      found.push(record);
      return true;
    },
  });
  const appended = await log.offsetAtTime(timestamp - limits.kafkaClockAheadMs, signal);
  const start = Math.min(appended ?? end, end);
  let next = log.lowestOffset;
  if (start - next <= limits.searchLookBackRecordsMax) {
    next = await search.walk(next, start, limits.searchThoroughBytes);
  }
  if (found.length > 0) return found[0];
  next = await search.walk(Math.max(next, start), end, limits.kafkaSearchBytesMax);
  return found[0] ?? (next < end ? { offset: next, timestamp } : undefined);
}

/**
 * The first record with the largest time; undefined if no record has a time. The search goes back from
 * the end until earlier records were appended too early to have it, or for `limits.kafkaSearchBytesMax`.
 */
export async function newestRecord(
  log: PartitionReader,
  signal?: AbortSignal,
  isolation?: Isolation,
): Promise<TimedOffset | undefined> {
  let newest: TimedOffset | undefined;
  const wantedFrom = (): number => newest?.timestamp ?? 0;
  const search = new Search(log, signal, isolation, {
    wantedFrom,
    take: (record) => {
      const isTie = record.timestamp === newest?.timestamp && record.offset > newest.offset;
      if (!isTie) newest = record;
      return false;
    },
  });
  let end = endOf(log, isolation);
  for (let count = 1; end > log.lowestOffset; count *= 2) {
    await search.walk(end - count, end, limits.kafkaSearchBytesMax);
    end = Math.min(end - count, search.firstOffset);
    if (search.spentBytes >= limits.kafkaSearchBytesMax) break;
    if (search.spentBytes < limits.searchThoroughBytes) continue;
    const start = await log.offsetAtTime(wantedFrom() - limits.kafkaClockAheadMs, signal);
    if (start === undefined || start >= end) break;
  }
  return newest;
}

function endOf(log: PartitionReader, isolation: Isolation | undefined): number {
  return isolation === "uncommitted" ? log.highWatermark : log.stableOffset;
}

interface Visitor {
  /** Records with an earlier time are skipped. */
  readonly wantedFrom: () => number;
  /** Returns true to end the walk. */
  readonly take: (record: TimedOffset) => boolean;
}

/** One large batch at a time is in memory for searches, in the whole process. */
const largeTurns = new Semaphore(1);

/** Visits the records of a partition, and counts the bytes that it reads and decompresses. */
class Search {
  spentBytes = 0;
  /** The lowest offset of all batches that were visited. */
  firstOffset = Infinity;
  readonly #log: PartitionReader;
  readonly #signal: AbortSignal | undefined;
  readonly #isolation: Isolation | undefined;
  readonly #visitor: Visitor;

  constructor(
    log: PartitionReader,
    signal: AbortSignal | undefined,
    isolation: Isolation | undefined,
    visitor: Visitor,
  ) {
    this.#isolation = isolation;
    this.#log = log;
    this.#signal = signal;
    this.#visitor = visitor;
  }

  /** Visits whole batches until `bytesMax` are spent, and returns the offset that it has reached. */
  async walk(from: number, to: number, bytesMax: number): Promise<number> {
    let next = from;
    while ((next = Math.max(next, this.#log.lowestOffset)) < to) {
      const batches = await this.#read(next);
      for (const batch of batches) {
        if (next >= to || this.spentBytes >= bytesMax) return next;
        this.firstOffset = Math.min(this.firstOffset, batchBaseOffset(batch));
        if (await this.#visit(batch)) return next;
        next = batchEndOffset(batch);
      }
      // A gap batch does not tell how much was read for it.
      if (batches.some(isGapBatch)) this.spentBytes += limits.kafkaSearchStepBytes;
      if (next < to) await nextTurn();
    }
    return next;
  }

  /** No batches if retention has deleted the offset meanwhile. */
  async #read(offset: number): Promise<readonly Uint8Array[]> {
    try {
      return await this.#log.read(
        offset,
        limits.kafkaSearchStepBytes,
        this.#signal,
        this.#isolation,
      );
    } catch (error) {
      if (offset < this.#log.lowestOffset) return [];
      throw error;
    }
  }

  /**
   * The newest time in a header can be the producer's claim: in batches that release 0.2.0 has stored,
   * and in those that are not decompressed at their append. A search relies on it only when it gets long.
   */
  async #visit(batch: Uint8Array): Promise<boolean> {
    const header = readBatchHeader(batch);
    const wantedFrom = this.#visitor.wantedFrom();
    const mayHave = header.maxTimestamp >= wantedFrom || lacksNewestTime(header);
    const isThorough = this.spentBytes < limits.searchThoroughBytes;
    this.spentBytes += batch.length;
    const isMarker = (header.attributes & BATCH_ATTRIBUTES.control) !== 0;
    if (isMarker || header.recordCount === 0 || (!mayHave && !isThorough)) return false;
    const isDone = isCompressed(batch)
      ? await this.#visitCompressed(batch, mayHave)
      : await this.#visitRecords(batch, undefined);
    if (isDone !== undefined) return isDone;
    // Without the records, the batch counts as a whole, so that a consumer misses none of them.
    const offset = Math.max(header.baseOffset, this.#log.lowestOffset);
    const timestamp = Math.max(header.maxTimestamp, header.baseTimestamp, wantedFrom);
    return mayHave && this.#visitor.take({ offset, timestamp });
  }

  /** Undefined if the batch is unreadable, or large and not worth it or without memory. */
  async #visitCompressed(batch: Uint8Array, isWorth: boolean): Promise<boolean | undefined> {
    try {
      const small = await inflateSmallBatch(batch);
      if (small !== undefined) return await this.#visitRecords(batch, small.records);
      this.spentBytes += limits.smallInflatedBytesMax;
      return isWorth ? await largeTurns.run(() => this.#visitLarge(batch)) : undefined;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.spentBytes += limits.smallInflatedBytesMax;
      return undefined;
    }
  }

  async #visitLarge(batch: Uint8Array): Promise<boolean | undefined> {
    const meter = processMeter();
    const shareBytes = Math.floor(limits.largeBatchMeterShare * meter.bytesMax);
    const bytesMax = Math.min(limits.readableBatchBytesMax, shareBytes);
    if (meter.free < bytesMax || this.#signal?.aborted === true) return undefined;
    // The memory is returned in a moment in any case, so the meter has nothing to close.
    const account = meter.open(() => undefined);
    try {
      account.hold(bytesMax);
      return await this.#visitRecords(batch, (await inflateBatch(batch, bytesMax)).records);
    } finally {
      account.close();
    }
  }

  async #visitRecords(batch: Uint8Array, inflated: Uint8Array | undefined): Promise<boolean> {
    this.spentBytes += inflated?.length ?? 0;
    const cursor = cursorIn(batch, inflated);
    cursor.skipTo(this.#log.lowestOffset);
    for (let seen = 1; cursor.next(); seen++) {
      if (seen % limits.searchRecordsPerTurn === 0) await nextTurn();
      const { offset, timestampMs: timestamp } = cursor;
      if (timestamp < this.#visitor.wantedFrom()) continue;
      if (this.#visitor.take({ offset, timestamp })) return true;
    }
    return false;
  }
}
