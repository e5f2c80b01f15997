/**
 * Finds the offset at which mirroring of a partition resumes. No checkpoint is stored: the offset is derived from the
 * end of the target partition.
 */
import { isDeepStrictEqual } from "node:util";
import {
  BATCH_ATTRIBUTES,
  compactedEndOf,
  DEFAULT_TOPIC,
  MAY_BE_INCOMPLETE,
  ProglogError,
  readBatchHeader,
} from "#base";
import type { TopicInfo } from "#base";
import type { Client, LogRecord, RecordInput, RecordsOptions, Topic } from "#clients/node";
import { toAppend } from "../copied-record.ts";
import { isBlank } from "../erased-records.ts";
import { notice } from "../output/notice.ts";
import { offsetsInWords } from "../output/words.ts";
import type { PlaceholderEraser } from "../placeholder-eraser.ts";
import type { Context } from "../run.ts";
import { endOf, findTopic } from "../topic-shape.ts";

/** A partition and its mirror. */
export interface PartitionPair {
  readonly source: Topic;
  readonly target: Topic;
  /** Whether compaction may have removed records from the source or target partition, as selected by `side`. */
  readonly isCompacted: (side: "source" | "target", signal: AbortSignal) => Promise<boolean>;
  /** Fetches the target's maximum record size. If omitted, the default limit for topics applies. */
  readonly recordLimit?: (signal: AbortSignal) => Promise<number>;
  /** Erases records in the target. Only for `default`: in other topics, erased records become gaps. */
  readonly erase?: PlaceholderEraser | undefined;
  /** The offset in the source that is offset 0 of the target. */
  readonly shift: number;
  /** Formats the `--shift` argument that would give this partition the given shift, for error messages. */
  readonly shiftFlag: (shift: number) => string;
}

export function compactedIn(
  source: Client,
  target: Client,
  name: string,
): PartitionPair["isCompacted"] {
  return async (side, signal) => {
    if (name === DEFAULT_TOPIC) return false;
    const topic = await findTopic(side === "source" ? source : target, name, signal);
    return (
      topic?.compaction === "enabled" ||
      topic?.partitions.some((each) => compactedEndOf(each) > 0) === true
    );
  };
}

/**
 * Warns if the source was compacted beyond the offset at which mirroring resumes. Compaction may have removed
 * tombstones that were never mirrored, which would leave deleted keys in the target. `resumesAt` returns a partition's
 * next source offset, or `Infinity` if its target is empty.
 */
export function noticeOfRounds(
  context: Context,
  { name, partitions }: TopicInfo,
  resumesAt: (partition: number) => number,
): void {
  if (partitions.every((each, partition) => resumesAt(partition) >= compactedEndOf(each))) return;
  const text = `${name} was compacted beyond the end of the mirror: if the mirror was stopped for longer than delete.retention.ms, it may still contain deleted keys. In that case, mirror into an empty topic`;
  notice(context, text);
}

/**
 * Returns the source offset at which mirroring resumes, based on the target's end offset. That end offset is fetched
 * with a linearizable read. A lagging server would report a lower one, and records would be copied twice.
 */
export async function startOf(pair: PartitionPair, signal: AbortSignal): Promise<number> {
  const { source, target, shift, shiftFlag } = pair;
  const end = await endOf(target, signal);
  const start = end + shift;
  let from = await source.offsets({ consistency: "stale", signal });
  if (start > from.next) from = await source.offsets({ signal });
  if (start >= from.lowest && start <= from.next) {
    if (end > 0) await checkLastCopy(pair, end - 1, signal);
    return start;
  }
  const hint =
    end === 0
      ? `: set --shift ${shiftFlag(from.lowest)} to mirror the remaining records`
      : start < from.lowest
        ? `: the records in between were deleted before they were copied. Mirror the remaining ones into an empty log, with --shift ${shiftFlag(from.lowest)}`
        : ": the target is not a mirror of the source";
  const where = `the source has ${offsetsInWords(from.lowest, from.next)}`;
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `${where}, but the mirror must continue from offset ${start}${hint}`,
  );
}

/** Rejects a target that is not a mirror of the source: its last record must be the same as in the source. */
async function checkLastCopy(
  { source, target, shift, isCompacted }: PartitionPair,
  offset: number,
  signal: AbortSignal,
): Promise<void> {
  const [original, copy] = await Promise.all([
    readIfThere(source, offset + shift, signal),
    readIfThere(target, offset, signal),
  ]);
  if (original === undefined || copy === undefined) return;
  // Accept a gap (null) on both sides. Also accept a blank source record, whatever the target has, because the record
  // may have been erased either before or after it was copied.
  if (original === null ? copy === null : isBlank(original)) return;
  if (original === null || copy === null) {
    if (await isCompacted(original === null ? "source" : "target", signal)) return;
  } else if (hasSameContent(copy, original)) {
    const { timestampMs = copy.timestampMs } = toAppend<RecordInput>(original);
    if (timestampMs === copy.timestampMs || (await hasAppendTime(target, offset, signal))) return;
  }
  const where = shift === 0 ? "" : ` (${offset + shift} in the source)`;
  const message = `the target's last record, at offset ${offset}${where}, differs from the source record`;
  throw new ProglogError("OFFSET_MISMATCH", `${message}: the target is not a mirror of the source`);
}

/**
 * Reads one record. Returns null for a gap, and undefined if the record is damaged or was deleted by retention, in
 * which case mirroring continues without the comparison.
 */
export async function readIfThere(
  client: Topic,
  offset: number,
  signal: AbortSignal,
): Promise<LogRecord | null | undefined> {
  try {
    const records = client.records(oneRecord(offset, signal));
    for await (const record of records) return record.offset === offset ? record : null;
    return null;
  } catch (error) {
    const { code } = ProglogError.from(error);
    if (code !== "OFFSET_OUT_OF_RANGE" && code !== "DATA_LOSS") throw error;
  }
  return undefined;
}

/** Options to read the record at `offset`. With `minOffset`, a lagging server first waits until it has that offset. */
function oneRecord(offset: number, signal: AbortSignal): RecordsOptions {
  return {
    from: offset,
    limit: 1,
    minOffset: offset,
    consistency: "stale",
    signal,
    ...MAY_BE_INCOMPLETE,
  };
}

function hasSameContent(copy: LogRecord, { key, value, headers }: LogRecord): boolean {
  return isDeepStrictEqual([copy.key, copy.value, copy.headers], [key, value, headers]);
}

/**
 * Whether the server replaced a record's timestamp. This checks the batch's attribute, because the topic's setting may
 * have changed since.
 */
async function hasAppendTime(log: Topic, offset: number, signal: AbortSignal): Promise<boolean> {
  for await (const [batch] of log.batches(oneRecord(offset, signal))) {
    if (batch === undefined) continue;
    return (readBatchHeader(batch).attributes & BATCH_ATTRIBUTES.logAppendTime) !== 0;
  }
  return false;
}
