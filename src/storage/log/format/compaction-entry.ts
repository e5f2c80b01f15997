/**
 * The payload of an entry of type `compaction`. Each time a partition is compacted (a *round*), its surviving records
 * are appended to a new hidden partition, the *compacted copy*. A single `switch` entry then makes all replicas serve
 * those records from that copy.
 */
import { FieldReader, FieldWriter, type ProglogError, unsupportedFormat } from "#base";
import type { PartitionId } from "./topic-entry.ts";

/**
 * Records the age of a compacted partition's tombstones. Those below `offset` have been in a compacted copy since the
 * time `sinceMs` (Unix time in milliseconds).
 */
export interface Tombstones {
  readonly offset: number;
  readonly sinceMs: number;
}

/**
 * Starts a compaction round by creating an empty compacted copy, whose id is the index of this entry. Deletes any other
 * copy that is still unfinished.
 */
export interface CompactionBegin extends PartitionId {
  readonly kind: "begin";
  /** The offset at which the compacted copy begins. It is the lowest offset of the partition being compacted. */
  readonly offset: number;
}

/**
 * Completes a compaction round: reads switch to the new compacted copy. The previous copy is removed, as are the
 * original records below `offset`.
 */
export interface CompactionSwitch extends PartitionId {
  readonly kind: "switch";
  readonly copyId: number;
  /** The end offset of the compacted copy. Reads below this offset are served from the copy. */
  readonly offset: number;
  /** The approximate size of all batches ever appended below `offset`, not counting those in compacted copies. */
  readonly removedBytes: number;
  /** The number of records that this compaction round has removed. */
  readonly removedRecords: number;
  readonly tombstones: Tombstones | undefined;
}

/** Cancels a compaction round, and deletes its unfinished compacted copy. */
export interface CompactionCancel extends PartitionId {
  readonly kind: "cancel";
  readonly copyId: number;
}

/** In every step, `topicId` and `partition` identify the partition being compacted, not its compacted copy. */
export type CompactionStep = CompactionBegin | CompactionSwitch | CompactionCancel;

const KINDS = ["begin", "switch", "cancel"] as const;
const STEP_BYTES = 64;

/**
 * kind u32 · partition u32 · topic id u64 · copy id u64 · offset u64 · removed bytes u64 · removed
 * records u64 · tombstones. Fields that a kind does not have are 0.
 */
export function encodeCompaction(step: CompactionStep): Uint8Array {
  const switched = step.kind === "switch" ? step : undefined;
  const writer = new FieldWriter(STEP_BYTES);
  writer.u32(KINDS.indexOf(step.kind));
  writer.u32(step.partition);
  writer.u64(step.topicId);
  writer.u64(step.kind === "begin" ? 0 : step.copyId);
  writer.u64(step.kind === "cancel" ? 0 : step.offset);
  writer.u64(switched?.removedBytes ?? 0);
  writer.u64(switched?.removedRecords ?? 0);
  writeTombstones(writer, switched?.tombstones);
  return writer.finish();
}

/** Throws `UNSUPPORTED_FORMAT` if the payload is malformed, or if this version does not know its step kind. */
export function decodeCompaction(payload: Uint8Array): CompactionStep {
  const reader = new FieldReader(payload, malformed);
  const kind = KINDS[reader.u32()];
  if (kind === undefined) throw malformed("is of an unknown type");
  const partition = reader.u32();
  const topicId = reader.u64();
  const copyId = reader.u64();
  const offset = reader.u64();
  const removedBytes = reader.u64();
  const removedRecords = reader.u64();
  const tombstones = readTombstones(reader);
  reader.end();
  if (kind === "begin") return { kind, topicId, partition, offset };
  if (kind === "cancel") return { kind, topicId, partition, copyId };
  return { kind, topicId, partition, copyId, offset, removedBytes, removedRecords, tombstones };
}

/** Writes `tombstones` as: offset u64 · time u64. An offset of 0 means that there are no tombstones. */
export function writeTombstones(writer: FieldWriter, tombstones: Tombstones | undefined): void {
  writer.u64(tombstones?.offset ?? 0);
  writer.u64(tombstones?.sinceMs ?? 0);
}

export function readTombstones(reader: FieldReader): Tombstones | undefined {
  const offset = reader.u64();
  const sinceMs = reader.u64();
  return offset === 0 ? undefined : { offset, sinceMs };
}

function malformed(why: string): ProglogError {
  return unsupportedFormat(`a compaction entry ${why}`);
}
