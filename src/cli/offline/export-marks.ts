/**
 * The export format for whole topics. Records are encoded as in a single-partition export. Between them are _marks_:
 * metadata lines, which are JSON even if the records are binary batches.
 *
 *     {"export":"topic","name":"orders","partitions":2,"settings":{}}       all topics come first
 *     {"export":"partition","topic":"orders","partition":0,"first_offset":0}  before the records of each partition
 *     {"export":"end"}                                                        its absence shows a truncated file
 *
 * The end mark has `"damaged":true` if the export left out records that it could not read.
 */
import {
  checkPartitionCount,
  checkTopicName,
  checkTopicSettings,
  invalid,
  ProglogError,
} from "#base";
import type { TopicPartition, TopicSettings } from "#base";
import type { TopicShape } from "../topic-shape.ts";

export type Mark = TopicMark | PartitionMark | EndMark;

export interface EndMark {
  readonly export: "end";
  readonly damaged?: boolean;
}

export interface TopicMark extends TopicShape {
  readonly export: "topic";
}

export interface PartitionMark extends TopicPartition {
  readonly export: "partition";
  /** The offset in the source partition at which the export starts. */
  readonly firstOffset: number;
}

const BEGINNING = Buffer.from('{"export":');

/**
 * Whether `bytes` start with a mark line. A batch is never mistaken for one: it starts with its base offset, and this
 * prefix would decode to an offset above 2^53.
 */
export function beginsMark(bytes: Uint8Array): boolean {
  return BEGINNING.every((byte, at) => bytes[at] === byte);
}

/**
 * Parses a metadata line of an export. If it is invalid, throws `INVALID_ARGUMENT` with `where` as the message prefix.
 */
export function readMark(line: Uint8Array, where: string): Mark {
  try {
    return markOf(JSON.parse(Buffer.from(line).toString()) as Record<string, unknown>);
  } catch (cause) {
    const message = `${where} is not valid log export output: ${ProglogError.from(cause).message}`;
    throw new ProglogError("INVALID_ARGUMENT", message, { cause });
  }
}

function markOf(fields: Readonly<Record<string, unknown>>): Mark {
  const { export: kind, name, partitions, settings, topic, partition } = fields;
  const { first_offset: firstOffset, damaged } = fields;
  if (kind === "end") return { export: kind, damaged: damaged === true };
  if (kind === "topic" && typeof name === "string" && isCount(partitions) && isObject(settings)) {
    checkTopicName(name);
    checkPartitionCount(partitions);
    checkTopicSettings(settings as TopicSettings);
    return { export: kind, name, partitions, settings: settings as TopicSettings };
  }
  if (kind === "partition" && typeof topic === "string") {
    if (isCount(partition) && isCount(firstOffset)) {
      return { export: kind, topic, partition, firstOffset };
    }
  }
  throw invalid("expected a topic, partition or end marker");
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
