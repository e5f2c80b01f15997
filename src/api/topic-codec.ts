/** Codecs of ListTopics. */
import type { ReclaimStatus, TopicInfo } from "../base/index.ts";
import { ListTopicsRequestSchema, ListTopicsResponseSchema } from "./schemas.ts";
import { decode, encode, safe } from "./messages.ts";

export interface ListTopicsRequest {
  readonly prefix: string;
  /** Only topics whose names come after this one. */
  readonly after: string;
  /** 0: as many as the server allows. */
  readonly limit: number;
}

export interface TopicPage extends ReclaimStatus {
  readonly topics: readonly TopicInfo[];
  /** There are more topics after the last one. */
  readonly more: boolean;
}

export function encodeListTopicsRequest(request: ListTopicsRequest): Buffer {
  return encode(ListTopicsRequestSchema, { ...request });
}

export function decodeListTopicsRequest(bytes: Uint8Array): ListTopicsRequest {
  const { prefix, after, limit } = decode(ListTopicsRequestSchema, bytes);
  return { prefix, after, limit };
}

export function encodeListTopicsResponse(page: TopicPage): Buffer {
  const { topics, more, reclaimableBytes, reclaimedBytes, pendingErasures } = page;
  return encode(ListTopicsResponseSchema, {
    more,
    pendingErasures,
    reclaimableBytes: BigInt(reclaimableBytes),
    reclaimedBytes: BigInt(reclaimedBytes),
    topics: topics.map(({ name, id, settings, partitions }) => ({
      name,
      id,
      settings: { ...settings },
      partitions: partitions.map(({ lowest, next, stable, sizeBytes }) => ({
        lowest: BigInt(lowest),
        next: BigInt(next),
        ...(stable === undefined ? {} : { stable: BigInt(stable) }),
        sizeBytes: BigInt(sizeBytes),
      })),
    })),
  });
}

export function decodeListTopicsResponse(bytes: Uint8Array): TopicPage {
  const page = decode(ListTopicsResponseSchema, bytes);
  const { topics, more, pendingErasures } = page;
  return {
    more,
    pendingErasures,
    reclaimableBytes: safe(page.reclaimableBytes, "reclaimable_bytes"),
    reclaimedBytes: safe(page.reclaimedBytes, "reclaimed_bytes"),
    topics: topics.map(({ name, id, settings, partitions }) => ({
      name,
      id,
      settings,
      partitions: partitions.map(({ lowest, next, stable, sizeBytes }) => ({
        lowest: safe(lowest, "lowest"),
        next: safe(next, "next"),
        ...(stable === undefined ? {} : { stable: safe(stable, "stable") }),
        sizeBytes: safe(sizeBytes, "size_bytes"),
      })),
    })),
  };
}
