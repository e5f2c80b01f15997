/** Codecs of Consume and ConsumeStream, and of the request of ConsumeBatches. */
import { ProglogError } from "#base";
import type { RecordCursor } from "#base";
import {
  lengthDelimitedSize,
  presentFieldSize,
  ProtoReader,
  ProtoWriter,
  varintFieldSize,
} from "./protobuf.ts";
import {
  emptyRecord,
  HEADER_NULL_VALUE_FIELD,
  measureRecord,
  NULL_VALUE_FIELD,
  readRecord,
  writeRecord,
} from "./record-codec.ts";
import type { ServedRecord } from "./record-codec.ts";
import { noTarget, readTarget, targetSize, writeTarget } from "./target-fields.ts";
import type { RequestedTopic } from "./target-fields.ts";

export interface ConsumeRequest extends RequestedTopic {
  /**
   * The offset to read from. An offset above 2^53−1 is always out of range, but is decoded as a bigint so that the
   * error message can quote it exactly.
   */
  readonly offset: number | bigint;
  /** If true, the read includes every record that was acknowledged to any client before this request began. */
  readonly linearizable: boolean;
  /** Wait until this server has the record at this offset. */
  readonly minOffset: number | bigint | undefined;
  /** End the stream after this number of records; 0: no limit. */
  readonly maxRecords: number;
  /** End the stream after about this number of bytes; 0: no limit. */
  readonly maxBytes: number;
  readonly decode?: boolean | undefined;
  /** If 1, the read fails as soon as the topic has several partitions. */
  readonly partitionCount?: number | undefined;
}

const CONSISTENCY_LINEARIZABLE = 1;

/** Throws `INVALID_ARGUMENT` for a malformed ConsumeRequest. */
export function decodeConsumeRequest(bytes: Uint8Array): ConsumeRequest {
  let offset: number | bigint = 0;
  const target = noTarget();
  let consistency = 0;
  let minOffset: number | bigint | undefined;
  let maxRecords = 0;
  let maxBytes = 0;
  let decode = false;
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    switch (reader.field) {
      case 1:
        offset = reader.uint64();
        break;
      case 11:
        consistency = reader.uint32();
        break;
      case 12:
        minOffset = reader.uint64();
        break;
      case 13:
        maxRecords = endAfter(reader.uint64());
        break;
      case 14:
        maxBytes = endAfter(reader.uint64());
        break;
      case 30:
        decode = reader.bool();
        break;
      default:
        if (!readTarget(reader, target)) reader.skip();
    }
  }
  if (consistency > CONSISTENCY_LINEARIZABLE) {
    throw new ProglogError("INVALID_ARGUMENT", `unknown consistency ${consistency}`);
  }
  const linearizable = consistency === CONSISTENCY_LINEARIZABLE;
  const { log, partition, topicEpoch, topicEpochMin, partitionCount } = target;
  const request: ConsumeRequest = {
    offset,
    log,
    partition,
    topicEpoch,
    topicEpochMin,
    linearizable,
    minOffset,
    maxRecords,
    maxBytes,
  };
  if (partitionCount !== undefined) Object.assign(request, { partitionCount });
  return decode ? Object.assign(request, { decode }) : request;
}

/** Clamps a stream's record or byte limit to 2^53−1. This changes nothing, because no stream gets that long. */
function endAfter(count: number | bigint): number {
  return typeof count === "number" ? count : Number.MAX_SAFE_INTEGER;
}

/** A consume request as the client sends it. Its offsets are plain numbers, so they cannot exceed 2^53−1. */
export interface OutgoingConsumeRequest extends ConsumeRequest {
  readonly offset: number;
  readonly minOffset: number | undefined;
}

export function encodeConsumeRequest(request: OutgoingConsumeRequest): Buffer {
  const { offset, minOffset, maxRecords, maxBytes } = request;
  const consistency = request.linearizable ? CONSISTENCY_LINEARIZABLE : 0;
  let size = varintFieldSize(1, offset) + varintFieldSize(11, consistency);
  const decode = request.decode === true ? 1 : 0;
  size += targetSize(request) + varintFieldSize(30, decode);
  size += presentFieldSize(12, minOffset);
  size += varintFieldSize(13, maxRecords) + varintFieldSize(14, maxBytes);

  const writer = new ProtoWriter(size);
  writer.varintField(1, offset);
  writeTarget(writer, request);
  writer.varintField(11, consistency);
  if (minOffset !== undefined) writer.presentField(12, minOffset);
  writer.varintField(13, maxRecords);
  writer.varintField(14, maxBytes);
  writer.varintField(30, decode);
  return writer.finish();
}

