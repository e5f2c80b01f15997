/** The codec of `log.v1.WorkResponse`. The bytes of records are views of the message. */
import { invalid, ProglogError } from "#base";
import type { GroupWait, HeldRange, Lease, LeasedRecord, WorkRefusal, WorkResponse } from "#base";
import { messageOf } from "./error-details.ts";
import * as baseLimits from "../../base/limits.ts";
import { decode, encode } from "./messages.ts";
import {
  lengthDelimitedSize,
  ProtoReader,
  ProtoWriter,
  textFieldSize,
  varintFieldSize,
} from "./protobuf.ts";
import { emptyRecord, measureRecord, readRecord, writeRecord } from "./record-codec.ts";
import type { RecordSizes } from "./record-codec.ts";
import { HeldBackSchema, WorkRefusalSchema, WorkWaitSchema } from "./schemas.ts";
import { isErrorCode } from "./status.ts";
import { TOPIC_EPOCH_FIELD } from "./target-fields.ts";

interface MeasuredLease {
  readonly lease: Lease;
  readonly records: readonly RecordSizes[];
  readonly size: number;
}

export function encodeWorkResponse(response: WorkResponse): Buffer {
  const { lagRecords, topicEpoch = 0 } = response;
  const leases = response.leases.map(measureLease);
  const refused = response.refused.map(encodeRefusal);
  const heldBack = response.heldBack && encode(HeldBackSchema, { ranges: response.heldBack });
  const waits = response.waits?.map((wait) => encode(WorkWaitSchema, wait)) ?? [];
  let size = varintFieldSize(3, lagRecords) + varintFieldSize(TOPIC_EPOCH_FIELD, topicEpoch);
  for (const lease of leases) size += lengthDelimitedSize(1, lease.size);
  for (const refusal of refused) size += lengthDelimitedSize(2, refusal.length);
  if (heldBack !== undefined) size += lengthDelimitedSize(4, heldBack.length);
  for (const wait of waits) size += lengthDelimitedSize(5, wait.length);
  const writer = new ProtoWriter(size);
  for (const lease of leases) writeLease(writer, lease);
  for (const refusal of refused) writer.bytesField(2, refusal);
  writer.varintField(3, lagRecords);
  if (heldBack !== undefined) writer.bytesField(4, heldBack);
  for (const wait of waits) writer.bytesField(5, wait);
  writer.varintField(TOPIC_EPOCH_FIELD, topicEpoch);
  return writer.finish();
}

function measureLease(lease: Lease): MeasuredLease {
  const records = lease.records.map(measureRecord);
  let size =
    textFieldSize(1, lease.lease) +
    textFieldSize(2, lease.topic) +
    varintFieldSize(3, lease.partition) +
    varintFieldSize(4, lease.attempt);
  for (const record of records) size += lengthDelimitedSize(5, record.size);
  return { lease, records, size };
}

function writeLease(writer: ProtoWriter, { lease, records, size }: MeasuredLease): void {
  writer.open(1, size);
  writer.textField(1, lease.lease);
  writer.textField(2, lease.topic);
  writer.varintField(3, lease.partition);
  writer.varintField(4, lease.attempt);
  for (let at = 0; at < records.length; at++) {
    const sizes = records[at] as RecordSizes;
    writer.open(5, sizes.size);
    writeRecord(writer, lease.records[at] as LeasedRecord, sizes);
  }
}

function encodeRefusal({ lease, error }: WorkRefusal): Buffer {
  const { code, details } = error;
  return encode(WorkRefusalSchema, { lease, code, message: messageOf(error), details });
}

/** Throws `INVALID_ARGUMENT` if the message is malformed, or has more than a call can ask for. */
export function decodeWorkResponse(bytes: Uint8Array): WorkResponse {
  const leases: Lease[] = [];
  const refused: WorkRefusal[] = [];
  let lagRecords = 0;
  let heldBack: HeldRange[] | undefined;
  let waits: GroupWait[] | undefined;
  let topicEpoch: number | undefined;
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    const { field } = reader;
    if (field === 1) {
      checkRoom(leases, baseLimits.workLeasesMax, "leases");
      leases.push(readLease(reader.message()));
    } else if (field === 2) {
      checkRoom(refused, baseLimits.workResultsMax, "refusals");
      refused.push(decodeRefusal(reader.bytes()));
    } else if (field === 3) lagRecords = reader.safeUint64("lag_records");
    else if (field === 4) heldBack = decode(HeldBackSchema, reader.bytes()).ranges;
    else if (field === 5) (waits ??= []).push(decode(WorkWaitSchema, reader.bytes()));
    else if (field === TOPIC_EPOCH_FIELD)
      topicEpoch = reader.safeUint64("topic_epoch") || undefined;
    else reader.skip();
  }
  return {
    leases,
    refused,
    lagRecords,
    topicEpoch,
    ...(heldBack && { heldBack }),
    ...(waits && { waits }),
  };
}

function checkRoom(list: readonly unknown[], max: number, what: string): void {
  if (list.length === max) throw invalid(`the answer has more than ${max} ${what}`);
}

function readLease(reader: ProtoReader): Lease {
  let lease = "";
  let topic = "";
  let partition = 0;
  let attempt = 0;
  const records: LeasedRecord[] = [];
  while (reader.next()) {
    const { field } = reader;
    if (field === 5) {
      checkRoom(records, baseLimits.runRecordsMax, "records in a lease");
      const fields = emptyRecord();
      readRecord(reader.message(), fields);
      const { offset, term, timestampMs, key, value, headers = [] } = fields;
      records.push({ offset, term, timestampMs, key, value, headers });
    } else if (field === 1) lease = reader.text();
    else if (field === 2) topic = reader.text();
    else if (field === 3) partition = reader.uint32();
    else if (field === 4) attempt = reader.uint32();
    else reader.skip();
  }
  return { lease, topic, partition, attempt, records };
}

function decodeRefusal(bytes: Uint8Array): WorkRefusal {
  const { lease, code, message, details } = decode(WorkRefusalSchema, bytes);
  // A later version can have more codes.
  const known = isErrorCode(code) ? code : "INTERNAL";
  return { lease, error: new ProglogError(known, message, { details }) };
}
