/** Compaction and erasure in the model of the log. Removed records keep their offsets, and have no key. */
import {
  batchBaseOffset,
  decodeBatch,
  encodeBatch,
  sourceIdOfDelayed,
  stampBatch,
} from "../../src/base/index.ts";
import type { DecodedRecord } from "../../src/base/index.ts";
import { batchAt, type Partition } from "../consumers/log.ts";

const NEAR_BATCHES = 4;

export function recordsOf({ batches }: Partition): DecodedRecord[] {
  return batches.flatMap((batch) => decodeBatch(batch)).filter(({ key }) => key !== null);
}

/** Tombstones go at once, which is the worst case for a scan. */
export function compact(partition: Partition): void {
  const last = new Map(recordsOf(partition).map(({ key, offset }) => [String(key), offset]));
  remove(partition, ({ key, value, offset }) => value === null || last.get(String(key)) !== offset);
}

/** Whether a scan at this offset has seen a record that was cancelled before its time, and not its tombstone. */
export function splitsCancellation(partition: Partition, offset: number): boolean {
  if (sourceIdOfDelayed(partition.topic) === undefined) return false;
  const at = batchAt(partition, offset);
  const recordsIn = (from: number, to: number): DecodedRecord[] =>
    partition.batches.slice(Math.max(0, from), to).flatMap((batch) => decodeBatch(batch));
  const seen = recordsIn(at - NEAR_BATCHES, at);
  return recordsIn(at, at + NEAR_BATCHES).some(
    ({ key, value, timestampMs }) =>
      key !== null &&
      value === null &&
      seen.some((each) => each.timestampMs > timestampMs && String(each.key) === String(key)),
  );
}

export function erase(partition: Partition, offset: number): void {
  (partition.erased ??= new Set()).add(offset);
  remove(partition, (record) => record.offset === offset);
}

function remove(partition: Partition, isRemoved: (record: DecodedRecord) => boolean): void {
  for (const [at, batch] of partition.batches.entries()) {
    const records = decodeBatch(batch);
    if (!records.some((each) => each.key !== null && isRemoved(each))) continue;
    const left = encodeBatch(
      records.map((each) => (isRemoved(each) ? { value: null } : each)),
      { nowMs: 1 },
    );
    stampBatch(left, batchBaseOffset(batch), 1);
    partition.batches[at] = left;
  }
  partition.erasures += 1;
}
