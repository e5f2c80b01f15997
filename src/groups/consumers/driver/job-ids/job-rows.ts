import { batchEndOffset, detach, isEmptiedBatch, ProglogError, RecordCursor } from "#base";
import type { RecordInput } from "#base";
import { KEY_BYTES } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import type { Attachment, AttachmentIndex } from "../attachments.ts";
import * as driverLimits from "../limits.ts";
import { IdMeanings } from "./id-meanings.ts";
import type { Meaning, MeaningsOptions } from "./id-meanings.ts";
import type { JobEndings } from "./job-endings.ts";
import { decodeRow, encodeRow, stageAt } from "./job-row.ts";
import type { Row } from "./job-row.ts";
import { readBatches } from "../delays/pending-log.ts";
import type { PendingLog, ReadOptions } from "../delays/pending-log.ts";
import type { RedrivenLetters } from "./redriven-letters.ts";
import type { RowReviews } from "./row-reviews.ts";
import { NONE } from "./row-table.ts";
import type { RowTable } from "./row-table.ts";
import { decodeForgotten, encodeForgotten } from "../delays/stored.ts";
import type { Forgotten } from "../delays/stored.ts";
import { ticketKeyOf } from "./tickets.ts";
import type { JobName } from "./tickets.ts";

export interface JobRowsOptions extends ReadOptions, Omit<MeaningsOptions, "onChange"> {
  /** The topic's pending records. Their `until` also serves waits for the rows. */
  readonly records: PendingLog;
  /** Called with the changes of the number of all rows, and of those that hold an unfinished id. */
  readonly onResize: (rows: number, ids: number) => void;
}

/** The internal partition that stores a topic's job rows, and the leader's complete copy of them. */
export class JobRows implements AttachmentIndex {
  readonly reader: PartitionReader;
  readonly endings: JobEndings;
  readonly reviews: RowReviews;
  readonly letters: RedrivenLetters;
  /** Rows may be neither looked up nor written before this is set. */
  isLoaded = false;
  forgotten: Forgotten = { createdMs: 0, index: 0 };
  /**
   * Set while a test server clears all rows. Clearing does not update `forgotten.createdMs`. Otherwise
   * `Claim.checkRetry` would reject retries until the manual clock moves.
   */
  isClearing = false;
  readonly #options: JobRowsOptions;
  readonly #meanings: IdMeanings;
  readonly #table: RowTable;
  /** The next offset to load, and afterwards the offset of the next record. */
  #next = 0;
  #countedRows = 0;
  #countedIds = 0;

  constructor(options: JobRowsOptions) {
    this.#options = options;
    this.reader = options.reader;
    this.endings = options.endings;
    this.#meanings = new IdMeanings({ ...options, onChange: () => this.account() });
    this.reviews = this.#meanings.reviews;
    this.letters = this.#meanings.letters;
    this.#table = this.reviews.table;
  }

  get size(): number {
    return this.#table.size;
  }

  /** An upper bound for the number of unfinished ids. */
  get idCount(): number {
    return this.reviews.idCount;
  }

  /** Reads the partition. After a failure, the next call continues where this one stopped. */
  async load(): Promise<void> {
    const { reader, records, deps } = this.#options;
    await deps.kafkaGroups.loaded();
    this.#next = Math.max(this.#next, reader.lowestOffset);
    while (this.#next < reader.highWatermark) {
      await records.nextTurn();
      const cursor = new RecordCursor();
      for (const batch of await readBatches(
        this.#options,
        this.#next,
        driverLimits.delayReadBytes,
      )) {
        if (!isEmptiedBatch(batch)) this.#loadBatch(cursor, batch);
        this.#next = batchEndOffset(batch);
      }
      this.account();
    }
    this.isLoaded = true;
    if (!this.reviews.reviewOldest()) detach(this.reviews.catchUp());
    records.notify();
  }

  loaded(signal?: AbortSignal): Promise<void> {
    return this.#options.records.until(() => this.isLoaded, signal);
  }

  /** Resolves when all rows written so far are committed. */
  async committed(signal?: AbortSignal): Promise<void> {
    const end = this.#next;
    await this.#options.records.until(() => end <= this.reader.highWatermark, signal);
    this.#options.signal.throwIfAborted();
  }

  get(key: Uint8Array): Row | undefined {
    const slot = this.#table.find(key);
    return slot === NONE ? undefined : this.#table.read(slot, decodeRow);
  }

  /** Finds a job, whether or not its id has been reused. */
  named(name: JobName): Row | undefined {
    if (name.ticket === 0) return undefined;
    const newest = this.get(name.key);
    return newest?.ticket === name.ticket ? newest : this.get(ticketKeyOf(name));
  }

  /** See `IdMeanings.of`. */
  meaningOf(key: Buffer, isApproximate?: boolean): Meaning | Promise<void> | undefined {
    const meaning = this.#meanings.of(key, isApproximate);
    if (meaning !== undefined) this.account();
    return meaning;
  }

