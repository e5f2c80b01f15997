import { firstIndexWhere } from "#base";
import type { Entry } from "#base";
import { OffsetIndex, PartsFile } from "#storage/log";
import type { Cursor, Indexed, PartitionId, ReadEntriesOptions } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import * as logLimits from "../../log/limits.ts";
import type { ByteRange } from "../stores/object-store.ts";
import { keyOf } from "./row.ts";
import type { Row } from "./row.ts";
import { damagedObject, entriesAt, readIndexes, withSortedPacks } from "./stored.ts";
import type { ReadAccess } from "./stored.ts";

/**
 * The offset index lists only some entries. An entry that it does not list starts at most this many bytes after the
 * previous listed entry. The bound is the index interval plus room for one frame of consecutive emptied entries, even
 * if that frame does not compress.
 */
const NEAR_BYTES = baseLimits.indexIntervalBytes + logLimits.emptiedRunBytesWanted + 1024;

/** Returns a byte range of the pack's `log` section that contains the entries from `fromIndex` to `toIndex`. */
export function framesOf(
  offsets: OffsetIndex,
  row: Row,
  fromIndex: number,
  toIndex: number,
): ByteRange {
  const later = firstIndexWhere(offsets.rows, (at) => (offsets.row(at)?.index ?? 0) > toIndex);
  // The offset index lists only some entries. Ending the range at the next listed entry could download a very large
  // entry that is not needed. If entry `toIndex + 1` is not listed, there is a tighter bound: that entry starts at most
  // `NEAR_BYTES` after the previous listed entry.
  const isNextNear = toIndex + 1 < (offsets.row(later)?.index ?? row.after.index);
  const nearEnd = (offsets.row(later - 1)?.position ?? 0) + NEAR_BYTES;
  return {
    from: offsets.rowForIndex(fromIndex)?.position ?? 0,
    to: Math.min(
      offsets.row(later)?.position ?? row.sectionBytes.log,
      isNextNear ? nearEnd : Infinity,
    ),
  };
}

interface Opened {
  readonly offsets: OffsetIndex;
  readonly parts: PartsFile;
  readonly file: Parameters<PartsFile["aborted"]>[0];
}

/**
 * Presents a pack to the merge code as if it were a segment. The first use of its indexes downloads them all with one
 * request. Any corruption is reported as `DATA_LOSS`.
 */
export class PackSegment implements Indexed {
  readonly start: Cursor;
  readonly end: Cursor;
  readonly sizeBytes: number;
  readonly #access: ReadAccess;
  readonly #row: Row;
  #opened: Opened | undefined;

  constructor(access: ReadAccess, row: Row) {
    this.#access = withSortedPacks(access);
    this.#row = row;
    this.start = row.before;
    this.end = row.after;
    this.sizeBytes = row.sectionBytes.log;
  }

  /** Objects never change, so a read needs no lock. */
  reading<T>(read: () => Promise<T>): Promise<T> {
    return read();
  }

  async indexes(): Promise<Opened> {
    if (this.#opened !== undefined) return this.#opened;
    const { index, parts: bytes } = await readIndexes(this.#access, this.#row);
    const read = (into: Uint8Array, position: number): Promise<number> => {
      const part = bytes.subarray(position, position + into.length);
      into.set(part);
      return Promise.resolve(part.length);
    };
    const file = { size: () => Promise.resolve(bytes.length), read };
    const offsets = OffsetIndex.decode(index, this.start.term, this.sizeBytes) ?? this.#invalid();
    const parts = (await PartsFile.open(file, this.sizeBytes)) ?? this.#invalid();
    return (this.#opened = { offsets, parts, file });
  }

  async partRows(id: PartitionId, offset: number, count: number): ReturnType<Indexed["partRows"]> {
    const { parts, file } = await this.indexes();
    return (await parts.rowsFrom(file, id, offset, count)) ?? this.#invalid();
  }

  async abortedRanges(): ReturnType<Indexed["abortedRanges"]> {
    const { parts, file } = await this.indexes();
    return (await parts.aborted(file)) ?? this.#invalid();
  }

  /**
   * Reads about `maxBytes` of entries, starting at `fromIndex`, with one request. The byte range is rounded up to the
   * next entry listed in the offset index.
   */
  async entries(
    fromIndex: number,
    { maxBytes, toIndex = Infinity }: ReadEntriesOptions,
  ): Promise<Entry[]> {
    const row = this.#row;
    const { offsets } = await this.indexes();
    const endPosition = (offsets.rowForIndex(fromIndex)?.position ?? 0) + maxBytes;
    const later = firstIndexWhere(
      offsets.rows,
      (at) => (offsets.row(at)?.position ?? 0) > endPosition,
    );
    const range = {
      fromIndex,
      toIndex: Math.min(toIndex, (offsets.row(later) ?? row.after).index - 1),
    };
    const byteRange = framesOf(offsets, row, fromIndex, range.toIndex);
    const steps: (readonly Entry[])[] = [];
    for await (const step of entriesAt(this.#access, row, byteRange, range)) steps.push(step);
    return steps.flat();
  }

  #invalid(): never {
    throw damagedObject(this.#access.store, keyOf(this.#row), "its index is invalid");
  }
}
