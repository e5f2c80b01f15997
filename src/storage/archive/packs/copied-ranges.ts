import { crc32 } from "node:zlib";
import { getU32, getU64, putU32, putU64 } from "#base";
import type { OffsetRange, PartitionId } from "#storage/log";

interface CopiedRange extends PartitionId, OffsetRange {}

const ROW_BYTES = 28;
const CHECKSUM_BYTES = 4;

/**
 * The `copies` section of a pack: for each compacted partition, the offset range of the records that compaction copied
 * into the pack. Every compaction round rewrites surviving records, so a record's offset does not reveal which packs
 * hold it. With this section, an erasure needs only one small request per pack.
 */
export class CopiedRanges {
  readonly #byOrigin = new Map<string, CopiedRange>();

  add(origin: PartitionId, range: OffsetRange): void {
    const { topicId, partition } = origin;
    const key = keyOf(origin);
    const known = this.#byOrigin.get(key) ?? range;
    const from = Math.min(known.from, range.from);
    const to = Math.max(known.to, range.to);
    this.#byOrigin.set(key, { topicId, partition, from, to });
  }

  overlaps(origin: PartitionId, { from, to }: OffsetRange): boolean {
    const known = this.#byOrigin.get(keyOf(origin));
    return known !== undefined && known.from < to && from < known.to;
  }

  /**
   * Encodes each range as: topic id u64 · partition u32 · first offset u64 · exclusive end offset u64. A u32 CRC-32 of
   * all ranges follows. Returns an empty array if there are no ranges.
   */
  encode(): Uint8Array {
    const end = this.#byOrigin.size * ROW_BYTES;
    if (end === 0) return new Uint8Array(0);
    const bytes = new Uint8Array(end + CHECKSUM_BYTES);
    let at = 0;
    for (const { topicId, partition, from, to } of this.#byOrigin.values()) {
      putU64(bytes, at, topicId);
      putU32(bytes, at + 8, partition);
      putU64(bytes, at + 12, from);
      putU64(bytes, at + 20, to);
      at += ROW_BYTES;
    }
    putU32(bytes, end, crc32(bytes.subarray(0, end)));
    return bytes;
  }

  /** Decodes a non-empty section. Undefined if it is damaged. */
  static decode(bytes: Uint8Array): CopiedRanges | undefined {
    const end = bytes.length - CHECKSUM_BYTES;
    if (end % ROW_BYTES !== 0 || getU32(bytes, end) !== crc32(bytes.subarray(0, end))) {
      return undefined;
    }
    const ranges = new CopiedRanges();
    for (let at = 0; at < end; at += ROW_BYTES) {
      const origin = { topicId: getU64(bytes, at), partition: getU32(bytes, at + 8) };
      ranges.add(origin, { from: getU64(bytes, at + 12), to: getU64(bytes, at + 20) });
    }
    return ranges;
  }
}

function keyOf({ topicId, partition }: PartitionId): string {
  return `${topicId}/${partition}`;
}
