/** The infrequent messages. They use the generated code. */
import type { Offsets, ProducerIdentity, ServerInfo, ServersInfo } from "#base";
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
import { decode, encode } from "./messages.ts";
import type { RequestedTopic } from "./target-fields.ts";

export interface CreateProducerRequest {
  readonly name: string;
  readonly log: string;
}

export interface GetOffsetsRequest extends RequestedTopic {
  readonly timestampMs: number | undefined;
  /** Include everything that was acknowledged before the request began. */
  readonly linearizable?: boolean | undefined;
  readonly allPartitions?: boolean | undefined;
}

/** The offsets of one partition. The epoch is undefined for `default`. */
export interface TopicOffsets extends Offsets {
  /** As in `PartitionEnds`. */
  readonly visibleEnd?: number | undefined;
  /** Another number after each erasure in the partition. */
  readonly lastErasure?: number | undefined;
  readonly topicEpoch?: number | undefined;
}

export type { Offsets };
export type ServerListing = ServerInfo;
export type ServerListings = ServersInfo;

export function encodeCreateProducerRequest(request: CreateProducerRequest): Buffer {
  return encode(CreateProducerRequestSchema, request);
}

export function decodeCreateProducerRequest(bytes: Uint8Array): CreateProducerRequest {
  return decode(CreateProducerRequestSchema, bytes);
}

export function encodeCreateProducerResponse(identity: ProducerIdentity): Buffer {
  return encode(CreateProducerResponseSchema, identity);
}

export function decodeCreateProducerResponse(bytes: Uint8Array): ProducerIdentity {
  return decode(CreateProducerResponseSchema, bytes);
}

export function encodeGetOffsetsRequest(request: GetOffsetsRequest): Buffer {
  const consistency = consistencyOf(request.linearizable ?? false);
  return encode(GetOffsetsRequestSchema, { ...request, consistency });
}

export function decodeGetOffsetsRequest(bytes: Uint8Array): GetOffsetsRequest {
  const request = decode(GetOffsetsRequestSchema, bytes);
  const { timestampMs, log, partition, consistency, topicEpoch, topicEpochMin } = request;
  return {
    topicEpoch: topicEpoch || undefined,
    topicEpochMin: topicEpochMin || undefined,
    timestampMs,
    log,
    partition,
    linearizable: consistency === Consistency.LINEARIZABLE,
    ...(request.allPartitions && { allPartitions: true }),
  };
}

function consistencyOf(linearizable: boolean): Consistency {
  return linearizable ? Consistency.LINEARIZABLE : Consistency.STALE;
}

export function encodeGetOffsetsResponse(
  offsets: TopicOffsets,
  linearizable = false,
  partitions: readonly TopicOffsets[] = [],
): Buffer {
  const consistency = consistencyOf(linearizable);
  return encode(GetOffsetsResponseSchema, { ...offsets, consistency, partitions });
}

export function decodeGetOffsetsResponse(bytes: Uint8Array): TopicOffsets {
  const message = decode(GetOffsetsResponseSchema, bytes);
  const { lowest, next, atTimestamp, stable, visibleEnd, topicEpoch, lastErasure } = message;
  return {
    ...(lastErasure === 0 ? {} : { lastErasure }),
    ...(topicEpoch === 0 ? {} : { topicEpoch }),
    lowest,
    next,
    atTimestamp,
    ...(stable === undefined ? {} : { stable }),
    ...(visibleEnd === undefined ? {} : { visibleEnd }),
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
    ...listings,
    servers: listings.servers.map((server) => ({
      ...server,
      rpcAddr: server.rpcAddress,
      httpAddr: server.httpAddress,
      role: server.role === "learner" ? Role.LEARNER : Role.VOTER,
    })),
  });
}

export function decodeGetServersResponse(bytes: Uint8Array): ServerListings {
  const { clusterId, term, servers } = decode(GetServersResponseSchema, bytes);
  return {
    clusterId,
    term,
    servers: servers.map((server) => ({
      id: server.id,
      rpcAddress: server.rpcAddr,
      httpAddress: server.httpAddr,
      isLeader: server.isLeader,
      role: server.role === Role.LEARNER ? "learner" : "voter",
      highWatermark: server.highWatermark,
      fsyncRelaxed: server.fsyncRelaxed,
    })),
  };
}
