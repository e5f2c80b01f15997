import {
  BATCH_OVERHEAD_BYTES,
  batchCodec,
  batchEndOffset,
  DEFAULT_TOPIC,
  hasErasedRecords,
  offsetOutOfRange,
  ProglogError,
  replaceRecords,
} from "../../base/index.ts";
import type { TopicPartition } from "../../base/index.ts";
import type { Position } from "../../client/index.ts";
import { openBatch } from "../../compression/index.ts";
import { durableRecords } from "../../embedded/index.ts";
import type { DurableRecords } from "../../embedded/index.ts";
import type { Log } from "../../log/index.ts";
import { EXIT } from "../exit-codes.ts";
import { writeRecord } from "../output/record-output.ts";
import type { Context } from "../run.ts";
import { openOffline, READ_BYTES, skipDamage } from "./data-directory.ts";
import { findTopicGaps } from "./log-entries.ts";

export interface ExportOptions extends TopicPartition {
  readonly from?: Position;
  readonly format: "ndjson" | "batches";
}

/** Writes all readable records of a topic. Reports damage and unreadable batches on standard error, and continues after them. */
export async function exportLog(
  context: Context,
  directory: string,
  options: ExportOptions,
): Promise<number> {
  const { out, signal } = context;
  await using data = await openOffline(context, directory, "read");
  const { log } = data;
  const records = durableRecords(log, options);
  const { lowestOffset, highWatermark: limitOffset } = records;
  const from = await offsetOf(records, options.from ?? "start");
  if (from > limitOffset) {
    throw offsetOutOfRange(from, { lowestOffset, highWatermark: limitOffset });
  }
  let exitCode: number = EXIT.done;
  let offset = from;
  while (offset < limitOffset) {
    signal.throwIfAborted();
    try {
      for (const batch of await records.readBatches(offset, {
        maxBytes: READ_BYTES,
        limitOffset,
      })) {
        if (options.format === "batches") out.write(toExport(batch));
        else await writeRecords(context, batch, from);
        offset = batchEndOffset(batch);
      }
    } catch (caught) {
      const error = await withEnd(caught, log, { ...options, offset }, signal);
      offset = skipDamage(error, "to_offset", context);
      exitCode = EXIT.failed;
    }
    if (out.isFull) await out.flush();
  }
  return exitCode;
}

/** Logs do not accept batches with the mark of erased records. */
function toExport(batch: Uint8Array): Uint8Array {
  if (!hasErasedRecords(batch)) return batch;
  return replaceRecords(batch, batch.subarray(BATCH_OVERHEAD_BYTES), batchCodec(batch));
}

async function writeRecords({ out }: Context, batch: Uint8Array, from: number): Promise<void> {
  const cursor = await openBatch(batch);
  cursor.skipTo(from);
  while (cursor.next()) {
    const written = writeRecord(out, cursor, "\n");
    if (written !== undefined) await written;
  }
}

/** Errors of topics do not have the end of the damage, because it is known only after a scan of the log. */
async function withEnd(
  caught: unknown,
  log: Log,
  { topic, partition, offset }: TopicPartition & { readonly offset: number },
  signal: AbortSignal,
): Promise<unknown> {
  const error = ProglogError.from(caught);
  if (topic === DEFAULT_TOPIC || error.code !== "DATA_LOSS") return caught;
  const gap = (await findTopicGaps(log, signal))
    .filter((each) => each.topic === topic && each.partition === partition)
    .find(({ fromOffset, toOffset }) => fromOffset <= offset && offset < toOffset);
  if (gap === undefined) return caught;
  const message = `offsets ${offset} to ${gap.toOffset - 1} of the topic ${topic} are damaged`;
  const details = { from_offset: String(offset), to_offset: String(gap.toOffset) };
  return new ProglogError("DATA_LOSS", message, { details });
}

async function offsetOf(records: DurableRecords, from: Position): Promise<number> {
  if (from === "start") return records.lowestOffset;
  if (from === "end") return records.highWatermark;
  if (typeof from === "number") return from;
  return (await records.offsetAtTime(from.getTime())) ?? records.highWatermark;
}
