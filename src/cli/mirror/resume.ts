/** Finds where the mirror of a partition continues. The mirror itself is the only state. */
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
  /** Whether compaction may have removed records on the given side. */
  readonly isCompacted: (side: "source" | "target", signal: AbortSignal) => Promise<boolean>;
  /** The largest record that the target takes. Default: that of a topic without settings. */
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
 * Warns if the source was compacted beyond the end of the mirror. `resumesAt` gives the offset at which the mirror of a
 * partition continues; `Infinity` if it is empty.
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
 * The offset in the source at which mirroring continues. The end of the mirror is a linearizable read, because a
 * server that is behind would report a lower end, and records would be copied twice.
 */
export async function startOf(pair: PartitionPair, signal: AbortSignal): Promise<number> {
  const { source, target, shift, shiftFlag } = pair;
  const end = await endOf(target, signal);
  const start = end + shift;
  let from = await source.offsets({ signal });
  if (start > from.next) from = await source.offsets({ consistency: "linearizable", signal });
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
  // The original may have been erased, before or after it was copied.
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

/** `minOffset` waits for a server that is behind. */
function oneRecord(offset: number, signal: AbortSignal): RecordsOptions {
  return { from: offset, limit: 1, minOffset: offset, signal, ...MAY_BE_INCOMPLETE };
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