  /** Like `meaningOf`, but does the reads. If some redriven ids do not fit into memory, it ignores their jobs. */
  async readMeaningOf(key: Buffer): Promise<Meaning | undefined> {
    let meaning = this.meaningOf(key);
    for (let waits = 0; meaning instanceof Promise; waits++) {
      if (waits === driverLimits.jobLookupPassesMax) {
        throw new ProglogError("UNAVAILABLE", "dead letters keep being redriven: try again");
      }
      await meaning;
      meaning = this.meaningOf(key, this.letters.isPaused);
    }
    return meaning;
  }

  /** See `IdMeanings.earlierHolderOf`. */
  earlierHolderOf(key: Buffer): Row | Promise<void> | undefined {
    return this.letters.pending() ?? this.#meanings.earlierHolderOf(key);
  }

  /** Notes that the record of an id's newest job no longer exists. */
  markGone(key: Buffer, { ticket }: Row): void {
    if (this.get(key)?.ticket === ticket) this.#meanings.markGone(key);
    this.account();
  }

  /** If `isUnplaced`, `value` may change until the log has assigned the entry's offsets. */
  attachment(key: Uint8Array, value: Uint8Array | null, isUnplaced = false): Attachment {
    const { topic, partition } = this.reader;
    const record = { key, value };
    const complete = isUnplaced ? () => record : undefined;
    return { topic, partition, record, index: this, isUpkeep: true, complete };
  }

  add(record: RecordInput): void {
    const key = record.key as Uint8Array;
    this.#next += 1;
    if (record.value === null) {
      this.#noteForgotten(this.get(key));
      this.#meanings.unlink(key);
    }
    if ("isCopy" in record) this.reviews.saved(this.#table.find(key));
    else this.#apply(key, 0, record.value, 0);
    this.account();
  }

  /** Updates a row whose record has got its offset, unless the same entry has replaced the row. */
  placed(key: Uint8Array, { stage }: Row, value: Uint8Array): void {
    const slot = this.#table.find(key);
    if (slot !== NONE && this.#table.read(slot, stageAt) === stage) this.#table.write(slot, value);
  }

  lastRecord(): RecordInput {
    this.#next += 1;
    return encodeForgotten(this.forgotten);
  }

  /** Returns up to `count` rows that must be written as they are in memory. */
  unsaved(count: number): Attachment[] {
    const { topic, partition } = this.reader;
    return this.reviews.unsaved(count).map((slot) => {
      const value = encodeRow(this.#table.read(slot, decodeRow));
      const record = { key: this.#table.keyAt(slot), value, isCopy: true };
      return { topic, partition, record, index: this, isUpkeep: true };
    });
  }

  /** Returns tombstones for `RowReviews.expired`. */
  expired(count: number): Attachment[] {
    return this.reviews.expired(count).map((slot) => this.#tombstoneAt(slot));
  }

  /** Returns tombstones for `RowReviews.evicted`. */
  evicted(excess: number): Attachment[] {
    return this.reviews.evicted(excess).map((slot) => this.#tombstoneAt(slot));
  }

  /** Returns tombstones for all rows. */
  cleared(): Attachment[] {
    return Array.from({ length: this.size }, (_, slot) => this.#tombstoneAt(slot));
  }

  account(): void {
    const { signal, onResize } = this.#options;
    const isClosed = signal.aborted;
    const rows = isClosed ? 0 : this.size;
    const ids = isClosed ? 0 : this.idCount;
    onResize(rows - this.#countedRows, ids - this.#countedIds);
    this.#countedRows = rows;
    this.#countedIds = ids;
  }

  #tombstoneAt(slot: number): Attachment {
    return this.attachment(this.#table.keyAt(slot), null);
  }

  #noteForgotten(row: Row | undefined): void {
    if (row === undefined) return;
    const { forgotten } = this;
    if (row.hasToken && !this.isClearing) {
      forgotten.createdMs = Math.max(forgotten.createdMs, row.createdMs);
    }
    if (row.wasDelayed) forgotten.index = Math.max(forgotten.index, row.entry.index);
  }

  #loadBatch(cursor: RecordCursor, batch: Uint8Array): void {
    const last = this.reader.highWatermark - 1;
    for (cursor.open(batch); cursor.next();) {
      const { bytes, keyStart, keyEnd, valueStart } = cursor;
      if (keyEnd - keyStart === KEY_BYTES) {
        this.#apply(bytes, keyStart, valueStart < 0 ? null : bytes, valueStart);
      } else if (cursor.offset === last && valueStart >= 0) {
        this.forgotten = decodeForgotten(cursor);
      }
    }
  }

  #apply(key: Uint8Array, keyStart: number, value: Uint8Array | null, valueStart: number): void {
    const table = this.#table;
    if (value !== null) {
      this.reviews.put(key, keyStart, value, valueStart, !this.isLoaded);
      return;
    }
    const slot = table.find(key, keyStart);
    if (slot !== NONE) table.remove(slot);
  }
}
