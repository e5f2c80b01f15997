import { FieldReader, FieldWriter, type ProglogError, unsupportedFormat } from "#base";
import { readTombstones, writeTombstones } from "../format/compaction-entry.ts";
import type { Tombstones } from "../format/compaction-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { readPartition, writePartition } from "../format/transaction-entry.ts";

/** The extra fields that the topic table stores for a compacted copy, beyond those of an ordinary partition. */
export interface CopyState {
  /** True once readers have switched to this copy. False while compaction is still writing it. */
  readonly isCurrent: boolean;
  /** The copy's lowest offset when compaction created it. Later removals do not change this value. */
  readonly firstOffset: number;
  /** The number of records appended to the copy, and the end offset of its last non-empty batch. */
  readonly records: number;
  readonly recordsEnd: number;
  /**
   * When readers switched to this copy, in ms since 1970, and how many records and bytes its compaction removed. All
   * three are 0 while the copy is being written.
   */
  readonly switchedAt: number;
  readonly removedRecords: number;
  readonly removedBytes: number;
  readonly tombstones: Tombstones | undefined;
}

export function newCopyState(firstOffset: number): CopyState {
  return {
    isCurrent: false,
    firstOffset,
    records: 0,
    recordsEnd: firstOffset,
    switchedAt: 0,
    removedRecords: 0,
    removedBytes: 0,
    tombstones: undefined,
  };
}

const COPY_STATE_BYTES = 80;

/** Encodes a compacted copy's state (see `docs/internals/format.md`). `origin` is the partition that was compacted. */
export function encodeCopyState(origin: PartitionId, state: CopyState): Uint8Array {
  const writer = new FieldWriter(COPY_STATE_BYTES);
  writePartition(writer, origin);
  writer.u32(state.isCurrent ? 1 : 0);
  writer.u64(state.firstOffset);
  writer.u64(state.records);
  writer.u64(state.recordsEnd);
  writer.u64(state.switchedAt);
  writer.u64(state.removedRecords);
  writer.u64(state.removedBytes);
  writeTombstones(writer, state.tombstones);
  return writer.finish();
}

/** Decodes the output of `encodeCopyState`. Throws `UNSUPPORTED_FORMAT` if the bytes are malformed. */
export function decodeCopyState(bytes: Uint8Array): {
  readonly origin: PartitionId;
  readonly state: CopyState;
} {
  const reader = new FieldReader(bytes, malformed);
  const origin = readPartition(reader);
  const state = {
    isCurrent: reader.u32() === 1,
    firstOffset: reader.u64(),
    records: reader.u64(),
    recordsEnd: reader.u64(),
    switchedAt: reader.u64(),
    removedRecords: reader.u64(),
    removedBytes: reader.u64(),
    tombstones: readTombstones(reader),
  };
  reader.end();
  return { origin, state };
}

function malformed(why: string): ProglogError {
  return unsupportedFormat(`the metadata for a compacted partition ${why}`);
}
