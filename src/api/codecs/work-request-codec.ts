/** The codec of `log.v1.WorkRequest`. The bytes of outputs are views of the message. */
import { changeOfOutput, checkChange, DEFAULT_TOPIC, invalid, UINT32_MAX } from "#base";
import type {
  ConsumerOrder,
  ConsumerStart,
  ProglogError,
  ScheduleChange,
  WorkOutcome,
  WorkOutput,
  WorkRequest,
  WorkResult,
  WorkSettings,
} from "#base";
import * as baseLimits from "../../base/limits.ts";
import {
  doubleFieldSize,
  lengthDelimitedSize,
  presentFieldSize,
  ProtoReader,
  ProtoWriter,
  textFieldSize,
  varintFieldSize,
  varintSize,
} from "./protobuf.ts";
import { asInput, emptyRecord, measureRecord, readRecord, writeRecord } from "./record-codec.ts";
import type { RecordSizes } from "./record-codec.ts";
import { encodeChange, readChange } from "./schedule-codec.ts";

/** In the order of their numbers in the proto file, which begin at 1. */
export const WORK_OUTCOMES: readonly WorkOutcome[] = [
  "done",
  "fail",
  "reject",
  "release",
  "extend",
];
export const CONSUMER_ORDERS: readonly ConsumerOrder[] = ["key", "partition", "none"];

/**
 * Servers of 0.3.0 would ignore the limits of a call, but they refuse an unknown order. So a call with limits
 * has this one before its own. In protobuf, the last value of a field counts.
 */
const ORDER_BEFORE_LIMITS = 100;

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** The error for a call with more of `what` than `max`. */
export function tooManyInWork(what: string, max: number): ProglogError {
  return invalid(`the call has too many ${what}: at most ${max} are allowed`);
}

/**
 * Throws `INVALID_ARGUMENT` if the message is malformed, or has too many results, outputs or offsets.
 * Names and the ranges of numbers are not checked.
 */
export function decodeWorkRequest(bytes: Uint8Array): WorkRequest {
  const results: WorkResult[] = [];
  const settings: Mutable<WorkSettings> = {};
  const request: Mutable<WorkRequest> = {
    topic: DEFAULT_TOPIC,
    topicEpoch: undefined,
    group: "",
    worker: "",
    requestId: "",
    results,
    maxLeases: 0,
    runRecords: 0,
    waitMs: 0,
    settings,
  };
  let outputsLeft: number = baseLimits.workOutputsMax;
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    const { field } = reader;
    if (field === 4) {
      if (results.length === baseLimits.workResultsMax) {
        throw tooManyInWork("results", baseLimits.workResultsMax);
      }
      const result = readResult(reader.message(), outputsLeft);
      outputsLeft -= result.outputs?.length ?? 0;
      results.push(result);
    } else if (field === 1) request.group = reader.text();
    else if (field === 2) request.worker = reader.text();
    else if (field === 3) request.requestId = reader.text();
    else if (field === 5) request.maxLeases = reader.uint32();
    else if (field === 6) request.runRecords = reader.uint32();
    else if (field === 7) request.waitMs = reader.uint32();
    else if (field === 8) readSettings(reader.message(), settings);
    else if (field === 9) request.maxRecords = reader.uint32();
    else if (field === 10) request.topic = reader.text() || DEFAULT_TOPIC;
    else if (field === 22) request.topicEpoch = reader.safeUint64("topic_epoch") || undefined;
    else reader.skip();
  }
  return request;
}

function readResult(reader: ProtoReader, outputsLeft: number): WorkResult {
  let lease = "";
  let offset = 0;
  let outcomeNumber = 0;
  let delayMs: number | undefined;
  let error: string | undefined;
  let outputs: WorkOutput[] | undefined;
  while (reader.next()) {
    const { field } = reader;
    if (field === 1) lease = reader.text();
    else if (field === 2) offset = reader.safeUint64("offset");
    else if (field === 3) outcomeNumber = reader.uint32();
    else if (field === 4) delayMs = reader.uint32();
    else if (field === 5) error = reader.text() || undefined;
    else if (field === 6) {
      outputs ??= [];
      if (outputs.length === outputsLeft) throw tooManyInWork("outputs", baseLimits.workOutputsMax);
      outputs.push(readOutput(reader.message()));
    } else reader.skip();
  }
  const outcome = WORK_OUTCOMES[outcomeNumber - 1];
  if (outcome === undefined) {
    throw invalid(`a result has the outcome ${outcomeNumber}: set one from 1 (done) to 5 (extend)`);
  }
  return { lease, offset, outcome, delayMs, error, outputs };
}

