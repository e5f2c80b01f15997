import type { RequestedTarget } from "#api/codecs";
import {
  checkFields,
  checkFlag,
  checkRecord,
  describeValue,
  encodeTexts,
  invalid,
  isDate,
  type ProducerRecord,
  type RecordInput,
} from "#base";
import { checkName, invalidPosition } from "#clients/core";
import { notSent } from "./not-sent.ts";
import type { ConnectOptions, RecordsOptions } from "./options.ts";

/** Validates a record for an append, and returns it as bytes. Throws `INVALID_ARGUMENT` or `RECORD_TOO_LARGE`. */
export function checkAppend(
  input: ProducerRecord,
  expectedOffset: number | undefined,
  recordBytesMax?: number,
): RecordInput {
  const record = inBytes(input);
  try {
    checkRecord(record, recordBytesMax);
    if (expectedOffset !== undefined) checkOffset(expectedOffset, "expectedOffset");
  } catch (error) {
    throw notSent(error);
  }
  return record;
}

const utf8 = (text: string): Uint8Array => Buffer.from(text);

/** The record with bytes in place of its strings. Throws `INVALID_ARGUMENT`. */
export function inBytes(record: ProducerRecord): RecordInput {
  checkFields(record);
  return encodeTexts(record, utf8);
}

/** Throws `INVALID_ARGUMENT` unless the value is a non-negative safe integer. */
export function checkOffset(offset: number, name = "an offset"): void {
  if (Number.isSafeInteger(offset) && offset >= 0) return;
  const given: unknown = offset;
  const shown =
    typeof given === "string" ? `the string ${JSON.stringify(given)}` : describeValue(given);
  throw invalid(`${name} must be a non-negative integer, not ${shown}`);
}

/** Validates the topic name and partition number, and returns `target` unchanged. Throws `INVALID_ARGUMENT`. */
export function checkTarget<T extends RequestedTarget>(target: T): T {
  const { log, partition } = target;
  checkName(log);
  checkFlag("create", target.create);
  if (partition !== undefined) checkOffset(partition, "partition");
  return target;
}

/** The topic that a client's own methods use. An empty string means `default`. Throws `INVALID_ARGUMENT`. */
export function ownTopic({ topic, log }: ConnectOptions): string {
  if (topic === undefined || log === undefined || topic === log) return topic ?? log ?? "";
  throw invalid(
    `the options "topic" and "log" name different topics, "${topic}" and "${log}": set only "topic"`,
  );
}

/** Throws `INVALID_ARGUMENT` for invalid options of a range. */
export function checkRecords({ from, limit, minOffset, onIncomplete }: RecordsOptions): void {
  if (onIncomplete !== undefined && typeof onIncomplete !== "function") {
    throw invalid('"onIncomplete" must be a function');
  }
  if (minOffset !== undefined) checkOffset(minOffset, "minOffset");
  if (limit !== undefined && !(limit >= 0)) {
    throw invalid(`"limit" must be a non-negative number, not ${describeValue(limit)}`);
  }
  if (typeof from === "number") {
    checkOffset(from, "from");
  } else if (isDate(from) && Number.isNaN(from.getTime())) {
    throw invalid('"from" is an invalid Date');
  } else if (typeof from === "string" && !WORDS.includes(from)) {
    throw invalidPosition(from);
  }
}

const WORDS: readonly string[] = ["start", "end"];
