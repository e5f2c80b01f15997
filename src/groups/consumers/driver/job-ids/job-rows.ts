import { batchEndOffset, isEmptiedBatch, RecordCursor } from "#base";
import type { RecordInput } from "#base";
import { KEY_BYTES } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import type { Attachment, AttachmentIndex } from "../attachments.ts";
import * as driverLimits from "../limits.ts";
import type { Ending, JobEndings } from "./job-endings.ts";
import { decodeRow, decodeWhereabouts, holdsIdAt, stageAt } from "./job-row.ts";
import type { Row } from "./job-row.ts";
import * as limits from "./limits.ts";
import { readBatches } from "../delays/pending-log.ts";
import type { PendingLog, ReadOptions } from "../delays/pending-log.ts";
import { NONE, RowTable } from "./row-table.ts";
import { decodeForgotten, encodeForgotten } from "../delays/stored.ts";
import type { Forgotten } from "../delays/stored.ts";
import { ticketKeyOf } from "./tickets.ts";
import type { JobName } from "./tickets.ts";

/**
 * The lists of the table. Nothing reports the end of a job, so a list only says what the row's last *review* found.
 * `DELAYED` and `UNFINISHED` rows hold an id, and are never evicted. `FOLLOWED` rows are unfinished, but hold no id.
 */
const DELAYED = 0;
const UNFINISHED = 1;
const FOLLOWED = 2;
const ENDED = 3;
const GONE = 4;

export interface JobRowsOptions extends ReadOptions {
  /** The topic's pending records. Their `until` also serves waits for the rows. */
  readonly records: PendingLog;
  readonly endings: JobEndings;
  /** Called with the changes of the number of all rows, and of those that hold an unfinished id. */
  readonly onResize: (rows: number, ids: number) => void;
}

/** The internal partition that stores a topic's job rows, and the leader's complete copy of them. */
export class JobRows implements AttachmentIndex {
  readonly reader: PartitionReader;
  readonly endings: JobEndings;
  /** Rows may be neither looked up nor written before this is set. */
  isLoaded = false;
  forgotten: Forgotten = { createdMs: 0, index: 0 };
  /**
   * Set while a test server clears all rows. Clearing does not update `forgotten.createdMs`. Otherwise
   * `Claim.checkRetry` would reject retries until the manual clock moves.
   */
  isClearing = false;
  readonly #options: JobRowsOptions;
  readonly #table: RowTable;
  /** The next offset to load, and afterwards the offset of the next record. */
  #next = 0;
  /** The sweep continues below this slot. */
  #hand = 0;
  #countedRows = 0;
  #countedIds = 0;

  constructor(options: JobRowsOptions) {
    this.#options = options;
    this.reader = options.reader;
    this.endings = options.endings;
    this.#table = new RowTable(GONE + 1, options.deps.random.u32());
  }

  get size(): number {
    return this.#table.size;
  }

  /** An upper bound for the number of unfinished ids. */
  get idCount(): number {
    return this.#table.sizeOf(DELAYED) + this.#table.sizeOf(UNFINISHED);
  }

