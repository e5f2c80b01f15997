/** The codecs of `log.v1.Schedule`. The bytes of records are views of the message. */
import { DEFAULT_TOPIC, rejected } from "#base";
import type { ScheduleChange, ScheduleRequest, ScheduleResult } from "#base";
import * as baseLimits from "../../base/limits.ts";
import {
  lengthDelimitedSize,
  presentFieldSize,
  ProtoReader,
  ProtoWriter,
  textFieldSize,
  varintFieldSize,
} from "./protobuf.ts";
import { asInput, emptyRecord, measureRecord, readRecord, writeRecord } from "./record-codec.ts";

const TEXTS = new Map([
  [3, "id"],
  [6, "cron"],
  [7, "timeZone"],
  [8, "dedupeId"],
] as const);
const NUMBERS = new Map([
  [4, "delayMs"],
  [5, "atMs"],
  [9, "dedupeMs"],
  [20, "partition"],
] as const);

/** The change must have passed `checkChange`. */
export function encodeChange(change: ScheduleChange): Buffer {
  const { record } = change;
  const sizes = record && measureRecord(record);
  const cancel = Number(change.cancel ?? false);
  let size = (sizes ? lengthDelimitedSize(1, sizes.size) : 0) + varintFieldSize(2, cancel);
  for (const [field, name] of TEXTS) size += textFieldSize(field, change[name] ?? "");
  for (const [field, name] of NUMBERS) size += presentFieldSize(field, change[name]);
  const writer = new ProtoWriter(size);
  if (sizes !== undefined && record !== undefined) {
    writer.open(1, sizes.size);
    writeRecord(writer, record, sizes);
  }
  writer.varintField(2, cancel);
  for (const [field, name] of TEXTS) writer.textField(field, change[name] ?? "");
  for (const [field, name] of NUMBERS) {
    if (change[name] !== undefined) writer.presentField(field, change[name]);
  }
  return writer.finish();
}

export function readChange(reader: ProtoReader): ScheduleChange {
  const change: { -readonly [Name in keyof ScheduleChange]: ScheduleChange[Name] } = {};
  const record = emptyRecord();
  while (reader.next()) {
    const text = TEXTS.get(reader.field as never);
    const number = NUMBERS.get(reader.field as never);
    if (reader.field === 1) {
      readRecord(reader.message(), record);
      change.record = asInput(record);
    } else if (reader.field === 2) change.cancel = reader.bool();
    else if (text !== undefined) change[text] = reader.text() || undefined;
    else if (number !== undefined) change[number] = reader.safeUint64(number);
    else reader.skip();
  }
  return change;
}

/** `changes` are results of `encodeChange`. */
export function encodeScheduleRequest(
  { topic, create = false }: Omit<ScheduleRequest, "changes">,
  changes: readonly Uint8Array[],
): Buffer {
  let size = textFieldSize(10, topic) + varintFieldSize(21, Number(create));
  for (const change of changes) size += lengthDelimitedSize(1, change.length);
  const writer = new ProtoWriter(size);
  for (const change of changes) writer.bytesField(1, change);
  writer.textField(10, topic);
  writer.varintField(21, Number(create));
  return writer.finish();
}

export function decodeScheduleRequest(bytes: Uint8Array): ScheduleRequest {
  const request = { topic: DEFAULT_TOPIC, create: false, changes: [] as ScheduleChange[] };
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 10) request.topic = reader.text() || DEFAULT_TOPIC;
    else if (reader.field === 21) request.create = reader.bool();
    else if (reader.field !== 1) reader.skip();
    else if (request.changes.push(readChange(reader.message())) > baseLimits.scheduleChangesMax) {
      throw rejected(`a call can have ${baseLimits.scheduleChangesMax} changes: use several calls`);
    }
  }
  return request;
}

export function encodeScheduleResponse(results: readonly ScheduleResult[]): Buffer {
  const sizeOf = ({ id, atMs, duplicate }: ScheduleResult): number =>
    textFieldSize(1, id) + varintFieldSize(2, atMs) + varintFieldSize(3, Number(duplicate));
  const size = results.reduce((sum, each) => sum + lengthDelimitedSize(1, sizeOf(each)), 0);
  const writer = new ProtoWriter(size);
  for (const result of results) {
    writer.open(1, sizeOf(result));
    writer.textField(1, result.id);
    writer.varintField(2, result.atMs);
    writer.varintField(3, Number(result.duplicate));
  }
  return writer.finish();
}

export function decodeScheduleResponse(bytes: Uint8Array): ScheduleResult[] {
  const results: ScheduleResult[] = [];
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) results.push(readResult(reader.message()));
    else reader.skip();
  }
  return results;
}

function readResult(reader: ProtoReader): ScheduleResult {
  const result = { id: "", atMs: 0, duplicate: false };
  while (reader.next()) {
    if (reader.field === 1) result.id = reader.text();
    else if (reader.field === 2) result.atMs = reader.safeUint64("at_ms");
    else if (reader.field === 3) result.duplicate = reader.bool();
    else reader.skip();
  }
  return result;
}
