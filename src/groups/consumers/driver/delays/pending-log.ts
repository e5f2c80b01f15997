import {
  batchEndOffset,
  Deferred,
  isEmptiedBatch,
  ProglogError,
  RecordCursor,
  recordSize,
  unlessAborted,
  withFetches,
} from "#base";
import type { RecordInput, Semaphore } from "#base";
import { KEY_BYTES, NEVER, Timetable } from "#groups/consumers/core";
import type { Position } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import type { Attachment, AttachmentIndex } from "../attachments.ts";
import * as limits from "../limits.ts";
import { nextTurn } from "../options.ts";
import type { Dependencies } from "../options.ts";
import { decodeFloor, encodeFloor } from "./stored.ts";

export interface PendingLogOptions {
  readonly deps: Dependencies;
  readonly reader: PartitionReader;
  /** Shared by all topics, whose owners are served round robin. */
  readonly reads: Semaphore;
  readonly owner: string;
  readonly signal: AbortSignal;
  /** Gets each change of the number of positions in memory. */
  readonly onResize: (change: number) => void;
}

type Extent = Pick<Position, "offset" | "sizeBytes">;

/** A partition of pending records or of markers, and the leader's timetable of it. */
export class PendingLog implements AttachmentIndex {
  readonly reader: PartitionReader;
  table: Timetable = new Timetable(NEVER, 0);
  /** Whether the table knows the floor, so that records can be written. */
  isOpen = false;
  hasScanned = false;
  readonly #options: PendingLogOptions;
  #next = 0;
  /** Written records that a scan may not be able to read yet. */
  #uncommitted: Position[] = [];
  #countedSize = 0;
  #loaded = new Deferred<void>();

  constructor(options: PendingLogOptions) {
    this.#options = options;
    this.reader = options.reader;
  }

  attachment(record: RecordInput): Attachment {
    return { topic: this.reader.topic, partition: this.reader.partition, record, index: this };
  }

  tombstone(key: Uint8Array): Attachment {
    return this.attachment({ key, value: null });
  }

