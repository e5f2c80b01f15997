/** The infrequent messages. They use the generated code, and convert offsets to numbers. */
import type { ProducerIdentity, ServerInfo } from "../base/index.ts";
import {
  Consistency,
  CreateProducerRequestSchema,
  CreateProducerResponseSchema,
  GetOffsetsRequestSchema,
  GetOffsetsResponseSchema,
  GetServersRequestSchema,
  GetServersResponseSchema,
  Role,
} from "./schemas.ts";
import { decode, encode, safe } from "./messages.ts";
import type { RequestedTopic } from "./target-fields.ts";

export interface CreateProducerRequest {
  readonly name: string;
  readonly log: string;
}

export interface GetOffsetsRequest extends RequestedTopic {
  readonly timestampMs: number | undefined;
  /** Include everything that was acknowledged before the request began. */
  readonly linearizable?: boolean | undefined;
}

export interface Offsets {
  /** The lowest offset that can be read. */
  readonly lowest: number;
  /** One past the highest committed offset. */
  readonly next: number;
  /** The first offset appended at or after the requested time, if there is one. */
  readonly atTimestamp: number | undefined;
  /** The first offset of the oldest open transaction, at which reads wait. Absent if there is none. */
  readonly stable?: number;
}

/** The offsets of one partition. The epoch is undefined for `default`. */
export interface TopicOffsets extends Offsets {
  /** As in `PartitionEnds`. */
  readonly visibleEnd?: number | undefined;
  readonly topicEpoch?: number | undefined;
}

export type ServerListing = ServerInfo;

export interface ServerListings {
  readonly clusterId: string;
  readonly term: number;
  readonly servers: readonly ServerListing[];
}

export function encodeCreateProducerRequest(request: CreateProducerRequest): Buffer {
  return encode(CreateProducerRequestSchema, { name: request.name, log: request.log });
}

export function decodeCreateProducerRequest(bytes: Uint8Array): CreateProducerRequest {
  const { name, log } = decode(CreateProducerRequestSchema, bytes);
  return { name, log };
}

export function encodeCreateProducerResponse(identity: ProducerIdentity): Buffer {
  return encode(CreateProducerResponseSchema, {
    id: BigInt(identity.id),
    epoch: identity.epoch,
  });
}

export function decodeCreateProducerResponse(bytes: Uint8Array): ProducerIdentity {
  const { id, epoch } = decode(CreateProducerResponseSchema, bytes);
  return { id: safe(id, "id"), epoch };
}

export function encodeGetOffsetsRequest(request: GetOffsetsRequest): Buffer {
  const { timestampMs, log, partition = 0, linearizable = false } = request;
  const { topicEpoch = 0, topicEpochMin = 0 } = request;
  return encode(GetOffsetsRequestSchema, {
    log,
    partition,
    topicEpoch: BigInt(topicEpoch),
    topicEpochMin: BigInt(topicEpochMin),
    consistency: consistencyOf(linearizable),
    ...(timestampMs === undefined ? {} : { timestampMs: BigInt(timestampMs) }),
  });
}

export function decodeGetOffsetsRequest(bytes: Uint8Array): GetOffsetsRequest {
  const request = decode(GetOffsetsRequestSchema, bytes);
  const { timestampMs, log, partition, consistency, topicEpoch, topicEpochMin } = request;
  return {
    topicEpoch: safe(topicEpoch, "topic_epoch") || undefined,
    topicEpochMin: safe(topicEpochMin, "topic_epoch_min") || undefined,
    timestampMs: timestampMs === undefined ? undefined : safe(timestampMs, "timestamp_ms"),
    log,
    partition,
    linearizable: consistency === Consistency.LINEARIZABLE,
  };
}

function consistencyOf(linearizable: boolean): Consistency {
  return linearizable ? Consistency.LINEARIZABLE : Consistency.STALE;
}

export function encodeGetOffsetsResponse(offsets: TopicOffsets, linearizable = false): Buffer {
  const { lowest, next, atTimestamp, stable, visibleEnd, topicEpoch = 0 } = offsets;
  return encode(GetOffsetsResponseSchema, {
    consistency: consistencyOf(linearizable),
    lowest: BigInt(lowest),
    next: BigInt(next),
    topicEpoch: BigInt(topicEpoch),
    ...(atTimestamp === undefined ? {} : { atTimestamp: BigInt(atTimestamp) }),
    ...(stable === undefined ? {} : { stable: BigInt(stable) }),
    ...(visibleEnd === undefined ? {} : { visibleEnd: BigInt(visibleEnd) }),
  });
}

export function decodeGetOffsetsResponse(bytes: Uint8Array): TopicOffsets {
  const message = decode(GetOffsetsResponseSchema, bytes);
  const { lowest, next, atTimestamp, stable, visibleEnd, topicEpoch } = message;
  return {
    ...(topicEpoch === 0n ? {} : { topicEpoch: safe(topicEpoch, "topic_epoch") }),
    lowest: safe(lowest, "lowest"),
    next: safe(next, "next"),
    atTimestamp: atTimestamp === undefined ? undefined : safe(atTimestamp, "at_timestamp"),
    ...(stable === undefined ? {} : { stable: safe(stable, "stable") }),
    ...(visibleEnd === undefined ? {} : { visibleEnd: safe(visibleEnd, "visible_end") }),
  };
}

/** Undefined if the server does not support linearizable offsets. */
export function decodeLinearizableOffsets(bytes: Uint8Array): TopicOffsets | undefined {
  const { consistency } = decode(GetOffsetsResponseSchema, bytes);
  return consistency === Consistency.LINEARIZABLE ? decodeGetOffsetsResponse(bytes) : undefined;
}

export function encodeGetServersRequest(): Buffer {
  return encode(GetServersRequestSchema, {});
}

/** The message is empty; unknown fields are ignored. */
export function decodeGetServersRequest(bytes: Uint8Array): void {
  decode(GetServersRequestSchema, bytes);
}

export function encodeGetServersResponse(listings: ServerListings): Buffer {
  return encode(GetServersResponseSchema, {
    clusterId: listings.clusterId,
    term: BigInt(listings.term),
    servers: listings.servers.map((server) => ({
      id: server.id,
      rpcAddr: server.rpcAddress,
      httpAddr: server.httpAddress,
      isLeader: server.isLeader,
      role: server.role === "learner" ? Role.LEARNER : Role.VOTER,
      ...(server.highWatermark === undefined
        ? {}
        : { highWatermark: BigInt(server.highWatermark) }),
      fsyncRelaxed: server.fsyncRelaxed,
    })),
  });
}

export function decodeGetServersResponse(bytes: Uint8Array): ServerListings {
  const { clusterId, term, servers } = decode(GetServersResponseSchema, bytes);
  return {
    clusterId,
    term: safe(term, "term"),
    servers: servers.map((server) => ({
      id: server.id,
      rpcAddress: server.rpcAddr,
      httpAddress: server.httpAddr,
      isLeader: server.isLeader,
      role: server.role === Role.LEARNER ? "learner" : "voter",
      highWatermark:
        server.highWatermark === undefined
          ? undefined
          : safe(server.highWatermark, "high_watermark"),
      fsyncRelaxed: server.fsyncRelaxed,
    })),
  };
}