export function encodeConsumeResponse(record: ServedRecord): Buffer {
  const sizes = measureRecord(record);
  const writer = new ProtoWriter(lengthDelimitedSize(2, sizes.size));
  writer.open(2, sizes.size);
  writeRecord(writer, record, sizes);
  return writer.finish();
}

/**
 * Encodes the record at the cursor directly from its batch. Nothing is decoded, and the message is
 * the only allocation. `term` is the term of the leader that accepted the record.
 */
export function encodeConsumeResponseAt(cursor: RecordCursor, term: number): Buffer {
  const { keyStart, keyEnd, valueStart, valueEnd, offset, timestampMs } = cursor;
  const valueLength = valueEnd - valueStart;
  const keyLength = keyEnd - keyStart;
  let size = varintFieldSize(2, offset) + varintFieldSize(3, term);
  size += varintFieldSize(12, timestampMs);
  if (valueLength > 0) size += lengthDelimitedSize(1, valueLength);
  if (valueStart < 0) size += varintFieldSize(NULL_VALUE_FIELD, 1);
  if (keyStart >= 0) size += lengthDelimitedSize(10, keyLength);
  if (cursor.headerCount > 0) size += measureHeadersAt(cursor);

  const writer = new ProtoWriter(lengthDelimitedSize(2, size));
  writer.open(2, size);
  if (valueLength > 0) {
    writer.open(1, valueLength);
    writer.rawRange(cursor.bytes, valueStart, valueEnd);
  }
  writer.varintField(2, offset);
  writer.varintField(3, term);
  if (keyStart >= 0) {
    writer.open(10, keyLength);
    writer.rawRange(cursor.bytes, keyStart, keyEnd);
  }
  if (cursor.headerCount > 0) writeHeadersAt(cursor, writer);
  writer.varintField(12, timestampMs);
  if (valueStart < 0) writer.varintField(NULL_VALUE_FIELD, 1);
  return writer.finish();
}

function measureHeadersAt(cursor: RecordCursor): number {
  let size = 0;
  cursor.forEachHeader((keyStart, keyEnd, valueStart, valueEnd) => {
    size += lengthDelimitedSize(11, headerSize(keyEnd - keyStart, valueStart, valueEnd));
  });
  return size;
}

function headerSize(keyLength: number, valueStart: number, valueEnd: number): number {
  const key = keyLength === 0 ? 0 : lengthDelimitedSize(1, keyLength);
  if (valueStart < 0) return key + varintFieldSize(HEADER_NULL_VALUE_FIELD, 1);
  return valueEnd === valueStart ? key : key + lengthDelimitedSize(2, valueEnd - valueStart);
}

function writeHeadersAt(cursor: RecordCursor, writer: ProtoWriter): void {
  cursor.forEachHeader((keyStart, keyEnd, valueStart, valueEnd) => {
    writer.open(11, headerSize(keyEnd - keyStart, valueStart, valueEnd));
    if (keyEnd > keyStart) {
      writer.open(1, keyEnd - keyStart);
      writer.rawRange(cursor.bytes, keyStart, keyEnd);
    }
    if (valueEnd > valueStart) {
      writer.open(2, valueEnd - valueStart);
      writer.rawRange(cursor.bytes, valueStart, valueEnd);
    }
    if (valueStart < 0) writer.varintField(HEADER_NULL_VALUE_FIELD, 1);
  });
}

/**
 * Decodes a ConsumeResponse. The record's byte fields share memory with `bytes`. Throws `INVALID_ARGUMENT` for a
 * malformed message.
 */
export function decodeConsumeResponse(bytes: Uint8Array): ServedRecord {
  const record = emptyRecord();
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 2) readRecord(reader.message(), record);
    else reader.skip();
  }
  const { value, key, headers = [], timestampMs, offset, term } = record;
  return { value, key, headers, timestampMs, offset, term };
}