  add(record: RecordInput): void {
    const { key, value, timestampMs: atMs = 0 } = record;
    const sizeBytes = value === null ? 0 : recordSize(record);
    const position = { atMs, offset: this.#next++, key: key as Uint8Array, sizeBytes };
    this.#uncommitted.push(position);
    this.table.write(position);
    this.account();
  }

  lastRecord(): RecordInput {
    this.#next += 1;
    return encodeFloor(this.table.floor);
  }

  account(size: number = this.table.size): void {
    const change = size - this.#countedSize;
    this.#countedSize = size;
    if (change !== 0) this.#options.onResize(change);
  }

  dropCommitted(): void {
    const { highWatermark } = this.reader;
    this.#uncommitted = this.#uncommitted.filter(({ offset }) => offset >= highWatermark);
  }

  get needsLoad(): boolean {
    return !this.isOpen || this.table.needsScan(this.#options.deps.delayLimits.positionsMin / 2);
  }

  /** Reads the floor, or scans once. */
  async load(): Promise<void> {
    await (this.isOpen ? this.#scan() : this.#open());
    this.notify();
  }

  /** Waits for a condition that `load` brings about. */
  async until(isMet: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    while (!this.isOpen || !isMet()) {
      this.#options.signal.throwIfAborted();
      await unlessAborted(this.#loaded.promise, signal);
    }
  }

  notify(error?: ProglogError): void {
    if (error === undefined) this.#loaded.resolve();
    else this.#loaded.reject(error);
    this.#loaded = new Deferred();
  }

  /**
   * Committed records by their offsets, without those that are erased or compacted away. They are read in the
   * order of the log, so the more are due at once, the more of them share a read.
   */
  async read<T>(
    extents: readonly Extent[],
    decode: (cursor: RecordCursor) => T,
  ): Promise<Map<number, T>> {
    const found = new Map<number, T>();
    const sorted = extents.toSorted((a, b) => a.offset - b.offset);
    const offsetAt = (at: number): number => sorted[at]?.offset ?? Infinity;
    const cursor = new RecordCursor();
    for (let at = 0; at < sorted.length;) {
      if (at > 0) await nextTurn(this.#options.deps);
      for (const batch of await this.#batches(offsetAt(at), spanBytes(sorted, at))) {
        const end = batchEndOffset(batch);
        const hasRecords = !isEmptiedBatch(batch);
        if (hasRecords) cursor.open(batch);
        for (; offsetAt(at) < end; at++) {
          const offset = offsetAt(at);
          if (hasRecords && cursor.offset < offset) {
            cursor.skipTo(offset);
            cursor.next();
          }
          if (cursor.offset === offset && cursor.keyStart >= 0) found.set(offset, decode(cursor));
        }
      }
    }
    return found;
  }

  async #open(): Promise<void> {
    this.#next = this.reader.highWatermark;
    const offset = this.#next - 1;
    const last = await this.read(offset < 0 ? [] : [{ offset, sizeBytes: 1 }], decodeFloor);
    const floor = offset < 0 ? NEVER : (last.get(offset) ?? { atMs: 0, offset: 0 });
    this.table = new Timetable(floor, this.#options.deps.random.u32());
    this.hasScanned = this.table.isComplete;
    this.isOpen = true;
  }

  /** If compaction removes a tombstone meanwhile, its record is gone too, and the position releases nothing. */
  async #scan(): Promise<void> {
    const { reader, table } = this;
    table.beginScan();
    for (let next = reader.lowestOffset; next < reader.highWatermark;) {
      await nextTurn(this.#options.deps);
      for (const batch of await this.#batches(next, limits.delayReadBytes)) {
        next = batchEndOffset(batch);
        if (!isEmptiedBatch(batch)) scanBatch(table, batch);
        this.account();
      }
    }
    this.dropCommitted();
    for (const position of this.#uncommitted) table.scan(position);
    table.endScan();
    this.hasScanned = true;
    this.account();
  }

  async #batches(offset: number, bytes: number): Promise<readonly Uint8Array[]> {
    const { reads, owner, signal } = this.#options;
    const read = this.reader.read.bind(this.reader, offset, bytes, signal);
    const batches = await withFetches(() => reads.run(read, owner), owner, signal);
    signal.throwIfAborted();
    if (batches.length > 0) return batches;
    throw new ProglogError("UNAVAILABLE", `this server does not have the offset ${offset} yet`);
  }
}

/** Allocates nothing for a record: frequent collections would move the read buffers to the old generation. */
function scanBatch(table: Timetable, batch: Uint8Array): void {
  const cursor = new RecordCursor();
  const position = { atMs: 0, offset: 0, key: new Uint8Array(KEY_BYTES), sizeBytes: 0 };
  for (cursor.open(batch); cursor.next();) {
    const { bytes, keyStart, keyEnd } = cursor;
    if (keyEnd - keyStart !== KEY_BYTES) continue;
    for (let at = 0; at < KEY_BYTES; at++) position.key[at] = bytes[keyStart + at] as number;
    position.atMs = cursor.timestampMs;
    position.offset = cursor.offset;
    position.sizeBytes = cursor.valueStart < 0 ? 0 : cursor.contentBytes;
    table.scan(position);
  }
}

/** About the size from one extent to the last that follows it closely. */
function spanBytes(sorted: readonly Extent[], from: number): number {
  let bytes = 1;
  for (let at = from + 1; at < sorted.length && bytes < limits.delayReadBytes; at++) {
    const { offset, sizeBytes } = sorted[at] as Extent;
    const gapBytes = (offset - (sorted[at - 1] as Extent).offset) * sizeBytes;
    if (gapBytes > limits.delayReadGapBytes) break;
    bytes += gapBytes;
  }
  return bytes;
}
