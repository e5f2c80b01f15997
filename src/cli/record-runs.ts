import { BatchBuilder, stampBatch } from "../base/index.ts";
import { openBatch } from "../compression/index.ts";
import { oversizedBatch, toAppend } from "./copied-record.ts";

/**
 * The records of a batch from an offset on, as batches with consecutive offsets. Compaction leaves gaps within
 * batches, and an append cannot have those.
 */
export async function splitAtGaps(batch: Uint8Array, from: number): Promise<Uint8Array[]> {
  const runs: Uint8Array[] = [];
  const builder = new BatchBuilder();
  let next = from;
  const finish = (): void => {
    if (builder.count > 0) runs.push(builder.finish({ baseOffset: next - builder.count }));
  };
  const nowMs = Date.now();
  const cursor = await openBatch(batch);
  cursor.skipTo(from);
  while (cursor.next()) {
    const { offset } = cursor;
    const record = toAppend(cursor.record());
    const oversized = oversizedBatch(record, `the record at offset ${offset}`);
    if (offset > next || oversized !== undefined) finish();
    if (oversized !== undefined) {
      stampBatch(oversized, offset, -1);
      runs.push(oversized);
    } else if (!builder.addChecked(record, nowMs)) {
      finish();
      builder.addChecked(record, nowMs);
    }
    next = offset + 1;
  }
  finish();
  return runs;
}
