/** Codecs of the messages that name every partition of a topic. The generated code would take longer than a read. */
import { invalid } from "#base";
import { decodeConsumeBatchResponse } from "./batch-codec.ts";
import type { ConsumeBatchResponse } from "./batch-codec.ts";
import * as baseLimits from "../../base/limits.ts";
import type { TopicOffsets } from "./log-info-codec.ts";
import {
  lengthDelimitedSize,
  presentFieldSize,
  ProtoReader,
  ProtoWriter,
  varintFieldSize,
} from "./protobuf.ts";
import {
  noTarget,
  readTarget,
  targetSize,
  TOPIC_EPOCH_FIELD,
  writeTarget,
} from "./target-fields.ts";
import type { RequestedTopic } from "./target-fields.ts";

/** See `log.proto`. */
export interface ConsumeTopicRequest extends Pick<RequestedTopic, "log" | "topicEpoch"> {
  readonly offsets: readonly number[];
  readonly endOffsets: readonly number[];
  readonly resumed: readonly number[];
  readonly decode: boolean;
}

export interface ConsumeTopicResponse {
  readonly parts: readonly ConsumeBatchResponse[];
  readonly partitionCount: number;
}

export function encodeConsumeTopicRequest(request: ConsumeTopicRequest): Buffer {
  const lists = [request.offsets, request.endOffsets, request.resumed];
  let size = targetSize(request) + varintFieldSize(30, Number(request.decode));
  lists.forEach((list, at) => list.forEach((value) => (size += presentFieldSize(at + 1, value))));
  const writer = new ProtoWriter(size);
  lists.forEach((list, at) => list.forEach((value) => writer.presentField(at + 1, value)));
  writeTarget(writer, request);
  writer.varintField(30, Number(request.decode));
  return writer.finish();
}

export function decodeConsumeTopicRequest(bytes: Uint8Array): ConsumeTopicRequest {
  const lists: [number[], number[], number[]] = [[], [], []];
  const target = noTarget();
  let decode = false;
  const max = baseLimits.topicPartitionsMax;
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    const list = lists[reader.field - 1];
    if (list !== undefined) {
      reader.safeUint64s("offset", list, max);
      if (list.length > max) throw invalid(`a request may name at most ${max} partitions`);
    } else if (reader.field === 30) decode = reader.bool();
    else if (!readTarget(reader, target)) reader.skip();
  }
  const [offsets, endOffsets, resumed] = lists;
  if (endOffsets.length > 0 && endOffsets.length !== offsets.length) {
    throw invalid("end_offsets must be empty, or as long as offsets");
  }
  return { log: target.log, topicEpoch: target.topicEpoch, offsets, endOffsets, resumed, decode };
}

/** `parts` are encoded `ConsumeBatchResponse`s. */
export function encodeConsumeTopicResponse(
  parts: readonly Uint8Array[],
  partitionCount: number,
): Buffer {
  let size = varintFieldSize(2, partitionCount);
  for (const part of parts) size += lengthDelimitedSize(1, part.length);
  const writer = new ProtoWriter(size);
  for (const part of parts) writer.bytesField(1, part);
  writer.varintField(2, partitionCount);
  return writer.finish();
}

export function decodeConsumeTopicResponse(bytes: Uint8Array): ConsumeTopicResponse {
  const parts: ConsumeBatchResponse[] = [];
  let partitionCount = 0;
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) parts.push(decodeConsumeBatchResponse(reader.bytes()));
    else if (reader.field === 2) partitionCount = reader.uint32();
    else reader.skip();
  }
  return { parts, partitionCount };
}

const OFFSETS_FIELDS: Readonly<Record<number, keyof TopicOffsets>> = {
  1: "lowest",
  2: "next",
  5: "stable",
  6: "visibleEnd",
  7: "lastErasure",
  [TOPIC_EPOCH_FIELD]: "topicEpoch",
};

/** The `partitions` of a `GetOffsetsResponse`. */
export function decodeOffsetsOfPartitions(bytes: Uint8Array): TopicOffsets[] {
  const partitions: TopicOffsets[] = [];
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 30) partitions.push(readOffsets(reader.message()));
    else reader.skip();
  }
  return partitions;
}

function readOffsets(reader: ProtoReader): TopicOffsets {
  const offsets: { -readonly [Name in keyof TopicOffsets]: TopicOffsets[Name] } = {
    lowest: 0,
    next: 0,
    atTimestamp: undefined,
  };
  while (reader.next()) {
    const name = OFFSETS_FIELDS[reader.field];
    if (name === undefined) reader.skip();
    else offsets[name] = reader.safeUint64(name);
  }
  return offsets;
}
