import { VarintReader } from "#base";
import type { FoundRecord, RecordCursor, RecordHeader } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { PartitionReader } from "../topics.ts";

/** The maximum overhead of a record and of a header in a response, besides their content. */
const RECORD_OVERHEAD_BYTES = 64;
const HEADER_OVERHEAD_BYTES = 16;

/** A record for a response, with its size in that response. */
export interface SizedRecord {
  readonly record: FoundRecord;
  readonly bytes: number;
}

/**
 * Copies the record at the cursor, so that its batch can be freed. A record larger than `bytesMax` is truncated: the
 * key and the headers may each use a quarter of `bytesMax`, and the value may use the remaining bytes.
 */
export function copyRecord(
  cursor: RecordCursor,
  log: PartitionReader,
  term: number,
  bytesMax: number,
): SizedRecord {
  const { bytes, offset, timestampMs, keyStart, keyEnd, valueStart, valueEnd } = cursor;
  const keyAndValueBytes = keyEnd - keyStart + (valueEnd - valueStart);
  let all = copyHeaders(cursor, bytesMax - keyAndValueBytes);
  const isCut = keyAndValueBytes > bytesMax || all.headers.length < cursor.headerCount;
  const quarter = Math.floor(bytesMax / 4);
  if (isCut) all = copyHeaders(cursor, quarter);
  const key = copyStart(bytes, keyStart, keyEnd, isCut ? quarter : bytesMax);
  const usedBytes = all.bytes + (key?.length ?? 0);
  const value = copyStart(bytes, valueStart, valueEnd, bytesMax - usedBytes);
  const { headers } = all;
  const sizeBytes =
    log.storedBytesOf?.(bytes, offset) ??
    (headers.length === cursor.headerCount ? keyAndValueBytes + all.bytes : cursor.contentBytes);
  const isErased = sizeBytes === 0 && log.isErased(offset);
  const { partition } = log;
  const overheadBytes = RECORD_OVERHEAD_BYTES + headers.length * HEADER_OVERHEAD_BYTES;
  return {
    record: {
      partition,
      offset,
      term,
      timestampMs,
      key,
      value,
      headers,
      sizeBytes,
      isCut,
      isErased,
    },
    bytes: overheadBytes + usedBytes + (value?.length ?? 0),
  };
}

/**
 * Copies the leading headers that fit completely. The remaining headers are not visited, because a record can have a
 * million.
 */
function copyHeaders(
  { bytes, headersStart, headerCount }: RecordCursor,
  bytesMax: number,
): { readonly headers: RecordHeader[]; readonly bytes: number } {
  const headers: RecordHeader[] = [];
  const reader = new VarintReader(bytes, headersStart, bytes.length);
  let total = 0;
  while (headers.length < Math.min(headerCount, baseLimits.recordHeadersMax)) {
    const keyLength = reader.read();
    if (total + keyLength > bytesMax) break;
    const key = Buffer.from(bytes.buffer, bytes.byteOffset + reader.at, keyLength).toString();
    reader.at += keyLength;
    const valueLength = reader.read();
    const valueEnd = reader.at + Math.max(0, valueLength);
    // Measure the decoded name, because replacement characters make invalid UTF-8 longer.
    const size = Buffer.byteLength(key) + valueEnd - reader.at;
    if (total + size > bytesMax) break;
    headers.push({
      key,
      value: copyStart(bytes, valueLength < 0 ? -1 : reader.at, valueEnd, size),
    });
    reader.at = valueEnd;
    total += size;
  }
  return { headers, bytes: total };
}

/** Copies a prefix of up to `bytesMax`. It never splits a UTF-8 character, so that valid text stays valid. */
function copyStart(
  bytes: Uint8Array,
  start: number,
  end: number,
  bytesMax: number,
): Uint8Array | null {
  if (start < 0) return null;
  let cut = Math.min(end, start + bytesMax);
  const lowest = Math.max(start, cut - 3);
  while (cut < end && cut > lowest && ((bytes[cut] as number) & 0xc0) === 0x80) cut -= 1;
  return Buffer.from(bytes.subarray(start, cut));
}
