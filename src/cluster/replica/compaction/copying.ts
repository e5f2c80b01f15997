import { BATCH_ATTRIBUTES, CopyBatchBuilder, gapBatches, isGapBatch, stampAppendTime } from "#base";
import type { RecordCursor, UnfinishedCopyBatch } from "#base";
import type { Bitmap } from "./bitmap.ts";
import type { CompactionLimits } from "./options.ts";

/** The metadata of a source batch that is carried over to the copy. */
export interface Source {
  /** The term in which the records were appended. */
  readonly leaderEpoch: number;
  readonly appendedAt: number;
  readonly attributes: number;
}

/** A batch of the copy, before compression. */
export interface CopyBatch {
  readonly batch: Uint8Array;
  /** The append time of the newest source batch. */
  readonly appendedAt: number;
  /** Set if any of the batch's records came from a compressed batch. */
  readonly wantsCompression: boolean;
}

export interface CopyingRules extends Pick<CompactionLimits, "batchBytesMax" | "stepBytes"> {
  readonly lowestOffset: number;
  /**
   * Time is divided into periods of this length, and source batches are merged only if they were appended in the same
   * period. Retention uses a batch's newest append time. Without this rule, each round could merge old records with
   * newer ones and so postpone their deletion.
   */
  readonly periodMs: number;
}

/** The progress of a `Copying` instance. It is plain data, so that it can be sent to a worker thread. */
export interface CopyingState {
  readonly unfinished: UnfinishedCopyBatch;
  readonly source: Source;
  readonly timestampMs: number;
  readonly wantsCompression: boolean;
  /** The number of records that have been added to the compacted copy so far. */
  readonly recordCount: number;
  /** The offset of the first tombstone in the copy; `Infinity` without one. */
  readonly firstTombstone: number;
}

/**
 * Builds the batches of a compacted copy from the surviving records.
 *
 * Every offset lies in the offset range of some batch, even if its record was removed. The offsets of removed records
 * are assigned to the following batch. Extending the preceding batch could take it past the last offset of its term
 * (leader epoch), which Kafka consumers would interpret as a log truncation.
 */
export class Copying {
  readonly #rules: CopyingRules;
  readonly #removed: Bitmap;
  readonly #builder: CopyBatchBuilder;
  #finished: CopyBatch[] = [];
  /** `#source` describes the batch that the last copied record came from. `#timestampMs` is that record's time. */
  #source: Source;
  #timestampMs: number;
  #wantsCompression: boolean;
  #recordCount: number;
  #firstTombstone: number;

  /** Starts a new copy if `state` is undefined. */
  constructor(rules: CopyingRules, removed: Bitmap, state: CopyingState | undefined) {
    this.#rules = rules;
    this.#removed = removed;
    this.#builder = new CopyBatchBuilder(rules.lowestOffset, rules.batchBytesMax);
    if (state !== undefined) this.#builder.resume(state.unfinished);
    this.#source = state?.source ?? { leaderEpoch: 0, appendedAt: 0, attributes: 0 };
    this.#timestampMs = state?.timestampMs ?? 0;
    this.#wantsCompression = state?.wantsCompression ?? false;
    this.#recordCount = state?.recordCount ?? 0;
    this.#firstTombstone = state?.firstTombstone ?? Infinity;
  }

  /**
   * The state from which another instance can continue with the next source batch. It omits completed output batches,
   * so collect those with `takeFinished`.
   */
  get state(): CopyingState {
    return {
      unfinished: this.#builder.unfinished,
      source: this.#source,
      timestampMs: this.#timestampMs,
      wantsCompression: this.#wantsCompression,
      recordCount: this.#recordCount,
      firstTombstone: this.#firstTombstone,
    };
  }

  get hasFinished(): boolean {
    return this.#finished.length > 0;
  }

  /** The batches that were finished since the last call. */
  takeFinished(): CopyBatch[] {
    const finished = this.#finished;
    this.#finished = [];
    return finished;
  }

  /**
   * Copies the records of one source batch, except those marked for removal. `firstRecord` is the position of the
   * batch's first record in the `#removed` bitmap. Yields the work done, in bytes.
   */
  *take(cursor: RecordCursor, firstRecord: number, source: Source): Generator<number, void> {
    const { stepBytes } = this.#rules;
    const removed = this.#removed;
    let record = firstRecord;
    let workBytes = 0;
    for (let unread = cursor.unreadBytes; cursor.next(); unread = cursor.unreadBytes) {
      if (!removed.has(record++)) this.#add(cursor, source);
      workBytes += unread - cursor.unreadBytes;
      if (workBytes < stepBytes) continue;
      yield workBytes;
      workBytes = 0;
    }
    yield workBytes;
  }

  /**
   * Completes the compacted copy. Any offsets between its last batch and `endOffset` are filled with gap batches, which
   * have no records. The second argument describes the source batch that ends at `endOffset`.
   */
  finish(endOffset: number, { leaderEpoch, appendedAt }: Source): void {
    if (this.#builder.count > 0) this.#close();
    for (const batch of gapBatches(this.#builder.nextOffset, endOffset, leaderEpoch)) {
      this.#finished.push({ batch, appendedAt, wantsCompression: false });
    }
  }

  #add(cursor: RecordCursor, source: Source): void {
    const builder = this.#builder;
    const isNewSource = source !== this.#source;
    if (isNewSource && builder.count > 0 && !this.#canJoin(cursor, source)) this.#close();
    while (!builder.add(cursor)) this.#close();
    this.#source = source;
    this.#timestampMs = cursor.timestampMs;
    this.#wantsCompression ||= (source.attributes & BATCH_ATTRIBUTES.codecMask) !== 0;
    this.#recordCount += 1;
    const isTombstone = cursor.valueStart < 0 && cursor.keyStart >= 0;
    if (isTombstone && cursor.offset < this.#firstTombstone) this.#firstTombstone = cursor.offset;
  }

  #canJoin({ timestampMs }: RecordCursor, source: Source): boolean {
    const { periodMs } = this.#rules;
    const last = this.#source;
    return (
      source.leaderEpoch === last.leaderEpoch &&
      Math.floor(source.appendedAt / periodMs) === Math.floor(last.appendedAt / periodMs) &&
      hasOneTime(source) === hasOneTime(last) &&
      (!hasOneTime(source) || timestampMs === this.#timestampMs)
    );
  }

  #close(): void {
    const { leaderEpoch, appendedAt } = this.#source;
    for (const batch of this.#builder.finish(leaderEpoch)) {
      const hasRecords = !isGapBatch(batch);
      if (hasRecords && hasOneTime(this.#source)) stampAppendTime(batch, this.#timestampMs);
      const wantsCompression = hasRecords && this.#wantsCompression;
      this.#finished.push({ batch, appendedAt, wantsCompression });
    }
    this.#wantsCompression = false;
  }
}

/** Whether the batch has the timestamp type `LogAppendTime`, which Kafka consumers see. Its records share one time. */
function hasOneTime({ attributes }: Source): boolean {
  return (attributes & BATCH_ATTRIBUTES.logAppendTime) !== 0;
}