function readOutput(reader: ProtoReader): WorkOutput {
  const record = emptyRecord();
  let hasRecord = false;
  let delayed: ScheduleChange | undefined;
  let topic = "";
  let partition: number | undefined;
  while (reader.next()) {
    if (reader.field === 1) {
      hasRecord = true;
      readRecord(reader.message(), record);
    } else if (reader.field === 2) delayed = readChange(reader.message());
    else if (reader.field === 10) topic = reader.text();
    else if (reader.field === 20) partition = reader.uint32();
    else reader.skip();
  }
  if (delayed !== undefined) {
    if (!hasRecord && partition === undefined)
      return delayedOutput(topic || DEFAULT_TOPIC, delayed);
    throw invalid('a delayed output has its record and its partition in "delayed"');
  }
  if (!hasRecord) throw invalid("an output has no record");
  return { topic: topic || DEFAULT_TOPIC, partition, record: asInput(record) };
}

/** Throws `INVALID_ARGUMENT` for a change that is no valid output. */
export function delayedOutput(topic: string, change: ScheduleChange): WorkOutput {
  checkChange(change);
  const { record = { value: null }, partition, cron, dedupeId } = change;
  if ((cron ?? dedupeId) !== undefined) throw invalid("an output takes neither cron nor dedupe_id");
  return { topic, partition, record, delay: change };
}

function readSettings(reader: ProtoReader, into: Mutable<WorkSettings>): void {
  while (reader.next()) {
    const { field } = reader;
    if (field === 1) into.from = edgeOf(reader.uint32());
    else if (field === 2) into.from = timeOf(reader.safeInt64("from_timestamp_ms"));
    else if (field === 3) into.from = readOffsets(reader.message());
    else if (field === 4) into.order = orderOf(reader.uint32());
    else if (field === 5) into.attempts = reader.uint32();
    else if (field === 6) into.attempts = reader.bool() ? Infinity : undefined;
    else if (field === 7) into.delayMsMin = reader.uint32();
    else if (field === 8) into.delayMsMax = reader.uint32();
    else if (field === 9) into.leaseMs = reader.uint32();
    else if (field === 10) into.ratePerSecond = reader.double();
    else if (field === 11) into.groupConcurrency = reader.uint32();
    else reader.skip();
  }
}

function edgeOf(number: number): ConsumerStart {
  if (number > 1) throw invalid(`from_edge is ${number}: it must be 0 (start) or 1 (end)`);
  return number === 0 ? "start" : "end";
}

function timeOf(timestampMs: number): Date {
  const time = new Date(timestampMs);
  if (Number.isNaN(time.getTime())) throw invalid(`from_timestamp_ms is no time: ${timestampMs}`);
  return time;
}

function orderOf(number: number): ConsumerOrder | undefined {
  if (number === ORDER_BEFORE_LIMITS) return undefined;
  if (number <= CONSUMER_ORDERS.length) return CONSUMER_ORDERS[number - 1];
  throw invalid(`order is ${number}: it must be 1 (key), 2 (partition) or 3 (none)`);
}

function readOffsets(reader: ProtoReader): number[] {
  const offsets: number[] = [];
  while (reader.next()) {
    if (reader.field === 1)
      reader.safeUint64s("from_offsets", offsets, baseLimits.topicPartitionsMax);
    else reader.skip();
    if (offsets.length > baseLimits.topicPartitionsMax) {
      throw tooManyInWork("offsets to begin at", baseLimits.topicPartitionsMax);
    }
  }
  return offsets;
}

/** Throws `INVALID_ARGUMENT` for a number that its field cannot hold. */
export function encodeWorkRequest(request: WorkRequest): Buffer {
  const { topic, topicEpoch = 0, group, worker, requestId, results } = request;
  const { maxLeases, runRecords, maxRecords, waitMs } = request;
  const settings = encodeSettings(request);
  const measured = results.map(measureResult);
  let size =
    textFieldSize(1, group) +
    textFieldSize(2, worker) +
    textFieldSize(3, requestId) +
    varintFieldSize(5, whole(maxLeases, "maxLeases")) +
    varintFieldSize(6, whole(runRecords, "runRecords")) +
    varintFieldSize(7, whole(waitMs, "waitMs")) +
    lengthDelimitedSize(8, settings.length) +
    presentFieldSize(9, whole(maxRecords, "maxRecords")) +
    textFieldSize(10, topic) +
    varintFieldSize(22, whole(topicEpoch, "topicEpoch", Number.MAX_SAFE_INTEGER));
  for (const result of measured) size += lengthDelimitedSize(4, result.size);

  const writer = new ProtoWriter(size);
  writer.textField(1, group);
  writer.textField(2, worker);
  writer.textField(3, requestId);
  for (const result of measured) writeResult(writer, result);
  writer.varintField(5, maxLeases);
  writer.varintField(6, runRecords);
  writer.varintField(7, waitMs);
  writer.bytesField(8, settings);
  if (maxRecords !== undefined) writer.presentField(9, maxRecords);
  writer.textField(10, topic);
  writer.varintField(22, topicEpoch);
  return writer.finish();
}

