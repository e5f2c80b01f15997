import { deflateRawSync, inflateRawSync } from "node:zlib";
import {
  emptyBatch,
  ENTRY_TYPE,
  getU32,
  getU64,
  isEmptiedBatch,
  type ProglogError,
  putU32,
  putU64,
  unsupportedFormat,
} from "#base";
import type { Entry, EntryType } from "#base";
import * as limits from "../limits.ts";
import { withPayload } from "./entry.ts";
import { DEFAULT_PARTITION, offsetsOf, partsIn, payloadWithParts } from "./topic-entry.ts";
import type { PartitionId } from "./topic-entry.ts";

/**
 * Tests whether all records of a partition below `endOffset` are permanently removed. Returns "compacted" if compaction
 * removed them. Some may then survive in the compacted copy, so a replica that receives the emptied batch must not
 * treat its offsets as deleted.
 */
export type IsRemoved = (
  id: PartitionId & { readonly origin?: PartitionId | undefined },
  endOffset: number,
  /** The first offset of the batch that ends at `endOffset`, if known. */
  baseOffset?: number,
) => boolean | "compacted";

/**
 * Returns the entry without its removed records, or the same object if it has none. The entry keeps all its fields, and
 * each batch keeps its offsets and its producer stamp. State that is computed from entries is therefore the same
 * whether or not a replica has the records.
 */
export function withoutRemoved(entry: Entry, isRemoved: IsRemoved): Entry {
  const { type, payload, baseOffset, recordCount } = entry;
  if (type === ENTRY_TYPE.records) {
    const goes =
      !isEmptiedBatch(payload) &&
      isRemoved(DEFAULT_PARTITION, baseOffset + recordCount, baseOffset);
    return goes === false ? entry : withPayload(entry, emptyBatch(payload));
  }
  const parts = partsIn(entry);
  const left = parts.map((part) => {
    const { from, to } = offsetsOf(part.batch);
    const goes = !isEmptiedBatch(part.batch) && isRemoved(part, to, from);
    if (goes === false) return part;
    const { topicId, partition, formerBytes } = part;
    const batch = emptyBatch(part.batch, formerBytes, goes === "compacted");
    return { topicId, partition, batch, formerBytes };
  });
  const isSame = left.every((part, i) => part === parts[i]);
  return isSame ? entry : withPayload(entry, payloadWithParts(entry, left));
}

/**
 * Whether `packRun` can store an entry as part of a run of emptied entries. That is the case if the entry had records
 * and all of them are removed. Transaction entries without batches often lie between emptied entries, so they also
 * qualify, but only if a run has already begun (`isInRun`).
 */
export function isForRun(entry: Entry, isInRun: boolean): boolean {
  if (entry.type === ENTRY_TYPE.records) return isEmptiedBatch(entry.payload);
  const parts = partsIn(entry);
  if (parts.length === 0) return isInRun && entry.type === ENTRY_TYPE.transaction;
  return parts.every(({ batch }) => isEmptiedBatch(batch));
}

/**
 * The size of each entry's header in a packed run: payload length u32 · append time u64 · record count u32 · type u8.
 */
const HEAD_BYTES = 17;

/** The uncompressed size of an entry within a packed run of emptied entries (see `packRun`). */
export function runBytes(entry: Entry): number {
  return HEAD_BYTES + entry.payload.length;
}

/**
 * Packs consecutive emptied entries of one term into a single entry, which replaces them in the segment's file. The
 * entries are very similar, so they are delta-encoded and then compressed, which leaves a few bytes per entry.
 */
export function packRun(run: readonly Entry[]): Entry {
  const rows = new Uint8Array(run.reduce((sum, entry) => sum + runBytes(entry), 0));
  let end = 0;
  for (const { payload, appendedAt, recordCount, type } of run) {
    putU32(rows, end, payload.length);
    putU64(rows, end + 4, appendedAt);
    putU32(rows, end + 12, recordCount);
    rows[end + 16] = type;
    rows.set(payload, end + HEAD_BYTES);
    end += HEAD_BYTES + payload.length;
  }
  // Iterate backwards, so that the previous row is not delta-encoded yet.
  for (let i = run.length - 1; i > 0; i--) {
    const bytes = runBytes(run[i] as Entry);
    const bytesBefore = runBytes(run[i - 1] as Entry);
    const at = end - bytes;
    const before = at - bytesBefore;
    for (let j = Math.min(bytes, bytesBefore) - 1; j >= 0; j--) {
      rows[at + j] = (rows[at + j] as number) - (rows[before + j] as number);
    }
    end = at;
  }
  const { index, term, baseOffset, appendedAt } = run[0] as Entry;
  const type = ENTRY_TYPE.emptied;
  const payload = deflateRawSync(rows);
  return { index, term, baseOffset, appendedAt, type, recordCount: run.length, payload };
}

/** Restores the entries that `packRun` packed into one. Throws `UNSUPPORTED_FORMAT` if `packed` is malformed. */
export function unpackRun(packed: Omit<Entry, "type">): Entry[] {
  const { term, recordCount: count } = packed;
  const rows = inflated(packed.payload);
  const entries: Entry[] = [];
  let { index, baseOffset } = packed;
  let before = 0;
  let bytesBefore = 0;
  let at = 0;
  const restore = (from: number, to: number): void => {
    for (let j = from; j < Math.min(to, bytesBefore); j++) {
      rows[at + j] = (rows[at + j] as number) + (rows[before + j] as number);
    }
  };
  for (let left = count; left > 0; left--) {
    if (at + HEAD_BYTES > rows.length) throw malformed();
    restore(0, HEAD_BYTES);
    const bytes = HEAD_BYTES + getU32(rows, at);
    if (at + bytes > rows.length) throw malformed();
    restore(HEAD_BYTES, bytes);
    const recordCount = getU32(rows, at + 12);
    entries.push({
      index,
      term,
      type: rows[at + 16] as EntryType,
      baseOffset,
      appendedAt: getU64(rows, at + 4),
      recordCount,
      payload: rows.subarray(at + HEAD_BYTES, at + bytes),
    });
    index += 1;
    baseOffset += recordCount;
    before = at;
    bytesBefore = bytes;
    at += bytes;
  }
  if (at !== rows.length || entries.length === 0) throw malformed();
  return entries;
}

function inflated(payload: Uint8Array): Uint8Array {
  try {
    return inflateRawSync(payload, { maxOutputLength: 2 * limits.emptiedRunBytesMax });
  } catch {
    throw malformed();
  }
}

function malformed(): ProglogError {
  return unsupportedFormat("a block of placeholder entries for removed records is malformed");
}
