/**
 * The `.newest` file of a cold segment divides each partition's offsets into ranges (*spans*), and stores the largest
 * record timestamp of each. A search by timestamp then downloads only the spans that can contain a match. The file is a
 * cache: without it, the search reads the records.
 */
import { crc32 } from "node:zlib";
import {
  ENTRY_TYPE,
  getU32,
  getU64,
  isCompressed,
  isEmptiedBatch,
  isMarkerBatch,
  ProglogError,
  putU32,
  putU64,
} from "#base";
import type { ColdSpan, Entry } from "#base";
import { cursorIn, inflateSmallBatch } from "#storage/compression";
import { isDiskError } from "../disk/disk-errors.ts";
import type { Disk } from "../disk/disk.ts";
import { indexAfter } from "../format/skip-entry.ts";
import { DEFAULT_PARTITION, offsetsOf, type PartitionId, partsIn } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Reader } from "../read/reader.ts";
import { readReplaceable } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";
import { PartitionMap } from "../topics/partition-map.ts";

const ROW_BYTES = 36;
/** Stored if the largest timestamp of an offset range is unknown, so that a search never skips that range. */
const UNKNOWN = Number.MAX_SAFE_INTEGER;

type Row = PartitionId & Record<keyof ColdSpan | "bytes", number>;

/**
 * Reads a local segment and writes its `.newest` file. No file is written if a batch is unreadable or the disk is full.
 *
 * If `inflates` is true, compressed batches are decompressed to read their timestamps. If it is false, the file stores
 * `UNKNOWN` as the largest timestamp of each offset range that contains a compressed batch.
 */
export async function writeNewest(
  reader: Reader,
  segment: Segment,
  inflates: boolean,
): Promise<void> {
  try {
    const rows = await rowsOf(reader, segment, inflates);
    const bytes = new Uint8Array(rows.length * ROW_BYTES + 4);
    for (const [at, { topicId, partition, from, to, newestMs }] of rows.entries()) {
      putU64(bytes, at * ROW_BYTES, topicId);
      putU32(bytes, at * ROW_BYTES + 8, partition);
      [from, to, newestMs].forEach((each, i) => putU64(bytes, at * ROW_BYTES + 12 + 8 * i, each));
    }
    putU32(bytes, bytes.length - 4, crc32(bytes.subarray(0, -4)));
    await segment.writeCache("newest", (file) => file.write(bytes, 0));
  } catch (error) {
    if (!(error instanceof ProglogError) && !isDiskError(error)) throw error;
  }
}

async function rowsOf(reader: Reader, { start, end }: Segment, inflates: boolean): Promise<Row[]> {
  const rows: Row[] = [];
  const last = new PartitionMap<Row>();
  const options = { maxBytes: limits.copyStepBytes, toIndex: end.index - 1 };
  for (let index = start.index; index < end.index;) {
    const entries = await reader.entries(index, options);
    index = entries.length > 0 ? indexAfter(entries.at(-1) as Entry) : Infinity;
    for (const part of entries.flatMap(batchesOf)) {
      const { topicId, partition, batch } = part;
      if (isEmptiedBatch(batch)) continue;
      const { from, to } = offsetsOf(batch);
      let row = last.get(part);
      if (row?.to !== from || row.bytes >= limits.fetchBytesMax) {
        rows.push((row = { topicId, partition, from, to, newestMs: 0, bytes: 0 }));
        last.set(part, row);
      }
      row.to = to;
      row.bytes += batch.length;
      const small = inflates && isCompressed(batch) ? await inflateSmallBatch(batch) : undefined;
      row.newestMs = Math.max(row.newestMs, newestIn(batch, small?.records));
    }
  }
  return rows;
}

function batchesOf(entry: Entry): readonly (PartitionId & { readonly batch: Uint8Array })[] {
  if (entry.type !== ENTRY_TYPE.records) return partsIn(entry);
  return [{ ...DEFAULT_PARTITION, batch: entry.payload }];
}

/**
 * Returns the largest record timestamp in a batch. It reads every record, because the producer may have put a wrong
 * maximum into the batch header.
 */
function newestIn(batch: Uint8Array, records: Uint8Array | undefined): number {
  if (isMarkerBatch(batch)) return 0;
  if (isCompressed(batch) && records === undefined) return UNKNOWN;
  let newestMs = 0;
  for (const cursor = cursorIn(batch, records); cursor.next();) {
    newestMs = Math.max(newestMs, cursor.timestampMs);
  }
  return Math.min(newestMs, UNKNOWN);
}

/**
 * Whether the segment's `.newest` file exists but is corrupt. A missing file is normal on a server that initialised its
 * log from the archive.
 */
export async function hasDamagedNewest(disk: Disk, segment: Segment): Promise<boolean> {
  const bytes = await readReplaceable(disk, segment.path("newest"));
  return bytes !== undefined && !isIntact(bytes);
}

function isIntact(bytes: Uint8Array): boolean {
  const end = bytes.length - 4;
  return end % ROW_BYTES === 0 && getU32(bytes, end) === crc32(bytes.subarray(0, end));
}

/**
 * Reads a partition's offset spans and their largest timestamps, in offset order. Returns an empty list if the file is
 * missing or damaged.
 */
export async function readNewest(
  disk: Disk,
  segment: Segment,
  id?: PartitionId,
): Promise<ColdSpan[]> {
  const bytes = await readReplaceable(disk, segment.path("newest"));
  if (bytes === undefined || !isIntact(bytes)) return [];
  const spans: ColdSpan[] = [];
  for (let at = 0; at < bytes.length - 4; at += ROW_BYTES) {
    if (getU64(bytes, at) !== id?.topicId || getU32(bytes, at + 8) !== id.partition) continue;
    const from = getU64(bytes, at + 12);
    const to = getU64(bytes, at + 20);
    const ms = getU64(bytes, at + 28);
    spans.push({ from, to, newestMs: ms < UNKNOWN ? ms : Infinity });
  }
  return spans;
}