/** The format would silently cut a number that does not fit. */
function whole<T extends number | undefined>(value: T, name: string, max: number = UINT32_MAX): T {
  if (value === undefined || (Number.isInteger(value) && value >= 0 && value <= max)) return value;
  throw invalid(`${name} must be a whole number from 0 to ${max}, not ${String(value)}`);
}

interface MeasuredOutput {
  readonly output: WorkOutput;
  /** For a delayed output, the encoded change. */
  readonly record: RecordSizes | Buffer;
  readonly size: number;
}

interface MeasuredResult {
  readonly result: WorkResult;
  readonly outputs: readonly MeasuredOutput[];
  readonly size: number;
}

const NO_OUTPUTS: readonly MeasuredOutput[] = [];

function measureResult(result: WorkResult): MeasuredResult {
  const outputs = result.outputs?.map(measureOutput) ?? NO_OUTPUTS;
  let size =
    textFieldSize(1, result.lease) +
    varintFieldSize(2, whole(result.offset, "offset", Number.MAX_SAFE_INTEGER)) +
    varintFieldSize(3, WORK_OUTCOMES.indexOf(result.outcome) + 1) +
    presentFieldSize(4, whole(result.delayMs, "delayMs")) +
    textFieldSize(5, result.error ?? "");
  for (const output of outputs) size += lengthDelimitedSize(6, output.size);
  return { result, outputs, size };
}

function measureOutput(output: WorkOutput): MeasuredOutput {
  if (output.delay !== undefined) {
    const change = encodeChange(changeOfOutput(output, output.delay));
    return {
      output,
      record: change,
      size: lengthDelimitedSize(2, change.length) + textFieldSize(10, output.topic),
    };
  }
  const record = measureRecord(output.record);
  const size =
    lengthDelimitedSize(1, record.size) +
    textFieldSize(10, output.topic) +
    presentFieldSize(20, whole(output.partition, "partition"));
  return { output, record, size };
}

function writeResult(writer: ProtoWriter, { result, outputs, size }: MeasuredResult): void {
  writer.open(4, size);
  writer.textField(1, result.lease);
  writer.varintField(2, result.offset);
  writer.varintField(3, WORK_OUTCOMES.indexOf(result.outcome) + 1);
  if (result.delayMs !== undefined) writer.presentField(4, result.delayMs);
  writer.textField(5, result.error ?? "");
  for (const { output, record, size: outputSize } of outputs) {
    writer.open(6, outputSize);
    if (Buffer.isBuffer(record)) {
      writer.bytesField(2, record);
      writer.textField(10, output.topic);
      continue;
    }
    writer.open(1, record.size);
    writeRecord(writer, output.record, record);
    writer.textField(10, output.topic);
    if (output.partition !== undefined) writer.presentField(20, output.partition);
  }
}

function encodeSettings({ settings, maxRecords }: WorkRequest): Buffer {
  const { from, order, attempts, ratePerSecond } = settings;
  const hasLimits = (maxRecords ?? ratePerSecond ?? settings.groupConcurrency) !== undefined;
  const offsets = typeof from === "object" && "length" in from ? encodeOffsets(from) : undefined;
  const numbers: readonly (readonly [field: number, value: number | undefined])[] = [
    [1, typeof from === "string" ? Number(from === "end") : undefined],
    [2, typeof from === "object" && "getTime" in from ? timestampOf(from) : undefined],
    [4, hasLimits ? ORDER_BEFORE_LIMITS : undefined],
    [4, order === undefined ? undefined : CONSUMER_ORDERS.indexOf(order) + 1],
    attempts === Infinity ? [6, 1] : [5, whole(attempts, "attempts")],
    [7, whole(settings.delayMsMin, "delayMsMin")],
    [8, whole(settings.delayMsMax, "delayMsMax")],
    [9, whole(settings.leaseMs, "leaseMs")],
    [11, whole(settings.groupConcurrency, "groupConcurrency")],
  ];
  let size = offsets === undefined ? 0 : lengthDelimitedSize(3, offsets.length);
  for (const [field, value] of numbers) size += presentFieldSize(field, value);
  if (ratePerSecond !== undefined) size += doubleFieldSize(10);
  const writer = new ProtoWriter(size);
  if (offsets !== undefined) writer.bytesField(3, offsets);
  for (const [field, value] of numbers) if (value !== undefined) writer.presentField(field, value);
  if (ratePerSecond !== undefined) writer.doubleField(10, ratePerSecond);
  return writer.finish();
}

function timestampOf(time: Date): number {
  if (Number.isNaN(time.getTime())) throw invalid("from is an invalid date");
  return time.getTime();
}

function encodeOffsets(offsets: readonly number[]): Buffer {
  let size = 0;
  for (const offset of offsets) size += varintSize(whole(offset, "from", Number.MAX_SAFE_INTEGER));
  const writer = new ProtoWriter(lengthDelimitedSize(1, size));
  writer.open(1, size);
  for (const offset of offsets) writer.varint(offset);
  return writer.finish();
}