  /** An upper bound for the number of unfinished jobs, with or without an id, that are not delayed. */
  get unfinishedCount(): number {
    return this.#table.sizeOf(UNFINISHED) + this.#table.sizeOf(FOLLOWED);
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

  /** Whether the job of an existing row has ended now. */
  endingOf(key: Uint8Array): Ending {
    const ending = this.#review(this.#table.find(key));
    this.account();
    return ending;
  }

  /** Notes that the record of an id's newest job no longer exists. */
  markGone({ key, ticket }: JobName): void {
    if (this.get(key)?.ticket === ticket) this.#table.move(this.#table.find(key), GONE, 0);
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
    if (record.value === null) this.#noteForgotten(this.get(key));
    this.#apply(key, 0, record.value, 0);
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

  /** Reviews the oldest unfinished jobs, which are the likeliest to have ended. */
  reviewOldest(missesMax: number = limits.reviewMissesMax): void {
    // With a manual clock, the result must not depend on the machine's speed.
    const isBounded = this.#options.deps.clock.isManual !== true;
    for (const list of [UNFINISHED, FOLLOWED]) {
      const isOver = this.#timeLimit();
      let slot = this.#table.firstOf(list);
      for (let left = limits.reviewedRowsMax, misses = 0; slot !== NONE; left--) {
        const next = this.#table.after(slot);
        if (this.#review(slot) !== "ended" && ++misses === missesMax) break;
        if (isBounded && left % limits.reviewsPerClockRead === 1 && isOver()) break;
        if (isBounded && left === 1) break;
        slot = next;
      }
    }
    this.account();
  }

  /**
   * Reviews up to `count` slots below `end`, and returns the lowest. Passes run downwards, so that a removal cannot move
   * a row out of their way.
   */
  reviewBelow(end: number, count: number): number {
    const isOver = this.#timeLimit();
    let from = Math.min(end, this.size);
    for (const last = Math.max(0, from - count); from > last && !isOver();) {
      // Each step runs upwards, so that older jobs tend to be listed as ended, and thus evicted, first.
      const to = from;
      from = Math.max(last, to - limits.reviewsPerClockRead);
      for (let slot = from; slot < to; slot++) void this.#review(slot);
    }
    this.account();
    return from;
  }

  sweep(): void {
    const count = Math.max(limits.sweptRowsMin, Math.ceil(this.size * limits.sweptRowsFraction));
    this.reviewOldest(Math.min(count, limits.reviewMissesMax));
    this.#hand = this.reviewBelow(this.#hand || this.size, count);
  }

  /** Returns tombstones for up to `count` jobs that are gone, or that ended a day ago. */
  expired(count: number): Attachment[] {
    const beforeMs = this.#options.deps.clock.now() - limits.endedRowMs;
    const table = this.#table;
    const isOld = (slot: number): boolean =>
      table.listOf(slot) === GONE || table.sinceMs(slot) <= beforeMs;
    return this.#tombstones([GONE, ENDED], count, isOld);
  }

  /** Returns tombstones for up to `count` rows that hold no unfinished id, least useful first. */
  evicted(count: number): Attachment[] {
    return this.#tombstones([GONE, ENDED, FOLLOWED], count, () => true);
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

  /** Takes the rows from the first of `lists` that has any to remove. */
  #tombstones(
    lists: readonly number[],
    count: number,
    isDue: (slot: number) => boolean,
  ): Attachment[] {
    const table = this.#table;
    const tombstones: Attachment[] = [];
    for (const list of lists) {
      let slot = table.firstOf(list);
      for (let left = count; left > 0 && slot !== NONE && isDue(slot); left--) {
        const next = table.after(slot);
        // A reset, a redrive or a new group can have revived the job since its last review.
        void this.#review(slot);
        if (table.listOf(slot) >= list) tombstones.push(this.#tombstoneAt(slot));
        slot = next;
      }
      if (tombstones.length > 0) break;
    }
    this.account();
    return tombstones;
  }

  #timeLimit(): () => boolean {
    const { clock } = this.#options.deps;
    const endMs = clock.monotonic() + limits.reviewMsMax;
    return () => clock.monotonic() >= endMs;
  }

  #tombstoneAt(slot: number): Attachment {
    return this.attachment(this.#table.keyAt(slot), null);
  }

  #review(slot: number): Ending {
    const table = this.#table;
    if (table.listOf(slot) === GONE) return "gone";
    const ending = this.endings.of(table.read(slot, decodeWhereabouts));
    const list =
      ending === "ended" ? ENDED : ending === "gone" ? GONE : table.read(slot, firstListOf);
    if (list !== table.listOf(slot)) {
      table.move(slot, list, Math.ceil(this.#options.deps.clock.now()));
    }
    return ending;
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
      table.write(table.put(key, keyStart, firstListOf(value, valueStart)), value, valueStart);
      return;
    }
    const slot = table.find(key, keyStart);
    if (slot !== NONE) table.remove(slot);
  }
}

/** The list of a row whose job is not known to have ended. */
function firstListOf(bytes: Uint8Array, at: number): number {
  const stage = stageAt(bytes, at);
  if (!holdsIdAt(bytes, at) || stage === "cancelled") return FOLLOWED;
  return stage === "delayed" ? DELAYED : UNFINISHED;
}
